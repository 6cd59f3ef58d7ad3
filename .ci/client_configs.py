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
sys.path.insert(0, str(ROOT / "bench/kafka"))
from tokens import AUDIENCE, ISSUER, Provider  # noqa: E402

GATEWAY, TOKEN_URL = "gateway-1.example.com:9092", "https://id.example.com/token"
PORTS = {"plaintext": 9092, "ssl": 9093, "mtls": 9094, "scram": 9095, "oauth": 9095}
CLIENTS = Path(os.environ.get("ESKER_KAFKA_CLIENTS", ROOT / "target/kafka-clients"))
PRODUCE = """
import sys, confluent_kafka
producer, errors = confluent_kafka.Producer(dict(line.strip().split("=", 1) for line in open(sys.argv[1]))), []
producer.produce("orders", b"hello", on_delivery=lambda error, _: errors.append(error))
assert producer.flush(60) == 0 and errors == [None], errors
"""


def run(*command: str | Path, stdin: str = "", folder: Path = Path()) -> str:
    return subprocess.run(command, input=stdin, cwd=folder, stdout=subprocess.PIPE, text=True, check=True).stdout


def standalone(host: str, *settings: str) -> None:
    """Starts a broker in the directory `host`. pages.py ends it."""
    Path(host).mkdir()
    options = [f"--quic={host}:4433", f"--kafka={host}:9092", f"--http={host}:8080", "--bookies=3"]
    server = subprocess.Popen(["esker", "standalone", *options, *(f"--set={setting}" for setting in settings)], cwd=host)
    while subprocess.run(["esker", "topic", "list", f"--server={host}:4433"], cwd=host, capture_output=True).returncode != 0:
        assert server.poll() is None, "esker standalone exited"
        time.sleep(0.2)


def esker(host: str, *arguments: str, stdin: str = "") -> str:
    return run("esker", *arguments, f"--server={host}:4433", stdin=stdin, folder=Path(host))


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


def produce(file: Path, token_url: str) -> bool:
    """Returns false if this client is not run."""
    client, security = file.stem.split("-")
    if (client, security == "oauth") == ("librdkafka", False):
        run("kcat", "-F", file, "-P", "-t", "orders", "-X", "message.timeout.ms=60000", stdin="hello\n")
    elif not os.environ.get("LONG"):
        return False
    elif client == "java":
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token_url}"
        address = f"--bootstrap-server=127.0.0.1:{PORTS[security]}"
        tool = "org.apache.kafka.tools.ConsoleProducer"
        run("kafka-run-class.sh", allowed, tool, address, f"--command-config={file}", "--topic=orders", "--sync", stdin="hello\n")
    elif client == "librdkafka" and (CLIENTS / "venv").exists():
        run(CLIENTS / "venv/bin/python3", "-c", PRODUCE, file)
    elif client == "franz" and shutil.which("go"):
        run("go", "build", "-o", Path("franz").resolve(), file.resolve(), folder=ROOT / "bench/kafka/go")
        run("./franz")
    else:
        print(f"SKIP  {file} of clients.md: bench/kafka/run has not installed its client")
        return False
    return True


def clients() -> None:
    host, here = "127.0.0.1", Path.cwd()
    run("esker", "tls", "init")
    for role in ("gateway", "client"):
        run("esker", "tls", "issue", f"--role={role}", f"--name={role}", f"--san={host}")
    shutil.copy("tls/ca.pem", ".")
    Path("client.pem").write_text(Path("tls/client.key").read_text() + Path("tls/client.pem").read_text())
    provider = Provider(str(here))
    settings = [f"gateway.tokens.keys={provider.keys}", f"gateway.tokens.issuer={ISSUER}", f"gateway.tokens.audience={AUDIENCE}"]
    for name, extra in (("ssl", {}), ("mtls", {"client-ca": f"{here}/ca.pem"}), ("scram", {"login": ["scram-sha-512", "oauthbearer"]})):
        keys = {"listen": f"{host}:{PORTS[name]}", "cert": f"{here}/tls/gateway.pem", "key": f"{here}/tls/gateway.key", "rights": "all"}
        settings += [f"gateway.listeners.{name}.{key}={json.dumps(value)}" for key, value in {**keys, **extra}.items()]
    standalone(host, *settings)
    esker(host, "topic", "create", "orders")
    esker(host, "user", "set", "ann", "--new-password-file=-", stdin="change-this-password\n")
    token_url, produced = token_endpoint(provider), 0
    for file in sorted([*Path().glob("*.properties"), *Path().glob("*.go")]):
        address = f"{host}:{PORTS[file.stem.split('-')[1]]}"
        file.write_text(file.read_text().replace(GATEWAY, address).replace(TOKEN_URL, token_url))
        produced += produce(file, token_url)
        assert esker(host, "consume", "orders", "--from=earliest", "--to-end") == "hello\n" * produced, file
    assert produced >= 3


def mirror() -> None:
    """A second Esker broker stands in for the Kafka cluster."""
    source, target, file = "127.0.0.2", "127.0.0.1", Path("mm2.properties")
    standalone(source)
    standalone(target)
    records = "".join(f"{number}\n" for number in range(100))
    esker(source, "topic", "create", "orders")
    esker(source, "produce", "orders", stdin=records)
    esker(source, "consume", "orders", "--group=billing", "--from=earliest", "--to-end")
    file.write_text(file.read_text().replace(GATEWAY, f"{target}:9092").replace("kafka-1.example.com", source))
    libraries = CLIENTS / "mirror"
    run("mvn", "-B", "-q", "-f", ROOT / "bench/kafka/connect/pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={libraries}")
    maker = subprocess.Popen(["java", "-Xmx512m", "-cp", f"{libraries}/*", "org.apache.kafka.connect.mirror.MirrorMaker", file])
    while not re.search(r"^billing ", esker(target, "group", "list"), re.MULTILINE):
        assert maker.poll() is None, "MirrorMaker exited"
        time.sleep(1)
    while esker(target, "consume", "orders", "--from=earliest", "--to-end") != records:
        time.sleep(1)


if __name__ == "__main__":
    if "--mirror" in sys.argv:
        mirror()
    else:
        clients()
