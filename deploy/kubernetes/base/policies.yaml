# Generated from the Helm chart by deploy/kubernetes/generate.py.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: capstan}
spec:
  ingress:
  - ports:
    - {port: 6379}
    - {port: 7379}
    - {port: 8080}
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: capstan}
    ports:
    - {port: 16379}
  podSelector:
    matchLabels: {app.kubernetes.io/name: capstan}
  policyTypes: [Ingress]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: capstan}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: capstan}
