apiVersion: v1
kind: Secret
metadata: {name: db}
stringData:
  password: CANARYsecret
  key: |
    CANARYblock
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations:
    example.com/token: CANARYannotation
    kubectl.kubernetes.io/last-applied-configuration: '{"token": "CANARYapplied"}'
spec:
  replicas: 4
  strategy: {type: Recreate} # CANARYcomment
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: app
        args: [--token, CANARYargument]
        env: [{name: DB_URL, value: "postgres://bob:CANARYenv@db"}]
        lifecycle: {preStop: {exec: {command: [sh, -c, "curl -u bob:CANARYhook localhost; sleep 0"]}}}
        readinessProbe: {httpGet: {path: "/ready?token=CANARYquery", port: 80, httpHeaders: [{name: Authorization, value: Bearer CANARYheader}, {name: X-Pin, value: "31415926"}]}, periodSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
