apiVersion: batch/v1
kind: CronJob
metadata:
  name: capstan-backup
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A stuck job must not block the next one.
      activeDeadlineSeconds: 82800
      template:
        metadata:
          labels: {app.kubernetes.io/name: capstan-backup}
        spec:
          restartPolicy: Never
          serviceAccountName: capstan-backup
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: capstan:0.4.0
              args: [capstan-admin, backup, --from, "capstan:6379", --to, $(BACKUP_LOCATION), --keep, "14"]
              env:
                - name: BACKUP_LOCATION
                  value: /backups
                - name: CAPSTAN_REQUIREPASS_FILE
                  value: /run/secrets/capstan/password
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 1Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secrets, mountPath: /run/secrets/capstan, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: capstan-backups}
            - name: secrets
              secret:
                secretName: capstan
                items: [{key: password, path: password}]
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: capstan-backup
automountServiceAccountToken: false
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: capstan-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
