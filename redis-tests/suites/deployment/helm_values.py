"""With --deep, Helm renders the chart, and the programs that read the results check them."""

import json
import re
import shutil
import subprocess

import yaml

from testbed.backup.s3_stand_in import CREDENTIALS, s3_stand_in
from testbed.containers.chart_values import FOR_ALL_PODS, MACHINES, REQUIRED, USUAL
from testbed.containers.container_specs import spec_of
from testbed.containers.helm_release import CHART
from testbed.marks import quick
from testbed.programs import DEPLOY, output, require, scratch_folder

S3 = {"url": "s3://bucket/prefix", "existingSecret": "keys"}
EVERYTHING = {
    "image": {"repository": "registry.example.com:5000/db/capstan", "tag": "1.10", "pullSecrets": ["123"]},
    "replicas": 6, "shards": 2, "storage": {"size": "1Ti", "storageClass": "true"}, "config": {"maxmemory": "1gb"},
    "commandScope": "node", "minReadySeconds": 47,
    "auth": {"existingSecret": "456", "acceptOtherClusterSecret": True}, "tls": {"existingSecret": "no"},
    "backup": {"schedule": "*/5 * * * *", "keep": 1000000, "existingKeySecret": "null",
               "s3": S3 | {"endpoint": "https://s3.example.com", "region": "on"}},
    "monitoring": {"enabled": True, "labels": {"release": "1"}, "dashboards": True},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b: 'c'\n"}}, "hostNames": ["db.example.com"],
    "allowedClients": [{"podSelector": {}}], "clusterDomain": "example.internal",
    "spread": {"zones": "required", "machines": "required"}, "resources": {"limits": {"memory": "8Gi"}},
    "nodeSelector": {"disk": "1"}, "tolerations": [{"operator": "Exists"}], "priorityClassName": "high",
    "podAnnotations": {"note": '"{{ .Release.Name }}"\n'}, "podSecurityContext": {"fsGroup": 1000680000},
}
FOR_SITES = {"readiness": "local", "reportMachineZone": True}
REFUSED = [
    ({"readiness": "weak"}, "readiness"),
    (FOR_SITES | {"config": {"availability-zone": "a"}}, "only one of"),
    (FOR_SITES | {"config": {"rename-command": ["MEMORY", ""]}}, "must not change MEMORY"),
    *(({"storage": {"size": size}}, "size") for size in ("0.0Gi", "1.Gi", "20", "1,5Ti")),
    ({"podLabels": {"app.kubernetes.io/name": "a"}}, "podLabels"),
    ({"commonLabels": {"app.kubernetes.io/instance": "a"}}, "commonLabels"),
    ({"affinity": {"nodeAfinity": {}}}, "nodeAfinity"),
    ({"fullnameOverride": "no"}, "keyword"),
    ({"fullnameOverride": "a", "nameOverride": "b"}, "only one of"),
    ({"backup": {"enabled": False, "extraEnv": [{"name": "A"}]}}, "backup.extraEnv has no effect"),
    ({"replicas": 2}, "replicas"),
    ({"replicaCount": 5}, "replicaCount"),
    ({"tls": {"enabled": True}}, "enabled"),
    ({"tls": {"issuerRef": {"kind": "Issuer"}}}, "name"),
    ({"tls": {"existingSecret": "a", "issuerRef": {"name": "b"}}}, "only one of"),
    ({"image": {"repository": "capstan:1"}}, "repository"),
    ({"hostNames": ["a\nport 1"]}, "hostNames"),
    ({"config": {"port 1\nmaxmemory": 1}}, "config"),
    ({"config": {"consistency": ["strong", ["a", "local"]]}}, "consistency"),
    ({"config": {"tls-protocols": "TLSv1.3"}}, "no effect without TLS"),
    *(({"config": {name: "1"}}, f"config.{name} is not allowed")
      for name in ("port", "sentinel-port", "dir", "shards", "requirepass", "user", "cluster", "tls-cert-file",
                   "logfile", "pidfile", "unixsocket")),
    ({"commandScope": "all"}, "commandScope"),
    ({"config": {"command-scope": "node"}}, "set the value commandScope"),
    ({"config": None}, "config is null"),
    ({"config": {"rename-command": ["CAPSTAN", ""]}}, "must not change CAPSTAN"),
    ({"config": {"rename-command": [["KEYS", ""], ["config", "other"]]}}, "must not change CONFIG"),
    *(({"backup": {"schedule": schedule}}, "config.health-max-backup-age") for schedule in ("0 3 * * 0", "@weekly")),
    ({"backup": {"s3": {"region": "west"}}}, "backup.s3 has no effect"),
    ({"backup": {"s3": S3, "volume": {"size": "1Gi"}}}, "backup.volume has no effect"),
    ({"backup": {"enabled": False, "keep": 3}}, "backup.keep has no effect"),
    ({"backup": {"encrypted": False, "existingKeySecret": "key"}}, "backup.existingKeySecret has no effect"),
    ({"monitoring": {"labels": {"a": "b"}}}, "monitoring.labels has no effect"),
]


