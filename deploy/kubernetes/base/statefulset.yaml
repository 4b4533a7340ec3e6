apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: capstan
spec:
  serviceName: capstan-nodes
  # Raise it to add nodes. Before you lower it, run `capstan-admin leave` for each pod that will go.
  replicas: 3
  # No pod is ready without a majority, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: capstan}
  template:
    metadata:
      labels: {app.kubernetes.io/name: capstan}
    spec:
      automountServiceAccountToken: false
      # The variables for a service named capstan would look like directives.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 300
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: capstan}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: capstan}
      containers:
        - name: capstan
          image: capstan:0.4.0
          args: [/etc/capstan/capstan.conf]
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: CLUSTER_DOMAIN
              value: capstan-nodes.$(POD_NAMESPACE).svc.cluster.local
            # Keep this list when you scale.
            - name: CLUSTER_INITIAL_NODES
              value: capstan-0 capstan-1 capstan-2
            # Kubernetes 1.35 and later copy these labels from the machine. Without them, the node has no zone.
            - name: NODE_REGION
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}
            - name: NODE_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - name: CAPSTAN_REQUIREPASS_FILE
              value: /run/secrets/capstan/password
            - name: CAPSTAN_CLUSTER_SECRET_FILE
              value: /run/secrets/capstan/cluster-secret
          ports:
            - {name: redis, containerPort: 6379}
            - {name: redirect, containerPort: 7379}
            - {name: http, containerPort: 8080}
            - {name: cluster, containerPort: 16379}
          # Allows an hour for journal recovery or a format migration.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /health, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          # Keeps accepting connections until the service has stopped sending them.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          # A node sizes its cache by the memory limit. A CPU limit would delay heartbeats.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/capstan, readOnly: true}
            - {name: secrets, mountPath: /run/secrets/capstan, readOnly: true}
      volumes:
        - name: config
          configMap: {name: capstan}
        - name: secrets
          secret: {secretName: capstan}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
