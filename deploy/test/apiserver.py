"""A Kubernetes control plane with kube-proxy and CoreDNS, all from conda-forge, in the calling process's network namespace."""

import json
import os
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pods
from chart import Object
from hosts import until

PACKAGES = ("kubernetes-server", "kubernetes-client", "etcd", "coredns")
STORE = "http://127.0.0.1:2379"
TOKEN = "administrator"
NAMESPACE = "/api/v1/namespaces/default"
CONTROLLERS = "statefulset,deployment,replicaset,job,endpointslice,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection"
CONTROLLERS += ",disruption"
VOLUMES = 10
COREFILE = """cluster.local {{
    bind {address}
    kubernetes {{
        kubeconfig {config} here
        ttl {seconds}
    }}
    hosts {pinned} {{
        ttl 1
        reload 200ms
        fallthrough
    }}
    cache {seconds} {{
        success 1024 {seconds} 1
        denial 1024 {seconds} 1
    }}
}}
"""


class ControlPlane:
    """etcd, the controller manager, and the API server on `address`."""

    def __init__(self, programs: Path, folder: Path, address: str, *options: str) -> None:
        self.server = f"https://{address}:6443"
        self.variables = {"KUBERNETES_SERVICE_HOST": address, "KUBERNETES_SERVICE_PORT": "6443"}
        self.programs, self.folder, self.config = programs, folder, folder / "config"
        self.running: list[subprocess.Popen[bytes]] = []
        folder.mkdir()
        authority = folder / "apiserver.crt"
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "here",
            "clusters": [{"name": "here", "cluster": {"server": self.server, "certificate-authority": str(authority)}}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
        }))
        self.config.chmod(0o600)
        (folder / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        pods.run("openssl", "ecparam", "-genkey", "-noout", "-name", "prime256v1", "-out", folder / "key")
        self.start("etcd", f"--data-dir={folder}/etcd", f"--listen-client-urls={STORE}", f"--advertise-client-urls={STORE}")
        self.start(
            "kube-apiserver", f"--etcd-servers={STORE}", f"--bind-address={address}", f"--advertise-address={address}", *options,
            f"--cert-dir={folder}", "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes",
            f"--service-account-key-file={folder}/key", f"--service-account-signing-key-file={folder}/key",
            f"--token-auth-file={folder}/tokens", "--disable-admission-plugins=TaintNodesByCondition",
        )
        until("the API server has its certificate", (folder / "apiserver.key").exists)
        self.trust = ssl.create_default_context(cafile=authority)
        self.trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
        until("the API server is ready", self.is_ready)
        self.call("PATCH", NAMESPACE, {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.client = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *self.client, f"--controllers={CONTROLLERS}")

    def start(self, program: str, *options: str) -> None:
        with (self.folder / f"{program}.log").open("w") as log:
            environment = {"PATH": os.environ["PATH"], "GOGC": "400"}
            self.running.append(subprocess.Popen([self.programs / program, *options], env=environment, stdout=log, stderr=log))

    def check_running(self) -> None:
        for process in self.running:
            name = Path(str(process.args[0])).name  # type: ignore[index]
            assert process.poll() is None, f"{name} exited: {(self.folder / f'{name}.log').read_text()[-2000:]}"

    def is_ready(self) -> bool:
        self.check_running()
        try:
            return bool(self.open("GET", "/readyz").read() == b"ok" and self.call("GET", NAMESPACE))
        except OSError:
            return False

    def open(self, method: str, path: str, body: Object | None = None) -> Any:
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        request = urllib.request.Request(self.server + path, body and json.dumps(body).encode() or None, headers, method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.trust))
        return opener.open(request)

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        with self.open(method, path, body) as response:
            found: Object = json.load(response)
            return found

    def items(self, kind: str) -> list[Object]:
        api = "/apis/apps/v1/namespaces/default" if kind == "statefulsets" else NAMESPACE
        return list(self.call("GET", f"{api}/{kind}")["items"])

    def watch(self, kind: str) -> Iterator[Object]:
        """Every object of this kind, and again whenever it changes."""
        while True:
            for line in self.open("GET", f"{NAMESPACE}/{kind}?watch=1"):
                event = json.loads(line)
                if event["type"] in ("ADDED", "MODIFIED"):
                    yield event["object"]

    def write_service_account(self, name: str, folder: Path) -> None:
        """The files that a kubelet mounts for a service account."""
        token = self.call("POST", f"{NAMESPACE}/serviceaccounts/{name}/token", {"spec": {"expirationSeconds": 86400}})["status"]["token"]
        for file, text in {"token": token, "namespace": "default", "ca.crt": (self.folder / "apiserver.crt").read_text()}.items():
            (folder / file).write_text(text)


class Kubernetes(ControlPlane):
    """Everything but the kubelet. CoreDNS caches answers for `dns_seconds`, and prefers those in the hosts file `pinned`."""

    def __init__(self, programs: Path, folder: Path, dns_seconds: int) -> None:
        super().__init__(programs, folder, pods.ROUTER)
        self.pinned = folder / "pinned"
        self.pinned.touch()
        (folder / "Corefile").write_text(COREFILE.format(address=pods.ROUTER, config=self.config, pinned=self.pinned, seconds=dns_seconds))
        self.add_storage()
        self.nodes = 0
        self.add_node()
        self.start("kube-scheduler", *self.client)
        # The zeros keep kube-proxy from changing conntrack settings, some of which apply to the whole machine.
        unchanged = [f"--conntrack-{name}=0" for name in ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")]
        self.start("kube-proxy", self.client[0], "--proxy-mode=nftables", "--hostname-override=node-0.nodes.test", *unchanged)
        self.start("coredns", f"-conf={folder}/Corefile")

    def add_node(self) -> None:
        """Each node has its own zone. The name has dots, as on EKS."""
        name = f"node-{self.nodes}.nodes.test"
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": f"zone-{self.nodes}"}
        status = {
            "capacity": {"cpu": "16", "memory": "64Gi", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": pods.ROUTER}],
        }
        self.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        self.nodes += 1

    def add_storage(self) -> None:
        """Volumes that are bound once, like those of a provisioner."""
        for number in range(VOLUMES):
            spec = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": f"{self.folder}/disk-{number}"}}
            self.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": spec})
