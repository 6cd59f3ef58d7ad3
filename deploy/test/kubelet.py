"""Runs the pods that the scheduler has placed, as processes: volumes, environment, init containers, probes, restarts and termination.

A pod field that would change its behaviour and is not implemented here fails the test.
"""

import base64
import os
import re
import signal
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pods
from apiserver import NAMESPACE, Kubernetes
from chart import Object

IMPLEMENTED = {"containers", "initContainers", "volumes", "restartPolicy", "terminationGracePeriodSeconds", "securityContext"}
FOR_THE_CONTROL_PLANE = {
    "serviceAccount", "serviceAccountName", "automountServiceAccountToken", "enableServiceLinks", "topologySpreadConstraints", "affinity",
    "nodeName", "schedulerName", "tolerations", "priority", "preemptionPolicy", "dnsPolicy", "hostname", "subdomain",
}
SECURE = {"runAsNonRoot": True, "runAsUser": 65532, "runAsGroup": 65532, "fsGroup": 65532}
LOCKED = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
CONTAINER = {"name", "image", "imagePullPolicy", "securityContext", "args", "env", "envFrom", "ports", "livenessProbe", "readinessProbe",
             "resources", "volumeMounts", "workingDir", "terminationMessagePath", "terminationMessagePolicy"}
ZONE = "topology.kubernetes.io/zone"
# Shorter than the chart's probe periods and Kubernetes' 10 s back-off, to save time.
PROBE_SECONDS = 0.4
BACK_OFF_SECONDS = 1.0
# An exiting process closes its probe port first.
CLOSED_SECONDS = 5


class Kubelet:
    """Serves all nodes."""

    def __init__(self, api: Kubernetes, network: pods.Network, image: pods.Image) -> None:
        self.api, self.network, self.image = api, network, image
        # By UID, including deleted pods.
        self.pods: dict[str, Pod] = {}
        # In the order in which their deletion began.
        self.deleted: list[Pod] = []
        self.on_delete: Callable[[Pod], None] = lambda pod: None
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        for found in self.api.watch("pods"):
            uid = found["metadata"]["uid"]
            if uid not in self.pods and found["spec"].get("nodeName"):
                self.pods[uid] = Pod(self, found)
                self.pods[uid].start()
            pod = self.pods.get(uid)
            if pod and "deletionTimestamp" in found["metadata"] and not pod.leaving.is_set():
                self.deleted.append(pod)
                self.on_delete(pod)
                pod.leaving.set()

    def live(self) -> list["Pod"]:
        return [pod for pod in list(self.pods.values()) if pod.is_alive()]

    def faults(self) -> list[str]:
        return [f"{pod.name}: {fault}" for pod in list(self.pods.values()) for fault in pod.faults]

    def stop(self) -> None:
        """Gateways first, so that they do not wait for roles that are gone."""
        for role in ("roller", "admin", "gateway", "bookie", "metadata"):
            leaving = [pod for pod in self.live() if pod.role == role]
            for pod in leaving:
                pod.leaving.set()
            for pod in leaving:
                pod.join()


