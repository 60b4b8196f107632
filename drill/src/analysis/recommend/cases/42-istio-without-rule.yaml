# Trap: the retries of the file must not hide the gain of outlier detection.
# args: --rate 100/s --utilization 40%
# expect: eject-outliers=decision unsafe-retry=decision connect-timeout=none
# edit has: outlierDetection
# text has: no DestinationRule
apiVersion: apps/v1
kind: Deployment
metadata: { name: api }
spec:
  replicas: 4
  selector: { matchLabels: { app: api } }
  template:
    metadata: { labels: { app: api, sidecar.istio.io/inject: "true" } }
    spec:
      containers:
        - name: api
          ports: [{ name: http, containerPort: 8080 }]
---
apiVersion: v1
kind: Service
metadata: { name: api }
spec:
  selector: { app: api }
  ports: [{ name: http, port: 80, targetPort: http }]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: api }
spec:
  hosts: [api]
  http:
    - route: [{ destination: { host: api } }]
      timeout: 5s
      retries:
        attempts: 2
        perTryTimeout: 2s
        retryOn: connect-failure,refused-stream,reset,gateway-error