def setup(context):
    context.require_deep()
    require("helm")


def template(values, release="capstan", chart=CHART):
    command = ["helm", "template", release, chart, "--namespace=db", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def render(values, **options):
    done = template(values, **options)
    assert done.returncode == 0, done.stderr
    objects = filter(None, yaml.safe_load_all(done.stdout))
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in objects}


def leaves(value):
    if isinstance(value, (dict, list)):
        return [leaf for each in (value.values() if isinstance(value, dict) else value) for leaf in leaves(each)]
    return [value]


@quick
def test_the_chart_passes_lint_and_packages(context):
    output("helm", "lint", "--strict", CHART, "--values=-", input=json.dumps(EVERYTHING))
    with scratch_folder() as folder:
        output("helm", "package", CHART, "--destination", folder)
        assert render(EVERYTHING, chart=next(folder.glob("*.tgz"))) == render(EVERYTHING)
        assert render(EVERYTHING, chart=shutil.copytree(CHART, folder / "copy", symlinks=True)) == render(EVERYTHING)


def test_values_arrive_as_they_are(context):
    tested = {*EVERYTHING, *USUAL, *FOR_SITES, "nameOverride"}
    assert tested >= yaml.safe_load((CHART / "values.yaml").read_text()).keys()
    found = leaves(render(EVERYTHING))
    parts_of_others = [*EVERYTHING["image"].values(), 6, 2, "1gb", 1000000, "db.example.com", "required"]
    assert [leaf for leaf in leaves(EVERYTHING) if leaf not in found and leaf not in parts_of_others] == []
    assert {"registry.example.com:5000/db/capstan:1.10", "6", "2", "1000000", "DoNotSchedule"} <= set(found)


