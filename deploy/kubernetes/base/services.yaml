# For clients: any ready node.
apiVersion: v1
kind: Service
metadata:
  name: capstan
spec:
  selector: {app.kubernetes.io/name: capstan}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: redirect, port: 7379, targetPort: redirect}
    - {name: http, port: 8080, targetPort: http}
---
# Gives each pod its DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: capstan-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: capstan}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 8080, targetPort: http}
    - {name: cluster, port: 16379, targetPort: cluster}
