# Generated from the Helm chart by deploy/kubernetes/generate.py.
# Before you lower `replicas`, run `capstan-admin leave` for each pod that will go.
# Keep CLUSTER_INITIAL_NODES as it is when you scale.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: capstan}
spec:
  minReadySeconds: 35
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: capstan}
  serviceName: capstan-nodes
  template:
    metadata:
      labels: {app.kubernetes.io/name: capstan}
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels: {app.kubernetes.io/name: capstan}
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args: [/etc/capstan/capstan.conf]
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        - {name: CLUSTER_DOMAIN, value: capstan-nodes.$(POD_NAMESPACE).svc.cluster.local}
        - {name: CLUSTER_INITIAL_NODES, value: capstan-0 capstan-1 capstan-2}
        - name: NODE_REGION
          valueFrom:
            fieldRef: {fieldPath: 'metadata.labels[''topology.kubernetes.io/region'']'}
        - name: NODE_ZONE
          valueFrom:
            fieldRef: {fieldPath: 'metadata.labels[''topology.kubernetes.io/zone'']'}
        - {name: CAPSTAN_REQUIREPASS_FILE, value: /run/secrets/capstan/password}
        - {name: CAPSTAN_CLUSTER_SECRET_FILE, value: /run/secrets/capstan/cluster-secret}
        image: capstan:0.8.0
        lifecycle:
          preStop:
            exec:
              command: [sleep, '5']
        livenessProbe:
          failureThreshold: 6
          httpGet: {path: /health, port: http}
          timeoutSeconds: 10
        name: capstan
        ports:
        - {containerPort: 6379, name: redis}
        - {containerPort: 7379, name: redirect}
        - {containerPort: 8080, name: http}
        - {containerPort: 16379, name: cluster}
        readinessProbe:
          httpGet: {path: /ready, port: http}
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits: {memory: 2Gi}
          requests: {cpu: 500m, memory: 2Gi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 720
          httpGet: {path: /health, port: http}
          periodSeconds: 5
        volumeMounts:
        - {mountPath: /data, name: data}
        - {mountPath: /etc/capstan, name: config, readOnly: true}
        - {mountPath: /run/secrets/capstan, name: secrets, readOnly: true}
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 300
      topologySpreadConstraints:
      - labelSelector:
          matchLabels: {app.kubernetes.io/name: capstan}
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap: {name: capstan}
        name: config
      - name: secrets
        secret: {secretName: capstan}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 20Gi}
