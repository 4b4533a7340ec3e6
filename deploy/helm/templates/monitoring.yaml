{{- $name := include "capstan.name" . }}
{{- $generated := .Files.Get "files/generated.json" | fromJson }}
{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "capstan.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{ set (include "capstan.nodeSelector" . | fromJson) "app.kubernetes.io/component" "nodes" | toJson }}
  endpoints:
    - port: http
      interval: 15s
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ $name }}-metrics, key: password}
      {{- with include "capstan.tlsSecret" . }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      relabelings:
        # The dashboards and the alerts select this job name.
        - {action: replace, targetLabel: job, replacement: capstan}
        # A pod's address changes with every restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name, __meta_kubernetes_namespace], separator: "."}
---
{{- /* Limits each selector to this release, because one Prometheus may watch several. */}}
{{- $scope := printf "namespace=%q,service=\"%s-nodes\"" .Release.Namespace $name }}
{{- $metric := `((?:^|[\s(])(?:kvstore_\w+|up))` }}
{{- $groups := $generated.alerts.groups }}
{{- range $groups }}
  {{- range .rules }}
    {{- $scoped := regexReplaceAll (print $metric `\{`) .expr (print "${1}{" $scope ",") }}
    {{- $_ := set . "expr" (regexReplaceAll (print $metric `([^\w{]|$)`) $scoped (print "${1}{" $scope "}${2}")) }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "capstan.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
    - name: capstan-pods
      rules:
        # A pod without an address is no target, so CapstanNodeDown misses it.
        - alert: CapstanPodMissing
          expr: (count(up{ {{- $scope -}} }) or vector(0)) < {{ int .Values.replicas }}
          for: 5m
          labels: {severity: critical, namespace: {{ quote .Release.Namespace }}, service: {{ $name }}-nodes}
          annotations:
            summary: Prometheus finds fewer than {{ int .Values.replicas }} pods of {{ $name }} in {{ .Release.Namespace }}.
            runbook: docs/reference/monitoring.md#capstanpodmissing
{{- end }}
{{- if .Values.monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "capstan.metadata" (list . "-dashboards" (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  {{- range $file, $dashboard := $generated.dashboards }}
  {{ $file }}: {{ toJson $dashboard | toJson }}
  {{- end }}
{{- end }}
