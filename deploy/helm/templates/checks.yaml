{{- /* Refuses the values that the schema cannot judge. It renders nothing. */}}
{{- $name := include "capstan.name" . }}
{{- if or (not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $name)) (regexMatch "^(y|n|yes|no|on|off|true|false|null)$" $name) }}
  {{- fail (printf "the name %s must begin with a letter, have at most 40 letters, digits and dashes, and be no keyword of YAML" $name) }}
{{- end }}
{{- if and .Values.nameOverride .Values.fullnameOverride }}{{ fail "set only one of nameOverride and fullnameOverride" }}{{ end }}
{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
  {{- fail "set only one of tls.existingSecret and tls.issuerRef" }}
{{- end }}

{{- if kindIs "invalid" .Values.config }}
  {{- fail "config is null, which would drop the chart's own directives: write config: {} or leave it out" }}
{{- end }}
{{- $daily := `^\s*(@(hourly|daily|midnight)|\S+\s+\S+(\s+[*?]){3})\s*$` }}
{{- if and .Values.backup.enabled (not (regexMatch $daily .Values.backup.schedule)) (not (hasKey .Values.config "health-max-backup-age")) }}
  {{- fail "backup.schedule is not daily, but an alert fires after 26 hours without a backup: set config.health-max-backup-age, in seconds" }}
{{- end }}

{{- $reserved := dict
  "^shards$" "set the value shards"
  "^command-scope$" "set the value commandScope"
  "^http-allowed-hosts$" "set the value hostNames"
  "^(requirepass|acl-recovery-password|cluster-(previous-)?secret)(-file)?$" "secrets come from auth.existingSecret"
  "^(user|aclfile)$" "create users with ACL SETUSER"
  "^cluster$" "the chart names the nodes, and CAPSTAN CONFIG SET changes the placement"
  "^tls-(cluster|auth-clients|ca-cert-.*|(client-)?(cert|key)-file.*)$" "the values under tls set it"
  "^(logfile|pidfile|unixsocket.*)$" "a pod has a read-only root, logs to its standard output, and is reached over TCP"
  "^((.*-)?port|cluster-announce-.*|bind|dir|include|daemonize)$" "the pods and Services depend on it" }}
{{- range $directive, $_ := .Values.config }}
  {{- range $pattern, $reason := $reserved }}
    {{- if regexMatch $pattern $directive }}{{ fail (printf "config.%s is not allowed: %s" $directive $reason) }}{{ end }}
  {{- end }}
{{- end }}
{{- if and .Values.reportMachineZone (hasKey .Values.config "availability-zone") }}
  {{- fail "set only one of reportMachineZone and config.availability-zone" }}
{{- end }}
{{- $needed := splitList " " "acl auth capstan changefeed client config consistency dbsize hello info ping select" }}
{{- if ne (.Values.readiness | default "strong") "strong" }}{{ $needed = append $needed "memory" }}{{ end }}
{{- range regexSplit `[\s",\[\]]+` (get .Values.config "rename-command" | toJson | lower) -1 }}
  {{- if has . $needed }}
    {{- fail (printf "config.rename-command must not change %s, which the manager, the probes or the backups need: restrict users with ACL SETUSER" (upper .)) }}
  {{- end }}
{{- end }}
{{- $tls := include "capstan.tlsSecret" . }}
{{- range $directive, $_ := .Values.config }}
  {{- if and (hasPrefix "tls-" $directive) (not $tls) }}{{ fail (printf "config.%s has no effect without TLS" $directive) }}{{ end }}
{{- end }}

{{- /* Each row has a condition, its text, a section, and the keys in it that then have no effect. */}}
{{- $defaults := (.Files.Get "files/generated.json" | fromJson).defaults }}
{{- $backup := .Values.backup }}
{{- range list
  (list (not $backup.enabled) "backup.enabled is false" "backup" (without (keys $backup) "enabled" "archive"))
  (list (not $backup.encrypted) "backup.encrypted is false" "backup" (list "existingKeySecret"))
  (list $backup.s3.url "backup.s3.url is set" "backup" (list "volume"))
  (list (not $backup.s3.url) "backup.s3.url is empty" "backup" (list "s3"))
  (list (not .Values.monitoring.enabled) "monitoring.enabled is false" "monitoring" (list "labels")) }}
  {{- $row := . }}
  {{- $section := index . 2 }}
  {{- range index . 3 }}
    {{- $value := index $.Values $section . }}
    {{- if and (first $row) (not (kindIs "invalid" $value)) (ne (toJson $value) (toJson (index $defaults $section .))) }}
      {{- fail (printf "%s.%s has no effect while %s" $section . (index $row 1)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Only for an early and clear message. Without `lookup`, the API server and the manager refuse the change. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print $name "-fixed") }}
  {{- $before := .data }}
  {{- range $key, $value := include "capstan.fixed" $ | fromJson }}
    {{- if ne $value (get $before $key) }}
      {{- fail (printf "%s cannot change from %q to %q: see \"Fixed values\" in docs/reference/kubernetes.md" $key (get $before $key) $value) }}
    {{- end }}
  {{- end }}
{{- else }}
  {{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
    {{- if and (dig "data" "storage.size" "" .) (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name) }}
      {{- fail (printf "the name cannot change from %s to %s, because the volumes have it" (trimSuffix "-fixed" .metadata.name) $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $backup.enabled }}
  {{- with lookup "v1" "ConfigMap" .Release.Namespace (print $name (include "capstan.locationSuffix" .)) }}
    {{- if ne (toString $backup.encrypted) (get .data "backup.encrypted") }}
      {{- fail (printf "backup.encrypted cannot change for a location: set another backup.s3.url, or empty the location and delete the ConfigMap %s" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
