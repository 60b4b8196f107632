apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  annotations:
    alb.ingress.kubernetes.io/target-type: ip
    alb.ingress.kubernetes.io/healthcheck-interval-seconds: "293"
    alb.ingress.kubernetes.io/healthcheck-timeout-seconds: "3"
    alb.ingress.kubernetes.io/healthy-threshold-count: "7"
    alb.ingress.kubernetes.io/unhealthy-threshold-count: "7"
spec:
  ingressClassName: alb
  defaultBackend: {service: {name: app, port: {number: 80}}}
