# Needs the secret `capstan`, with the keys `password` and `cluster-secret`. See docs/reference/deployment.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: capstan
resources:
  - statefulset.yaml
  - services.yaml
  - policies.yaml
  - backup.yaml
configMapGenerator:
  - name: capstan
    files: [capstan.conf]
