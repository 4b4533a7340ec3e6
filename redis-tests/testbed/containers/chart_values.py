"""Values for the Helm chart that use its usual options."""

TERM = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "other"}}}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
MACHINES = {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]}}
FOR_ALL_PODS = {"schedulerName": "mine", "dnsConfig": {"options": [{"name": "ndots", "value": "2"}]},
                "runtimeClassName": "sandbox", "hostAliases": [{"ip": "192.0.2.1", "hostnames": ["s3"]}]}
USUAL = FOR_ALL_PODS | {
    "fullnameOverride": "store", "commonLabels": {"team": "1"}, "podLabels": {"tier": "true"},
    "image": {"pullPolicy": "Always", "pullSecrets": ["b"]}, "imagePullSecrets": [{"name": "a"}],
    "storage": {"size": "1.5Ti"}, "spread": {"zones": "required", "machines": "required"},
    "affinity": {"nodeAffinity": MACHINES, "podAntiAffinity": {REQUIRED: [TERM]}},
    "topologySpreadConstraints": [TERM | {"maxSkew": 2, "whenUnsatisfiable": "ScheduleAnyway"}],
    "securityContext": {"readOnlyRootFilesystem": False}, "managerResources": {"limits": {"cpu": "300m"}},
    "podSecurityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup")),
    "service": {"type": "LoadBalancer", "labels": {"lb": "on"}, "loadBalancerSourceRanges": ["192.0.2.0/24"],
                "loadBalancerClass": "a/b", "externalTrafficPolicy": "Local", "trafficDistribution": "PreferClose"},
    "backup": {"volume": {"size": "0.5Ti"}, "resources": {"limits": {"cpu": "700m"}},
               "extraEnv": [{"name": "AWS_CA_BUNDLE", "value": "/ca/file"}],
               "extraVolumes": [{"name": "ca", "configMap": {"name": "my-ca"}}],
               "extraVolumeMounts": [{"name": "ca", "mountPath": "/ca"}]},
}
