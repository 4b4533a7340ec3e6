{{- $selector := include "capstan.nodeSelector" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "capstan.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $selector }}
---
# Only nodes may reach the cluster port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "capstan.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ $selector }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6379}, {port: 7379}, {port: 8080}]
      {{- with .Values.allowedClients }}
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/instance: {{ quote $.Release.Name }}}
        {{- range . }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
    - ports: [{port: 16379}]
      from:
        - podSelector:
            matchLabels: {{ $selector }}
