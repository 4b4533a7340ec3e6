{{- $name := include "capstan.name" . }}
{{- $selector := include "capstan.nodeSelector" . }}
{{- $tls := include "capstan.tlsSecret" . }}
{{- $affinity := merge (deepCopy (.Values.affinity | default dict)) (dict "podAntiAffinity" dict) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromJson $selector)) }}
{{- if eq .Values.spread.machines "preferred" }}{{ $term = dict "weight" 100 "podAffinityTerm" $term }}{{ end }}
{{- $rule := print .Values.spread.machines "DuringSchedulingIgnoredDuringExecution" }}
{{- $_ := set $affinity.podAntiAffinity $rule (append (get $affinity.podAntiAffinity $rule | default list) $term) }}
{{- $scheme := $tls | empty | ternary "" ", scheme: HTTPS" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "capstan.metadata" (list . "") | nindent 2 }}
  annotations:
    # A manager acts only while this agrees with its own values.
    capstan/values-checksum: {{ toJson .Values | sha256sum | quote }}
spec:
  serviceName: {{ $name }}-nodes
  # The manager sets `replicas` and restarts the pods, so applying this object stops no node.
  updateStrategy: {type: OnDelete}
  # No pod is ready without a majority, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds | default 35 | int }}
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ include "capstan.podLabels" (list . $selector) }}
      annotations: {{ merge (dict "capstan/config-checksum" (include "capstan.conf" . | sha256sum)) (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "capstan.pod" (dict "Values" .Values "affinity" $affinity) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 300
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if eq .Values.spread.zones "required" }}
          minDomains: 3
          {{- end }}
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{ $selector }}
        {{- include "capstan.items" .Values.topologySpreadConstraints | indent 8 }}
      containers:
        - name: capstan
          {{- include "capstan.container" . | nindent 10 }}
          args:
            - bash
            - -c
            - |
              {{- .Files.Get "files/start.sh" | trim | replace "$" "$$" | nindent 14 }}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: CLUSTER_DOMAIN
              value: {{ $name }}-nodes.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
            # Further pods join these.
            - name: CLUSTER_INITIAL_NODES
              value: {{ $name }}-0 {{ $name }}-1 {{ $name }}-2
            # Kubernetes 1.35 and later copy these labels from the machine. Without them, the node has no zone.
            - name: NODE_REGION
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}
            - name: NODE_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- if .Values.reportMachineZone }}
            - name: CAPSTAN_AVAILABILITY_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            - {name: CAPSTAN_REQUIREPASS_FILE, value: /run/secrets/capstan/password}
            - {name: CAPSTAN_CLUSTER_SECRET_FILE, value: /run/secrets/capstan/cluster-secret}
            {{- if .Values.auth.acceptOtherClusterSecret }}
            - {name: CAPSTAN_CLUSTER_PREVIOUS_SECRET_FILE, value: /run/secrets/capstan/other-cluster-secret}
            {{- end }}
            - name: CAPSTAN_SHARDS
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-fixed, key: shards}
            {{- if $tls }}
            - {name: CAPSTAN_PORT, value: "0"}
            - {name: CAPSTAN_HTTP_PORT, value: "0"}
            - {name: CAPSTAN_TLS_PORT, value: "6379"}
            - {name: CAPSTAN_TLS_REDIRECT_PORT, value: "7379"}
            - {name: CAPSTAN_TLS_HTTP_PORT, value: "8080"}
            - {name: CAPSTAN_TLS_CLUSTER, value: "yes"}
            - {name: CAPSTAN_TLS_AUTH_CLIENTS, value: "no"}
            - {name: CAPSTAN_TLS_CERT_FILE, value: /run/secrets/tls/tls.crt}
            - {name: CAPSTAN_TLS_KEY_FILE, value: /run/secrets/tls/tls.key}
            - {name: CAPSTAN_TLS_CA_CERT_FILE, value: /run/secrets/tls/ca.crt}
            - {name: RELOAD_ON_CHANGE, value: /run/secrets/tls}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: redirect, containerPort: 7379}
            - {name: http, containerPort: 8080}
            - {name: cluster, containerPort: 16379}
          # Allows an hour for journal recovery or a format migration.
          startupProbe:
            httpGet: {path: /health, port: http{{ $scheme }}}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /health, port: http{{ $scheme }}}
            timeoutSeconds: 10
            failureThreshold: 6
          {{- $level := .Values.readiness | default "strong" }}
          {{- $ready := eq $level "strong" | ternary "/ready" (print "/ready?consistency=" $level) }}
          readinessProbe:
            httpGet: {path: {{ $ready | quote }}, port: http{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          # Keeps accepting connections until the service has stopped sending them.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/capstan, readOnly: true}
            - {name: secrets, mountPath: /run/secrets/capstan, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secrets
          secret: {secretName: {{ include "capstan.authSecret" . | quote }}}
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ quote $tls }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "capstan.claim" .Values.storage | nindent 8 }}
