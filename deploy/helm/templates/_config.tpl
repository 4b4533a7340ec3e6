{{/* One argument in capstan.conf. Go's quoting agrees with the server's only for printable ASCII and line feeds. */}}
{{- define "capstan.argument" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if not (kindIs "string" .) }}{{ toJson . }}
{{- else if regexMatch "^[A-Za-z0-9_.:*/=-]+$" . }}{{ . }}
{{- else if regexMatch "^[ -~\n]*$" . }}{{ quote . }}
{{- else }}"{{ regexReplaceAll ".." (printf "%x" .) "\\x${0}" }}"
{{- end }}
{{- end }}

{{- define "capstan.conf" -}}
{{- if and .Values.backup.enabled (not (hasKey (.Values.config | default dict) "health-max-backup-age")) -}}
health-max-backup-age 93600
{{ end -}}
{{- range $directive, $value := .Values.config }}
  {{- if not (kindIs "slice" $value) }}{{ $value = list $value }}{{ end }}
  {{- if not (kindIs "slice" (first $value)) }}{{ $value = list $value }}{{ end }}
  {{- range $value }}
    {{- $directive }}{{ range . }} {{ include "capstan.argument" . }}{{ end }}{{ "\n" }}
  {{- end }}
{{- end }}
{{- if not (include "capstan.tlsSecret" .) -}}
redirect-port 7379
{{ end -}}
# Every form of the names of the services and pods. The second pattern has the namespace.
http-allowed-hosts *.{{ include "capstan.name" . }}-nodes *.{{ .Release.Namespace }} *.svc *.svc.{{ .Values.clusterDomain }}
{{- range .Values.hostNames }} {{ . }}{{ end }}
{{ end }}

{{- define "capstan.adminConf" -}}
# Default options of capstan-admin.
{{ if include "capstan.tlsSecret" . -}}
tls yes
cacert /run/secrets/tls/ca.crt
{{ end -}}
{{ if include "capstan.encrypts" . -}}
key-file /run/secrets/backup/backup.key
{{ end -}}
{{ end }}

{{/* The values that an existing cluster would ignore, or that a rolling restart cannot change. */}}
{{- define "capstan.fixed" -}}
{{ dict
  "shards" (toString (int .Values.shards))
  "tls" (include "capstan.tlsSecret" . | empty | ternary "off" "on")
  "clusterDomain" .Values.clusterDomain
  "storage.size" .Values.storage.size
  "storage.storageClass" (.Values.storage.storageClass | default "") | toJson }}
{{- end }}
