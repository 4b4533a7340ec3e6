{{- if .Values.backup.enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "capstan.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ toJson .Values.backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # No deadline: a large backup may take days, and a stuck one ends itself.
      backoffLimit: 3
      template:
        {{- include "capstan.backupPod" (list . "backup") | nindent 8 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "capstan.metadata" (list . "-backup") | nindent 2 }}
  annotations: {{ toJson .Values.backup.serviceAccountAnnotations }}
# For a role, EKS mounts a token of its own.
automountServiceAccountToken: false
{{- if not .Values.backup.s3.url }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "capstan.metadata" (list . "-backups") | nindent 2 }}
  annotations:
    {{- include "capstan.keep" . | nindent 4 }}
spec:
  {{- include "capstan.claim" .Values.backup.volume | nindent 2 }}
{{- end }}
{{- if .Values.backup.archive }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "capstan.metadata" (list . "-archive") | nindent 2 }}
spec:
  # A cluster has one archiver.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ include "capstan.toolSelector" (list . "archive") }}
  template:
    {{- include "capstan.backupPod" (list . "archive") | nindent 4 }}
{{- end }}
{{- end }}
