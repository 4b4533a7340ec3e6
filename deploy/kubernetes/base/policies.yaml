apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: capstan
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: capstan}
---
# Only nodes may reach the cluster port. Add `from` to the first rule to restrict clients too.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: capstan
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: capstan}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6379}, {port: 7379}, {port: 8080}]
    - ports: [{port: 16379}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: capstan}
