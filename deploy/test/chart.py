"""The chart, rendered by helm and held against the schemas of Kubernetes and of what else it asks for."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import hosts
from checkout import ROOT

Object = dict[str, Any]
CHART = ROOT / "deploy/helm/esker"
HELM = "helm.sh/helm/v4/cmd/helm@v4.2.0"
# Kubernetes' own kinds, from the oldest version that the chart allows to the newest that the checker knows.
OLDEST = "1.28"
# Others, by the Go modules that define them, and the file there.
OTHERS = {"cert-manager.io": ("github.com/cert-manager/cert-manager@v1.18.2", "deploy/crds/crd-{}.yaml")}
# Their definitions are in no module that can be had.
UNKNOWN = "monitoring.coreos.com"
PACKAGES = ("kubernetes-validate==1.*", "PyYAML==6.*", "jsonschema==4.*", "confluent-kafka==2.*")


def inside(environment: Path) -> None:
    """Starts this program again with the packages that it needs, installed once."""
    python = environment / "bin/python"
    if Path(sys.prefix) == environment:
        return
    ready = environment / "ready"
    if not ready.exists() or ready.read_text() != " ".join(PACKAGES):
        pip: list[str | Path] = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *PACKAGES]
        made = subprocess.run([sys.executable, "-m", "venv", environment]).returncode == 0
        if not made or subprocess.run(pip).returncode != 0:
            hosts.skip("can't install Kubernetes' schemas and librdkafka with pip")
        ready.write_text(" ".join(PACKAGES))
    os.execv(python, [str(python), "-B", *sys.argv])


def conda(package: str, program: str, cache: Path, *others: str) -> str | None:
    """A program of conda-forge, if there is micromamba to install it; `others`: packages that it needs beside it."""
    found = cache / "conda" / program
    if not (found / "bin" / program).exists():
        if shutil.which("micromamba") is None:
            return None
        where = ["--prefix", str(found), "--channel", "conda-forge"]
        make = ["micromamba", "create", "--yes", "--quiet", *where, package, *others]
        subprocess.run(make, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    return shutil.which(program, path=found / "bin")


def built(module: str, program: str, cache: Path) -> str:
    """A program built by Go, which takes some minutes once."""
    if not (cache / program).exists():
        go = {**os.environ, "GOBIN": str(cache), "GOFLAGS": "-mod=mod"}
        if shutil.which("go") is None or subprocess.run(["go", "install", module], env=go, stderr=subprocess.DEVNULL).returncode != 0:
            hosts.skip(f"there is no {program}, no micromamba to install it, and `go install {module}` does not work")
    return str(cache / program)


class Helm:
    """The program, wherever it comes from."""

    def __init__(self, cache: Path) -> None:
        self.environment = {**os.environ, "HELM_CACHE_HOME": str(cache), "HELM_CONFIG_HOME": str(cache), "HELM_DATA_HOME": str(cache)}
        self.program = shutil.which("helm") or conda("kubernetes-helm=4", "helm", cache) or built(HELM, "helm", cache)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.program, *words], capture_output=True, text=True, env=self.environment)

    def render(self, *settings: str) -> list[Object]:
        """All objects of a release named esker."""
        import yaml

        done = self.run("template", "esker", str(CHART), "--namespace=default", *settings)
        assert done.returncode == 0, done.stderr
        return [made for made in yaml.load_all(done.stdout, yaml.CSafeLoader) if made]

    def refuses(self, words: list[str], *settings: str) -> None:
        """It says what is wrong with these settings."""
        done = self.run("template", "esker", str(CHART), *settings)
        assert done.returncode != 0, f"{settings} were taken"
        missing = [word for word in words if word not in done.stderr]
        assert not missing, f"{settings}: {missing} not in {done.stderr}"


def definition_of(group: str, kind: str) -> Path | None:
    """Where somebody else's kind is defined, if that can be had."""
    module, path = OTHERS[group]
    if shutil.which("go") is None:
        return None
    go = {**os.environ, "GOFLAGS": "-mod=mod"}
    done = subprocess.run(["go", "mod", "download", "-json", module], capture_output=True, text=True, env=go)
    return Path(json.loads(done.stdout)["Dir"]) / path.format(f"{kind.lower()}s") if done.returncode == 0 else None


class Schemas:
    def __init__(self) -> None:
        self.known: dict[tuple[str, str], Any] = {}
        self.left_out: dict[str, str] = {}
        self.passed: set[str] = set()

    def check(self, objects: list[Object], oldest: str = OLDEST) -> None:
        import kubernetes_validate

        for made in objects:
            group, text = made["apiVersion"].rpartition("/")[0], json.dumps(made)
            if text in self.passed:
                continue
            self.passed.add(text)
            if group == UNKNOWN:
                self.left_out[made["kind"]] = "its definition is not available"
                continue
            if group in OTHERS:
                self.check_other(made, group)
                continue
            for version in (oldest, kubernetes_validate.latest_version()):
                # Strict: what Kubernetes would not know is an error.
                kubernetes_validate.validate(made, version, strict=True)

    def check_other(self, made: Object, group: str) -> None:
        validator = self.validator(group, made["kind"], made["apiVersion"].rpartition("/")[2])
        if validator is None:
            self.left_out[made["kind"]] = "its definition requires Go and a module proxy"
            return
        validator.validate(made)

    def validator(self, group: str, kind: str, version: str) -> Any:
        if (group, kind) not in self.known:
            self.known[group, kind] = None
            file = definition_of(group, kind)
            if file:
                import jsonschema
                import yaml

                definition = next(yaml.load_all(file.read_text(), yaml.CSafeLoader))
                schema, = [served["schema"] for served in definition["spec"]["versions"] if served["name"] == version]
                self.known[group, kind] = jsonschema.Draft202012Validator(strict(schema["openAPIV3Schema"]))
        return self.known[group, kind]


def strict(schema: Any) -> Any:
    """Refuses keys that it does not name, as `kubectl apply` does."""
    if isinstance(schema, dict):
        below = {key: strict(value) for key, value in schema.items()}
        if isinstance(schema.get("properties"), dict) and "x-kubernetes-preserve-unknown-fields" not in schema:
            if schema["properties"].get("apiVersion") is None or "spec" not in schema["properties"]:
                below.setdefault("additionalProperties", False)
        return below
    return [strict(part) for part in schema] if isinstance(schema, list) else schema