def test_the_usual_values_add_to_the_charts_own(context):
    objects = render(USUAL)
    assert set(leaves(USUAL)) - set(leaves(objects)) <= {"required", None}
    assert all("/store" in name and each["metadata"]["labels"]["team"] == "1" for name, each in objects.items())
    assert "StatefulSet/a-kv" in render({"nameOverride": "kv"}, release="a")
    owners = [objects["StatefulSet/store"], objects["CronJob/store-backup"]["spec"]["jobTemplate"],
              objects["Deployment/store-archive"], objects["Deployment/store-manager"]]
    pods = [owner["spec"]["template"] for owner in owners] + [objects["Pod/store-test"]]
    for pod in pods:
        spec, container = pod["spec"], pod["spec"]["containers"][0]
        assert pod["metadata"]["labels"].items() > {("team", "1"), ("tier", "true")}
        assert spec | FOR_ALL_PODS == spec and spec["affinity"]["nodeAffinity"] == MACHINES
        assert (spec["imagePullSecrets"], container["imagePullPolicy"]) == ([{"name": "a"}, {"name": "b"}], "Always")
        assert spec["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}, "readOnlyRootFilesystem": False}
    assert [pod["spec"]["affinity"].keys() - {"nodeAffinity"} for pod in pods] == [
        {"podAntiAffinity"}, {"podAffinity"}, set(), set(), set()]
    terms = pods[0]["spec"]["affinity"]["podAntiAffinity"][REQUIRED]
    assert [term["topologyKey"] for term in terms] == ["rack", "kubernetes.io/hostname"]
    assert [each.get("minDomains") for each in pods[0]["spec"]["topologySpreadConstraints"]] == [3, None]
    assert "tier" not in owners[0]["spec"]["selector"]["matchLabels"]


def test_the_probed_level_and_the_reported_zone(context):
    for values, path in (({}, "/ready"), ({"readiness": None}, "/ready"), (FOR_SITES, "/ready?consistency=local")):
        container = render(values)["StatefulSet/capstan"]["spec"]["template"]["spec"]["containers"][0]
        sources = {each["name"]: each.get("valueFrom") for each in container["env"]}
        assert container["readinessProbe"]["httpGet"]["path"] == path
        assert sources.get("CAPSTAN_AVAILABILITY_ZONE") == (sources["NODE_ZONE"] if values is FOR_SITES else None)


def test_a_role_needs_no_keys_and_its_change_restarts_the_archiver(context):
    archivers = []
    for annotations in ({}, {"eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/backup"}):
        objects = render({"backup": {"s3": {"url": "s3://bucket"}, "serviceAccountAnnotations": annotations}})
        assert objects["ServiceAccount/capstan-backup"]["metadata"]["annotations"] == annotations
        pod = objects["Deployment/capstan-archive"]["spec"]["template"]
        assert pod["spec"]["serviceAccountName"] == "capstan-backup" and "envFrom" not in pod["spec"]["containers"][0]
        archivers.append(pod)
    assert archivers[0] != archivers[1]


def test_mounted_certificates_can_be_renewed(context):
    assert "subPath" not in json.dumps(render(EVERYTHING))


def test_the_notes_count_the_pods_without_data(context):
    for values, expected in (("replicas=5", ["2"]), ("replicas=3", []), ("replicas=6,shards=2", [])):
        notes = output("helm", "install", "capstan", CHART, "--dry-run=client", "--set", values)
        assert re.findall(r"at least (\d+) of the \d+ pods WITHOUT DATA", notes) == expected


def test_values_without_effect_are_refused(context):
    for values, reason in REFUSED:
        done = template(values)
        assert done.returncode != 0 and reason in done.stderr.partition("Error")[2], (values, done.stderr)
    assert "at most 40" in template({}, release="x" * 33).stderr


def test_values_near_the_refused_ones_are_accepted(context):
    def directives(values):
        return render(values)["ConfigMap/capstan"]["data"]["capstan.conf"]

    assert "rename-command KEYS my-config\n" in directives({"config": {"rename-command": ["KEYS", "my-config"]}})
    assert "backup-age" not in directives({"backup": {"enabled": False, "archive": False}})
    assert "backup-age 93600" in directives({"backup": {"schedule": "@daily"}})
    weekly = directives({"backup": {"schedule": "0 3 * * 0"}, "config": {"health-max-backup-age": 612000}})
    assert re.findall(r"backup-age (\d+)", weekly) == ["612000"]


def test_two_releases_share_no_names_or_pods(context):
    first, second = (render(EVERYTHING, release=name) for name in ("capstan", "orders"))
    assert not first.keys() & second.keys()
    selectors = re.findall(r'"(?:selector|matchLabels)": ({[^{}]*})', json.dumps(second))
    assert len(selectors) > 5 and {json.loads(each)["app.kubernetes.io/instance"] for each in selectors} == {"orders"}


def test_the_server_reads_config_values_as_text(context):
    for text in ("plain", "", "two words", 'a "b" \'c\' \\n $(d) {{ e }} # f', "x\nport 1\n", "é\t\r\f\u2028\u00a0"):
        config = {"syslog-ident": text, "maxmemory": 10 ** 10, "sloppy": False, "trace-sample-ratio": 0.5,
                  "client-output-buffer-limit": ["pubsub", "2mb", "1mb", 7], "log-format": None,
                  "consistency": [["a b*", "local"], ["c*", "eventual"]]}
        with scratch_folder() as folder:
            (folder / "conf").write_text(render({"config": config})["ConfigMap/capstan"]["data"]["capstan.conf"])
            server = context.server({"redirect-port": 0}, config_file=str(folder / "conf"))
            values = {name: server.call("CONFIG", "GET", name).plain()[1].decode() for name in config}
            server.kill()
        assert values.pop("client-output-buffer-limit").endswith("pubsub 2097152 1048576 7")
        assert values == {"syslog-ident": text, "maxmemory": "10000000000", "sloppy": "no", "log-format": "text",
                          "trace-sample-ratio": "0.5", "consistency": 'strong ; "a b*" local ; c* eventual'}, values


def test_the_backup_reaches_s3(context):
    server = context.server()
    server.call("SET", "a", "1")
    with s3_stand_in() as bucket:
        s3 = S3 | {"url": "s3://bucket/a $(b) 'c'", "endpoint": bucket.variables["AWS_ENDPOINT_URL"]}
        objects = render({"backup": {"s3": s3, "encrypted": False}})
        assert "PersistentVolumeClaim/capstan-backups" not in objects
        pod = objects["CronJob/capstan-backup"]["spec"]["jobTemplate"]["spec"]["template"]
        pod["metadata"] |= {"name": "backup", "namespace": "db"}
        spec = spec_of(pod, lambda kind, name: CREDENTIALS if name == "keys" else {"password": ""})
        nodes = ",".join(f"capstan-{ordinal}.capstan-nodes.db.svc.cluster.local:6379" for ordinal in range(3))
        assert nodes in spec.arguments
        program, *arguments = (word.replace(nodes, f"127.0.0.1:{server.port}") for word in spec.arguments)
        output(context.program.replace("capstan-server", program), "--no-config", *arguments, env=spec.environment)
        assert any(key.startswith("a $(b) 'c'/") and key.endswith(".manifest") for key in bucket.objects)


def test_alerts_and_dashboards_are_the_packages(context):
    require("promtool")
    objects = render(EVERYTHING)
    dashboards = {file.name: json.loads(file.read_text()) for file in DEPLOY.glob("grafana/dashboards/*")}
    rendered = objects["ConfigMap/capstan-dashboards"]["data"]
    assert {name: json.loads(text) for name, text in rendered.items()} == dashboards
    rules = objects["PrometheusRule/capstan"]["spec"]
    with scratch_folder() as folder:
        (folder / "rules").write_text(json.dumps(rules))
        output("promtool", "check", "rules", folder / "rules")
    scope = 'namespace="db",service="capstan-nodes"'
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        assert rule["expr"].count(scope) == len(re.findall(r"\bkvstore_|\bup{", rule["expr"])) > 0, rule
        rule["expr"] = rule["expr"].replace(scope + ",", "").replace("{" + scope + "}", "")
    assert rules["groups"][:-1] == yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]
