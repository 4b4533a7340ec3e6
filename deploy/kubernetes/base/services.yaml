# Generated from the Helm chart by deploy/kubernetes/generate.py.
apiVersion: v1
kind: Service
metadata: {name: capstan}
spec:
  ports:
  - {name: redis, port: 6379, targetPort: redis}
  - {name: redirect, port: 7379, targetPort: redirect}
  - {name: http, port: 8080, targetPort: http}
  selector: {app.kubernetes.io/name: capstan}
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata: {name: capstan-nodes}
spec:
  clusterIP: None
  ports:
  - {name: redis, port: 6379, targetPort: redis}
  - {name: http, port: 8080, targetPort: http}
  - {name: cluster, port: 16379, targetPort: cluster}
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: capstan}
