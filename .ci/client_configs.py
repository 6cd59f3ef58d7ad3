#!/usr/bin/env python3
"""Produces a record with each client configuration of deploy/docs/clients.md; with --mirror, runs the MirrorMaker 2
configuration of migrate-from-kafka.md. pages.py has written these files to the current directory.

Only the addresses are replaced. Without $LONG, only the librdkafka configurations that kcat supports are run.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.path += [str(ROOT / "bench"), str(ROOT / "bench/kafka/clients")]
from harness.addresses import free_address, joined, loopback_host  # noqa: E402
from harness.launcher import Cluster, running  # noqa: E402
from tokens import AUDIENCE, ISSUER, Provider  # noqa: E402

GATEWAY, SOURCE, TOKEN_URL = "gateway-1.example.com:9092", "kafka-1.example.com:9092", "https://id.example.com/token"
REPLICATED = ["--bookies=3"]
CLIENTS = Path(os.environ.get("ESKER_KAFKA_CLIENTS", ROOT / "target/kafka-clients"))
PRODUCE = """
import sys, confluent_kafka
producer, errors = confluent_kafka.Producer(dict(line.strip().split("=", 1) for line in open(sys.argv[1]))), []
producer.produce("orders", b"hello", on_delivery=lambda error, _: errors.append(error))
assert producer.flush(60) == 0 and errors == [None], errors
"""


def run(*command: str | Path, stdin: str = "", folder: Path = Path()) -> str:
    return subprocess.run(command, input=stdin, cwd=folder, stdout=subprocess.PIPE, text=True, check=True).stdout


def token_endpoint(provider: Provider) -> str:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            body = json.dumps({"access_token": provider.token("billing")}).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/token"


def produce(file: Path, address: str, token_url: str) -> bool:
    """Returns false if this client is not run."""
    client, security = file.stem.split("-")
    if (client, security == "oauth") == ("librdkafka", False):
        run("kcat", "-F", file, "-P", "-t", "orders", "-X", "message.timeout.ms=60000", stdin="hello\n")
    elif not os.environ.get("LONG"):
        return False
    elif client == "java":
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token_url}"
        server = f"--bootstrap-server={address}"
        tool = "org.apache.kafka.tools.ConsoleProducer"
        run("kafka-run-class.sh", allowed, tool, server, f"--command-config={file}", "--topic=orders", "--sync", stdin="hello\n")
    elif client == "librdkafka" and (CLIENTS / "venv").exists():
        run(CLIENTS / "venv/bin/python3", "-c", PRODUCE, file)
    elif client == "franz" and shutil.which("go"):
        run("go", "build", "-o", Path("franz").resolve(), file.resolve(), folder=ROOT / "bench/kafka/clients/go")
        run("./franz")
    else:
        print(f"SKIP  {file} of clients.md: bench/kafka/run has not installed its client")
        return False
    return True


def clients() -> None:
    host, here = loopback_host(), Path.cwd()
    run("esker", "tls", "init")
    for role in ("gateway", "client"):
        run("esker", "tls", "issue", f"--role={role}", f"--name={role}", f"--san={host}")
    shutil.copy("tls/ca.pem", ".")
    Path("client.pem").write_text(Path("tls/client.key").read_text() + Path("tls/client.pem").read_text())
    provider = Provider(str(here))
    settings: dict[str, object] = {"tokens.keys": provider.keys, "tokens.issuer": ISSUER, "tokens.audience": AUDIENCE}
    addresses = {}
    for name, extra in (("ssl", {}), ("mtls", {"client-ca": f"{here}/ca.pem"}), ("scram", {"login": ["scram-sha-512", "oauthbearer"]})):
        addresses[name] = joined(free_address())
        keys = {"listen": addresses[name], "cert": f"{here}/tls/gateway.pem", "key": f"{here}/tls/gateway.key", "rights": "all"}
        settings |= {f"listeners.{name}.{key}": value for key, value in {**keys, **extra}.items()}
    with running("esker", settings={f"gateway.{key}": value for key, value in settings.items()}, options=REPLICATED) as broker:
        produce_all(broker, addresses | {"plaintext": broker.bootstrap_servers, "oauth": addresses["scram"]}, provider)


def produce_all(broker: Cluster, addresses: dict[str, str], provider: Provider) -> None:
    broker.require("topic", "create", "orders")
    broker.require("user", "set", "ann", "--new-password-file=-", stdin="change-this-password\n")
    token_url, produced = token_endpoint(provider), 0
    for file in sorted([*Path().glob("*.properties"), *Path().glob("*.go")]):
        address = addresses[file.stem.split("-")[1]]
        file.write_text(file.read_text().replace(GATEWAY, address).replace(TOKEN_URL, token_url))
        produced += produce(file, address, token_url)
        assert broker.require("consume", "orders", "--from=earliest", "--to-end").out == "hello\n" * produced, file
    assert produced >= 3


def mirror(source: Cluster, target: Cluster) -> None:
    """A second Esker broker stands in for the Kafka cluster."""
    file = Path("mm2.properties")
    records = "".join(f"{number}\n" for number in range(100))
    source.require("topic", "create", "orders")
    source.require("produce", "orders", stdin=records)
    source.require("consume", "orders", "--group=billing", "--from=earliest", "--to-end")
    file.write_text(file.read_text().replace(GATEWAY, target.bootstrap_servers).replace(SOURCE, source.bootstrap_servers))
    libraries, pom = CLIENTS / "mirror", ROOT / "bench/kafka/clients/connect/pom.xml"
    run("mvn", "-B", "-q", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={libraries}")
    maker = subprocess.Popen(["java", "-Xmx512m", "-cp", f"{libraries}/*", "org.apache.kafka.connect.mirror.MirrorMaker", file])
    while not re.search(r"^billing ", target.require("group", "list").out, re.MULTILINE):
        assert maker.poll() is None, "MirrorMaker exited"
        time.sleep(1)
    while target.require("consume", "orders", "--from=earliest", "--to-end").out != records:
        time.sleep(1)


if __name__ == "__main__":
    if "--mirror" in sys.argv:
        with running("esker", options=REPLICATED) as old, running("esker", options=REPLICATED) as new:
            mirror(old, new)
    else:
        clients()
