"""Kubernetes on one isolated machine, with a kubelet, Services, DNS and local volumes.

`python3 -m testbed.containers.kubernetes SERVER` keeps one running until it is interrupted, for several test runs to
share.
"""

import contextlib
import json
import signal
import sys
from typing import Iterator

from testbed.containers import control_plane
from testbed.containers.docker_daemon import IDLE_IMAGE, IMAGE, docker_machine
from testbed.machines.isolated_machine import Machine
from testbed.machines.machine_boot import ADDRESS

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl",
            "coredns", "helm")
PODS, SERVICES, API_SERVICE, DNS = "10.244.0.0/24", "10.96.0.0/24", "10.96.0.1", "10.200.0.10"
KUBECONFIG, KEY, CERTIFICATE = "/root/.kube/config", "/etc/kubernetes.key", "/shared/kubernetes.crt"
# DNS caches the names of this namespace for 30 s, as older releases of kubeadm do for all.
CACHED_NAMESPACE = "cached"
COREFILE = f""". {{
  bind {DNS}
  cache 30 {CACHED_NAMESPACE}.svc.cluster.local
  kubernetes cluster.local in-addr.arpa {{
    ttl 30
    kubeconfig {KUBECONFIG} test
  }}
}}
"""
POD_NETWORK = {"cniVersion": "1.0.0", "name": "pods", "plugins": [
    {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True, "ipam": {"type": "host-local", "subnet": PODS}}]}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [DNS], "clusterDomain": "cluster.local", "resolvConf": "",
    "oomScoreAdj": 0, "failSwapOn": False, "failCgroupV1": False,
    "evictionHard": {"nodefs.available": "1Gi"}, "imageGCHighThresholdPercent": 100,
    # By default, changed files and restarts take minutes.
    "syncFrequency": "10s", "crashLoopBackOff": {"maxContainerRestartPeriod": "10s"},
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
}
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "volumeBindingMode": "WaitForFirstConsumer",
}


def start_control_plane(machine: Machine) -> None:
    machine.run("openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-keyout", KEY, "-out", CERTIFICATE,
                "-subj", "/CN=kubernetes", "-addext", f"subjectAltName=IP:{ADDRESS},IP:{API_SERVICE}")
    machine.write("/etc/tokens", control_plane.TOKEN + ",test,1,system:masters\n")
    machine.write(KUBECONFIG, control_plane.KUBECONFIG % (ADDRESS, control_plane.PORT, control_plane.TOKEN), "600")
    machine.start_daemon("etcd", "--data-dir=/run/etcd")
    machine.start_daemon(
        "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=" + ADDRESS,
        "--advertise-address=" + ADDRESS, "--service-cluster-ip-range=" + SERVICES, "--tls-cert-file=" + CERTIFICATE,
        "--tls-private-key-file=" + KEY, "--token-auth-file=/etc/tokens", "--authorization-mode=RBAC",
        "--service-account-issuer=test", "--service-account-key-file=" + KEY,
        "--service-account-signing-key-file=" + KEY, "--kubelet-preferred-address-types=InternalIP")
    machine.wait_for_daemon("kube-apiserver", "kubectl", "get", "--raw=/readyz")
    alone = ("--kubeconfig=" + KUBECONFIG, "--leader-elect=false", "--secure-port=0")
    # On a busy host, the node's controller would take a late heartbeat for a lost machine.
    machine.start_daemon("kube-controller-manager", *alone, "--root-ca-file=" + CERTIFICATE,
                         "--node-monitor-grace-period=10m")
    machine.start_daemon("kube-scheduler", *alone)
    machine.run("kubectl", "create", "-f-", input=json.dumps(STORAGE_CLASS))


def start_node(machine: Machine) -> None:
    machine.needs("sysctl", "-w", "net.ipv4.ip_forward=1", "net.bridge.bridge-nf-call-iptables=1")
    machine.run("iptables", "--policy", "FORWARD", "ACCEPT")  # Docker has set DROP
    machine.run("ip", "route", "add", SERVICES, "dev", "eth0")
    machine.run("ip", "address", "add", DNS + "/24", "dev", "eth0")
    machine.write("/etc/cni/net.d/pods.conflist", json.dumps(POD_NETWORK))
    machine.write("/etc/kubelet.json", json.dumps(KUBELET))
    machine.write("/etc/Corefile", COREFILE)
    config = "--kubeconfig=" + KUBECONFIG
    machine.start_daemon("kubelet", config, "--config=/etc/kubelet.json", "--node-ip=" + ADDRESS)
    machine.start_daemon("coredns", "-conf", "/etc/Corefile")
    machine.wait_for_daemon("kubelet", "kubectl", "wait", "node/machine", "--for=condition=Ready")
    # The size of the table of connections is a setting of the host.
    machine.start_daemon("kube-proxy", config, "--cluster-cidr=" + PODS, "--conntrack-max-per-core=0",
                         "--oom-score-adj=0")
    machine.wait_for_daemon("kube-proxy", "curl", "--max-time", "2", "--cacert", CERTIFICATE, "https://" + API_SERVICE)


def load_images(machine: Machine) -> None:
    machine.run("sh", "-c", f"docker save {IMAGE} {IDLE_IMAGE} | ctr --namespace=k8s.io images import -")


@contextlib.contextmanager
def kubernetes_machine(server: str) -> Iterator[Machine]:
    with docker_machine(server, *PROGRAMS) as machine:
        load_images(machine)
        start_control_plane(machine)
        start_node(machine)
        yield machine


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt), kubernetes_machine(sys.argv[1]) as running:
        print(f"export TEST_MACHINE={running.folder}", flush=True)
        signal.pause()
