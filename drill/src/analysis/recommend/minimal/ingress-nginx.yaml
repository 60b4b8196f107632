apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: app
  annotations:
    nginx.ingress.kubernetes.io/proxy-connect-timeout: "97"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "9973"
    nginx.ingress.kubernetes.io/proxy-next-upstream: http_500 non_idempotent
    nginx.ingress.kubernetes.io/proxy-next-upstream-tries: "97"
    nginx.ingress.kubernetes.io/proxy-next-upstream-timeout: "9973"
spec:
  ingressClassName: nginx
  defaultBackend: {service: {name: app, port: {number: 80}}}
