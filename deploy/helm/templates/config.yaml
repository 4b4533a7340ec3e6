apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "capstan.metadata" (list . "") | nindent 2 }}
data:
  {{- dict "capstan.conf" (include "capstan.conf" .) "admin.conf" (include "capstan.adminConf" .) | toYaml | nindent 2 }}
---
# Lasts as long as the volumes, and makes the API server refuse a change of these values.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "capstan.metadata" (list . "-fixed") | nindent 2 }}
  annotations:
    {{- include "capstan.keep" . | nindent 4 }}
immutable: true
data: {{ include "capstan.fixed" . }}
