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
{{- if .Values.backup.enabled }}
---
# Likewise for each location of backups, because the tools refuse a mix of encrypted and plain files.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "capstan.metadata" (list . (include "capstan.locationSuffix" .)) | nindent 2 }}
  annotations:
    {{- include "capstan.keep" . | nindent 4 }}
immutable: true
data: {backup.encrypted: {{ quote .Values.backup.encrypted }}}
{{- end }}
