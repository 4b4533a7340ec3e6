# Generated from the Helm chart by deploy/kubernetes/generate.py.
apiVersion: batch/v1
kind: CronJob
metadata: {name: capstan-backup}
spec:
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels: {app.kubernetes.io/name: capstan-backup}
        spec:
          containers:
          - args: [capstan-admin, backup, --from, $(NODES), --to, $(BACKUP_LOCATION), --keep, '14']
            env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: NODES, value: 'capstan-0.capstan-nodes.$(POD_NAMESPACE).svc.cluster.local:6379,capstan-1.capstan-nodes.$(POD_NAMESPACE).svc.cluster.local:6379,capstan-2.capstan-nodes.$(POD_NAMESPACE).svc.cluster.local:6379'}
            - {name: BACKUP_LOCATION, value: /backups}
            - {name: CAPSTAN_REQUIREPASS_FILE, value: /run/secrets/capstan/password}
            image: capstan:0.8.0
            name: backup
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 100m, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            volumeMounts:
            - {mountPath: /backups, name: backups}
            - {mountPath: /run/secrets/capstan, name: secrets, readOnly: true}
            - {mountPath: /etc/capstan, name: config, readOnly: true}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile: {type: RuntimeDefault}
          serviceAccountName: capstan-backup
          volumes:
          - name: backups
            persistentVolumeClaim: {claimName: capstan-backups}
          - name: secrets
            secret:
              items:
              - {key: password, path: password}
              secretName: capstan
          - configMap: {name: capstan}
            name: config
  schedule: 0 3 * * *
  timeZone: Etc/UTC
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: capstan-backups}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata: {name: capstan-backup}
