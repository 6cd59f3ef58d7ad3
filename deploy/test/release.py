"""A Helm release on the test's Kubernetes, and a shell for its administrator."""

import os
import re
import subprocess
import sys
from pathlib import Path

import apiserver
import chart
import issuer
import pods
from hosts import until
from kubelet import Kubelet

BUCKET_SERVER = f"http://{pods.ROUTER}:9000"
BUCKET = f"s3://b/p?endpoint={BUCKET_SERVER}&path_style=true"
RESOLVER = f"nameserver {pods.ROUTER}\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
# Clients run in a pod of their own.
AS_CLIENT = ["nsenter", "--net=/run/netns/client"]
# Only `exec` needs a kubelet's API.
KUBECTL = """#!/bin/sh
case "$*" in *"exec -i deploy/esker-admin -- "*)
    while [ "$1" != -- ]; do shift; done; shift
    exec "{python}" -B "{here}/execute.py" "{folder}" 'esker-admin-*' "$@" ;;
esac
exec "{programs}/kubectl" "$@"
"""


class Release:
    def __init__(self, helm: chart.Helm, programs: Path, program: Path, folder: Path, dns_seconds: int, *settings: str) -> None:
        self.helm, self.folder, self.settings = helm, folder, list(settings)
        self.network, image = pods.enter(folder, program)
        (folder / "resolv.conf").write_text(RESOLVER)
        pods.run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
        self.network.join("client")
        self.api = apiserver.Kubernetes(programs, folder / "kubernetes", dns_seconds)
        self.kubelet = Kubelet(self.api, self.network, image)
        helm.environment["KUBECONFIG"] = str(self.api.config)
        scripts = {
            "bin/kubectl": KUBECTL.format(python=sys.executable, here=pods.HERE, folder=folder, programs=programs),
            "bin/esker": '#!/bin/sh\nexec kubectl exec -i deploy/esker-admin -- esker "$@"\n',
            "bin/kcat": f'#!/bin/sh\nPATH="{os.environ["PATH"]}" exec {" ".join(AS_CLIENT)} kcat "$@"\n',
            "client/esker": f'#!/bin/sh\nexec {" ".join(AS_CLIENT)} "{program}" "$@"\n',
        }
        for name, script in scripts.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(script)
            (folder / name).chmod(0o755)
        path = f"{folder}/bin:{Path(helm.program).parent}:{os.environ['PATH']}"
        self.environment = {**helm.environment, "PATH": path, "HOME": str(folder)}
        store = [str(program.with_name("esker-bench")), "s3", "--listen", BUCKET_SERVER.removeprefix("http://"), "--bucket", "b"]
        subprocess.Popen(store, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.settings += [f"--set=bucket.url={BUCKET}", "--set=bucket.credentials=bucket"]
        self.secret("bucket", {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"})

    def secret(self, name: str, data: dict[str, str]) -> None:
        self.api.call("POST", f"{apiserver.NAMESPACE}/secrets", {"metadata": {"name": name}, "stringData": data})

    def use_cert_manager(self, definitions: list[Path]) -> None:
        """Installs cert-manager's CRDs, and issues the certificates that the chart requests."""
        # The files are Helm templates, but only in their labels.
        lines = [line for file in definitions for line in ("---", *file.read_text().splitlines()) if "{{" not in line]
        self.run("kubectl create --filename=-", "\n".join(lines))
        self.run("until kubectl get certificates,issuers; do sleep 0.2; done")
        for name, data in issuer.issue(self.helm.render(*self.settings), self.folder).items():
            self.secret(name, data)
        self.run("mkdir tls && cp esker-ca.crt tls/ca.pem")

    def apply(self, *settings: str) -> str:
        """Installs or upgrades the release without waiting. Returns Helm's output."""
        self.settings += settings
        done = self.helm.run("upgrade", "--install", "esker", str(chart.CHART), *self.settings)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def wait(self) -> None:
        """Until all pods are up to date and ready, and the init job has completed."""
        try:
            until("the release is ready", self.is_ready, 600, pause=0.5)
        except AssertionError as error:
            late = [pod for pod in self.kubelet.live() if not pod.ready]
            logs = "".join(f"\n{pod.name}: {pod.said}\n{pod.log.read_text()[-1500:]}" for pod in late if pod.log.exists())
            raise AssertionError(f"{error}\n{self.run('kubectl get pods --output=wide')}{logs}") from None

    def is_ready(self) -> bool:
        self.api.check_running()
        for found in self.api.items("statefulsets"):
            spec, status = found["spec"], found["status"]
            counts = ["readyReplicas"] + ["updatedReplicas"] * ("esker/rollout" in found["metadata"]["annotations"])
            if status.get("observedGeneration") != found["metadata"]["generation"]:
                return False
            if any(status.get(count) != spec["replicas"] for count in counts):
                return False
        live = self.kubelet.live()
        return [pod.role for pod in live if pod.role in ("admin", "init")] == ["admin"] and all(pod.ready for pod in live)

    def publish_outside_names(self) -> None:
        """As external-dns and a load balancer would. The Service's cluster IP stands in for the load balancer's address."""
        for service in self.api.items("services"):
            if name := service["metadata"].get("annotations", {}).get("external-dns.alpha.kubernetes.io/hostname"):
                self.network.call(name, [service["spec"]["clusterIP"]])

    def client_environment(self) -> dict[str, str]:
        """For `esker` in the client pod, as the user that `kafka` in deploy/test/helm creates."""
        login = {"ESKER_SERVER": "esker:4433", "ESKER_CA": "tls/ca.pem", "ESKER_USER": "ann", "ESKER_PASSWORD_FILE": "ann.txt"}
        return {**self.environment, **login, "PATH": f"{self.folder}/client:{os.environ['PATH']}"}

    def run(self, script: str, text: str = "") -> str:
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script], cwd=self.folder, env=self.environment, text=True, input=text,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=900,
        )
        assert done.returncode == 0, f"status {done.returncode} of\n{script}\n{done.stdout}"
        return done.stdout


def commands(notes: str) -> list[str]:
    """The commands that an installation prints."""
    return re.findall(r"^  (.*kubectl .*)$", notes.split("NOTES:")[1], re.MULTILINE)
