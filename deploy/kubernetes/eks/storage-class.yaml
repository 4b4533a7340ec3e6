apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: capstan-gp3
provisioner: ebs.csi.aws.com
# A gp3 volume has 3,000 IOPS and 125 MiB/s, which docs/guide/sizing.md assumes for 1 GB and 20 GB of data. For its
# 500 GB, add `iops: "8500"` before you create the class. The machine must sustain these rates too: an m6i.xlarge does
# for the first two examples, and an m6i.2xlarge for the third.
parameters: {type: gp3, encrypted: "true"}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
reclaimPolicy: Retain
