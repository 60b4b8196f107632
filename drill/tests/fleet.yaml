# As `kubectl get` prints it. The risk: the autoscaler may add one pod a minute.
apiVersion: v1
items:
- apiVersion: apps/v1
  kind: Deployment
  metadata:
    annotations:
      deployment.kubernetes.io/revision: "41"
      meta.helm.sh/release-name: shop
    creationTimestamp: "2026-03-02T09:12:44Z"
    generation: 318
    labels:
      app.kubernetes.io/name: web
    name: web
    namespace: shop
    resourceVersion: "991823"
    uid: 5b1c
  spec:
    progressDeadlineSeconds: 600
    replicas: 8
    revisionHistoryLimit: 10
    selector:
      matchLabels:
        app: web
    strategy:
      rollingUpdate:
        maxSurge: 25%
        maxUnavailable: 25%
      type: RollingUpdate
    template:
      metadata:
        annotations:
          kubectl.kubernetes.io/restartedAt: "2026-11-02T10:00:00Z"
        creationTimestamp: null
        labels:
          app: web
      spec:
        containers:
        - image: example.com/web:1.42
          imagePullPolicy: IfNotPresent
          lifecycle:
            preStop:
              exec:
                command:
                - /bin/sh
                - -c
                - sleep 5
          livenessProbe:
            failureThreshold: 3
            httpGet:
              path: /healthz
              port: http
              scheme: HTTP
            initialDelaySeconds: 20
            periodSeconds: 5
            successThreshold: 1
            timeoutSeconds: 1
          name: web
          ports:
          - containerPort: 8080
            name: http
            protocol: TCP
          readinessProbe:
            failureThreshold: 3
            httpGet:
              path: /healthz
              port: http
              scheme: HTTP
            initialDelaySeconds: 10
            periodSeconds: 10
            successThreshold: 1
            timeoutSeconds: 1
          resources:
            limits:
              cpu: "2"
              memory: 1Gi
            requests:
              cpu: 1500m
              memory: 1Gi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        - image: example.com/sql-proxy:2
          livenessProbe: {tcpSocket: {port: 5432}, periodSeconds: 60}
          name: sql-proxy
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    availableReplicas: 8
    replicas: 8
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec:
    clusterIP: 10.96.1.7
    clusterIPs: [10.96.1.7]
    internalTrafficPolicy: Cluster
    ipFamilies: [IPv4]
    ipFamilyPolicy: SingleStack
    ports: [{name: http, port: 80, protocol: TCP, targetPort: http}]
    selector: {app: web}
    sessionAffinity: None
    type: ClusterIP
  status: {loadBalancer: {}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata:
    annotations:
      cert-manager.io/cluster-issuer: letsencrypt
      nginx.ingress.kubernetes.io/proxy-body-size: 8m
      nginx.ingress.kubernetes.io/proxy-read-timeout: "30"
      nginx.ingress.kubernetes.io/limit-rpm: "600"
    name: shop
    namespace: shop
  spec:
    ingressClassName: nginx
    rules:
    - host: shop.example.com
      http:
        paths:
        - backend: {service: {name: web, port: {number: 80}}}
          path: /
          pathType: Prefix
    tls: [{hosts: [shop.example.com], secretName: shop-tls}]
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web, namespace: shop}
  spec:
    behavior:
      scaleDown:
        policies: [{periodSeconds: 15, type: Percent, value: 100}]
        selectPolicy: Max
      scaleUp:
        policies: [{periodSeconds: 60, type: Pods, value: 1}]
        selectPolicy: Max
        stabilizationWindowSeconds: 120
    maxReplicas: 30
    metrics:
    - resource: {name: cpu, target: {averageUtilization: 80, type: Utilization}}
      type: Resource
    - resource: {name: memory, target: {averageUtilization: 90, type: Utilization}}
      type: Resource
    minReplicas: 4
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  status: {currentReplicas: 8}
- addressType: IPv4
  apiVersion: discovery.k8s.io/v1
  endpoints:
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-a}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-b}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-c}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-a}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-b}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-c}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-a}
  - {addresses: [10.1.0.1], conditions: {ready: true}, zone: eu-b}
  kind: EndpointSlice
  metadata: {name: web-x7k2p, namespace: shop, labels: {kubernetes.io/service-name: web}}
kind: List
metadata: {resourceVersion: ""}
---
apiVersion: v1
items: []
kind: List
