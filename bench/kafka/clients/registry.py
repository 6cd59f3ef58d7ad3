"""Apicurio Registry keeps its schemas in topics, as records that it reads anew at each start. It is killed, and the broker starts anew:
schemas, ids and the rule of what is compatible are there again. `../run --only registry`; it takes some minutes, Java 21 and Maven."""

import glob
import json
import os
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import clients
import connect
from harness.addresses import free_address

APICURIO = "io.apicurio:apicurio-registry-app:3.3.3:tar.gz:all"
JAVA = 21


def checks(ring: Any, _: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    yield "a schema registry finds its schemas again, over kills and a restart", partial(keep, ring)


def java() -> str:
    """One that is new enough, though another may be the usual one."""
    for program in filter(None, [shutil.which("java"), *glob.glob("/usr/lib/jvm/*/bin/java")]):
        version = subprocess.run([program, "--version"], check=True, capture_output=True, text=True).stdout.split()[1]
        if int(version.split(".")[0]) >= JAVA:
            return program
    raise clients.Skip(f"it needs Java {JAVA}")


def program(ring: Any) -> str:
    """The registry's jar, fetched if need be."""
    folder = os.path.join(ring.node_folder, "registry")
    if not shutil.which("mvn"):
        raise clients.Skip("it needs Maven")
    if not os.path.isdir(folder):
        with tempfile.TemporaryDirectory() as fetched:
            subprocess.run(["mvn", "-B", "-q", "dependency:copy", f"-Dartifact={APICURIO}", f"-DoutputDirectory={fetched}"], check=True)
            shutil.unpack_archive(os.path.join(fetched, os.listdir(fetched)[0]), folder)
    return os.path.join(folder, "quarkus-run.jar")


class Registry(connect.Program):
    """Apicurio Registry, which answers as Confluent's does."""

    def __init__(self, ring: Any) -> None:
        (host, port), (_, management) = free_address(), free_address()
        self.address, self.health = f"http://{host}:{port}/apis/ccompat/v7", f"http://{host}:{management}/health/ready"
        settings = {"quarkus.http.host": host, "quarkus.http.port": port,
                    "quarkus.management.host": host, "quarkus.management.port": management,
                    "apicurio.storage.kind": "kafkasql", "apicurio.kafkasql.bootstrap.servers": ring.bootstrap}  # fmt: skip
        self.folder = tempfile.mkdtemp(prefix="esker-registry-")
        settings["java.io.tmpdir"] = self.folder
        self.command = [java(), "-Xmx512m", *(f"-D{key}={value}" for key, value in settings.items()), "-jar", program(ring)]
        self.log = open(os.path.join(self.folder, "log"), "ab")
        self.start()

    def wait(self) -> None:
        """Until it has read its topic."""
        connect.wait(self.ready, "the registry does not come up")

    def ready(self) -> bool:
        try:
            return urllib.request.urlopen(self.health, timeout=clients.PATIENCE).status == 200
        except OSError:
            return False

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(self.address + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=clients.PATIENCE) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def register(self, schema: Any) -> tuple[int, Any]:
        return self.ask("POST", "/subjects/user/versions", {"schema": json.dumps(schema)})


def record(**fields: str) -> Any:
    """A schema of Avro; a field that is not in older records has a default."""
    kept = [{"name": name, "type": kind} | ({} if name == "id" else {"default": ""}) for name, kind in fields.items()]
    return {"type": "record", "name": "User", "fields": kept}


def keep(ring: Any) -> None:
    registry, known = Registry(ring), {}
    try:
        registry.wait()
        assert registry.ask("PUT", "/config", {"compatibility": "BACKWARD"})[0] == 200
        for schema in record(id="long"), record(id="long", name="string"):
            known[added(registry, schema)] = schema
        check(registry, known)
        registry.kill()
        if not ring.cluster:
            ring.restart()
        registry.start()
        registry.wait()
        check(registry, known)
        schema = record(id="long", name="string", town="string")
        known[added(registry, schema)] = schema
        registry.kill()
        registry.start()
        registry.wait()
        check(registry, known)
    finally:
        registry.kill()
    assert len(known) == 3, f"an id was given twice: {known}"
    shutil.rmtree(registry.folder)


def added(registry: Registry, schema: Any) -> int:
    status, answer = registry.register(schema)
    assert status == 200, answer
    return answer["id"]


def check(registry: Registry, known: dict[int, Any]) -> None:
    """All versions are there by their ids, and what can't read them is refused."""
    for version, (number, schema) in enumerate(known.items(), 1):
        for path in f"/schemas/ids/{number}", f"/subjects/user/versions/{version}":
            status, found = registry.ask("GET", path)
            assert status == 200 and json.loads(found["schema"]) == schema and found.get("id", number) == number, (path, found)
    status, answer = registry.register(record(id="string"))
    assert status == 409, answer
