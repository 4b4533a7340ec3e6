apiVersion: batch/v1
kind: CronJob
metadata:
  name: capstan-backup
spec:
  jobTemplate:
    spec:
      template:
        spec:
          # capstan-admin does not use roles, so this writes the pod's temporary keys to a credentials file.
          initContainers:
            - name: credentials
              image: amazon/aws-cli:2.27.0
              command: [sh, -ec]
              args:
                - |
                  echo '[default]' >/aws/credentials
                  aws configure export-credentials --format env-no-export >>/aws/credentials
              env:
                - {name: HOME, value: /aws}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: aws, mountPath: /aws}
          containers:
            - name: backup
              envFrom:
                - configMapRef: {name: capstan-eks}
              env:
                - {name: BACKUP_LOCATION, $patch: delete}
                - {name: AWS_SHARED_CREDENTIALS_FILE, value: /aws/credentials}
              volumeMounts:
                - {mountPath: /backups, $patch: delete}
                - {name: aws, mountPath: /aws, readOnly: true}
          volumes:
            - {name: backups, $patch: delete}
            - name: aws
              emptyDir: {medium: Memory}
