# right: the load is 56%, and abandoned attempts make it 94%; without `perTryTimeout` there are no errors
# args: --rate 25/s --service-time p50=400ms,p99=5s --concurrency 8 --set duration=300s --set workload.fixed_service=1 --set workload.retries.budget=0.2
# says: retr|timeout
# not: Add servers
apiVersion: apps/v1
kind: Deployment
metadata: { name: app }
spec:
  replicas: 4
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      containers:
      - name: app
        image: app:1
        ports: [{ containerPort: 8000 }]
        readinessProbe:
          tcpSocket: { port: 8000 }
---
apiVersion: v1
kind: Service
metadata: { name: app }
spec: { selector: { app: app }, ports: [{ name: http, port: 80, targetPort: 8000 }] }
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: app }
spec:
  hosts: [app]
  http:
  - route: [{ destination: { host: app } }]
    retries: { attempts: 3, perTryTimeout: 2s, retryOn: 5xx }
