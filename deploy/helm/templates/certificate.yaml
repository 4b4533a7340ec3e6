{{- if .Values.tls.issuerRef }}
{{- $name := include "capstan.name" . }}
{{- $names := list }}
{{- range $host := list $name (print $name "-nodes") (print "*." $name "-nodes") }}
  {{- $service := print $host "." $.Release.Namespace }}
  {{- $names = concat $names (list $host $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- $addresses := list }}
{{- range .Values.hostNames }}
  {{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "capstan.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "capstan.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ $name }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  # Nodes present it to each other as clients too.
  usages: [digital signature, key encipherment, server auth, client auth]
{{- end }}