class Pod(threading.Thread):
    def __init__(self, kubelet: Kubelet, found: Object) -> None:
        super().__init__(name=found["metadata"]["name"], daemon=True)
        self.api, self.network, self.image = kubelet.api, kubelet.network, kubelet.image
        self.uid, self.spec, self.labels = found["metadata"]["uid"], found["spec"], found["metadata"]["labels"]
        self.role = self.labels["app.kubernetes.io/component"]
        self.container, = self.spec["containers"]
        self.log = self.network.folder / f"{self.name}.log"
        self.address, self.ready, self.said, self.starts = "", False, "not started", 0
        self.faults: list[str] = []
        self.leaving, self.deleting = threading.Event(), kubelet.deleted

    def run(self) -> None:
        first = self.spec.get("initContainers", [])
        unknown = self.spec.keys() - IMPLEMENTED - FOR_THE_CONTROL_PLANE
        unknown |= {key for container in (*first, self.container) for key in container} - CONTAINER
        assert not unknown, f"{self.name}: the test's kubelet does not implement {unknown}"
        assert SECURE.items() <= self.spec["securityContext"].items(), self.name
        assert all(container["securityContext"] == LOCKED for container in (*first, self.container)), self.name
        # Kubernetes 1.35 copies this label from the node when it binds the pod.
        self.labels.setdefault(ZONE, self.api.call("GET", f"/api/v1/nodes/{self.spec['nodeName']}")["metadata"]["labels"][ZONE])
        self.address = self.network.join(self.name)
        self.report("Pending")
        for container in first:
            self.keep(container, until_success=True)
        self.keep(self.container, until_success=self.spec["restartPolicy"] == "OnFailure")
        self.network.leave(self.name)
        if not self.leaving.is_set():
            self.report("Succeeded")
        elif self in self.deleting:
            self.api.call("DELETE", f"{NAMESPACE}/pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def report(self, phase: str) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        conditions = [{"type": "Ready", "status": str(self.ready), "lastTransitionTime": now}]
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": conditions}
        self.api.call("PATCH", f"{NAMESPACE}/pods/{self.name}/status", {"status": status})

    def keep(self, container: Object, until_success: bool) -> None:
        while not self.leaving.is_set():
            process = pods.start(self.network, self.image, self.name, self.described(container), self.log)
            if container is self.container:
                self.starts += 1
                self.ready = "readinessProbe" not in container
                self.report("Running")
            self.watch(container, process)
            self.ready = False
            if self.leaving.is_set():
                self.end(process, graceful=not until_success)
            elif process.returncode == 0 and until_success:
                return
            else:
                if self.role != "init":
                    self.faults.append(f"exited with status {process.returncode}")
                self.leaving.wait(BACK_OFF_SECONDS)

    def described(self, container: Object) -> pods.Container:
        volumes = {volume["name"]: volume for volume in self.spec.get("volumes", [])}
        wanted = container.get("volumeMounts", [])
        mounts = [(self.volume(volumes[mount["name"]]), mount["mountPath"], mount.get("readOnly", False)) for mount in wanted]
        # A pod finds its own name here, without DNS.
        hosts = self.network.folder / f"{self.uid}.hosts"
        own = f"{self.name}.{self.spec['subdomain']}.default.svc.cluster.local " if "subdomain" in self.spec else ""
        hosts.write_text(f"127.0.0.1 localhost\n{self.address} {own}{self.name}\n")
        mounts += [(hosts, "/etc/hosts", True), (Path("/etc/resolv.conf"), "/etc/resolv.conf", True)]
        environment = self.environment(container)
        command = [pods.PROGRAM, *(expand(word, environment) for word in container["args"])]
        return pods.Container(command, environment, mounts, groups=[SECURE["fsGroup"]], folder=container.get("workingDir", pods.HOME))

    def volume(self, volume: Object) -> Path:
        """Files belong to root and to the pod's fsGroup."""
        path = self.network.folder / "volumes" / self.uid / volume["name"]
        if claim := volume.get("persistentVolumeClaim"):
            bound = self.api.call("GET", f"{NAMESPACE}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
            path = Path(self.api.call("GET", f"/api/v1/persistentvolumes/{bound}")["spec"]["hostPath"]["path"])
        path.mkdir(parents=True, exist_ok=True)
        if claim or "emptyDir" in volume:
            os.chown(path, 0, SECURE["fsGroup"])
            path.chmod(0o2775)
            return path
        if volume["name"].startswith("kube-api-access-"):
            self.api.write_service_account(self.spec["serviceAccountName"], path)
            return path
        source = volume.get("secret") or volume["configMap"]
        data = self.data("secrets", source["secretName"]) if "secret" in volume else self.data("configmaps", source["name"])
        items = {item["key"]: item["path"] for item in source.get("items", [])} or {key: key for key in data}
        for key, name in items.items():
            (path / name).write_text(data[key])
            os.chown(path / name, 0, SECURE["fsGroup"])
            (path / name).chmod(source["defaultMode"])
        return path

    def data(self, kind: str, name: str) -> dict[str, str]:
        found: dict[str, str] = self.api.call("GET", f"{NAMESPACE}/{kind}/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in found.items()} if kind == "secrets" else found

    def environment(self, container: Object) -> dict[str, str]:
        fields = {"metadata.name": self.name, "spec.nodeName": self.spec["nodeName"]}
        found = dict(self.api.variables)
        for source in container.get("envFrom", []):
            found |= self.data("secrets", source["secretRef"]["name"])
        for entry in container.get("env", []):
            if "value" in entry:
                found[entry["name"]] = expand(entry["value"], found)
                continue
            path = entry["valueFrom"]["fieldRef"]["fieldPath"]
            label = re.fullmatch(r"metadata\.labels\['(.+)'\]", path)
            found[entry["name"]] = self.labels.get(label[1], "") if label else fields[path]
        return found

    def watch(self, container: Object, process: subprocess.Popen[bytes]) -> None:
        """Probes the container until it exits or the pod is deleted."""
        live, ready = container.get("livenessProbe"), container.get("readinessProbe")
        silent, lived = time.monotonic(), False
        while process.poll() is None and not self.leaving.wait(PROBE_SECONDS):
            now = time.monotonic()
            if ready:
                was_ready, (self.ready, self.said) = self.ready, self.probe(ready)
                if self.ready != was_ready:
                    self.report("Running")
            if live:
                is_live, said = self.probe(live)
                if is_live:
                    silent, lived = now, True
                elif lived and "refused" in said and now - silent > CLOSED_SECONDS:
                    self.faults.append(f"closed its probe port and kept running: {said}")
                elif now - silent > live["periodSeconds"] * live["failureThreshold"]:
                    self.faults.append(f"failed its liveness probe: {said}")
                    process.kill()

    def probe(self, probe: Object) -> tuple[bool, str]:
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"])
        try:
            with urllib.request.urlopen(f"http://{self.address}:{port}{probe['httpGet']['path']}", timeout=probe["timeoutSeconds"]) as got:
                return True, got.read().decode()
        except urllib.error.HTTPError as error:
            return False, error.read().decode()
        except OSError as error:
            return False, str(error)

    def end(self, process: subprocess.Popen[bytes], graceful: bool) -> None:
        process.send_signal(signal.SIGTERM)
        try:
            status = process.wait(self.spec["terminationGracePeriodSeconds"])
            if status != 0 and graceful:
                self.faults.append(f"exited with status {status} after SIGTERM")
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            self.faults.append("was killed at the end of its grace period")


def expand(text: str, known: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: known.get(found[1], found[0]), text)
