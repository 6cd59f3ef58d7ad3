"""The Kafka door with a login and TLS: each client proves who it is in each way that it has, and does what its rules allow.
Kafka's own tools make the users and the rules."""

import json
import os
import resource
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

import clients
import tokens
from harness.addresses import free_address, joined, loopback_host
from harness.launcher import Node, running

SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
BY_TOKEN = "OAUTHBEARER"
MECHANISMS = [*SCRAM, "PLAIN", BY_TOKEN]
ROOT, ANN, WRONG = ("root", "a secret"), ("ann", "hers only"), "a secret"
# Whom Kafka's tools make, and whom an identity provider knows.
BOB, TIM = "bob", "tim"
TOPIC = "guarded"
SILENT = 10_000
REFUSED = "esker_gateway_logins_refused_total"


@dataclass
class Door:
    """A broker that wants a login, and how to reach it."""

    ring: Any
    bootstrap: str
    authority: str
    folder: str
    provider: tokens.Provider
    # Where certificates say who it is, and where a login holds for a second.
    certified: str
    brief: str
    # The native door with its authority, and the process behind all of them.
    quic: str
    quic_authority: str
    node: Node

    def resident(self) -> int:
        """Bytes of memory that the broker has."""
        with open(f"/proc/{self.node.pid}/statm") as out:
            return int(out.read().split()[1]) * resource.getpagesize()

    def tool(self, name: str, mechanism: str, *arguments: str) -> str:
        """One of Kafka's own, as root."""
        libraries = os.path.join(self.ring.node_folder, "console", "libs")
        if not shutil.which("java") or not os.path.isdir(libraries):
            raise clients.Skip("it takes Java and Maven")
        module = "scram.Scram" if mechanism in SCRAM else "plain.Plain"
        properties = os.path.join(self.folder, f"{mechanism}.properties")
        with open(properties, "w") as out:
            out.write(f"""security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={self.authority}
sasl.mechanism={mechanism}
sasl.jaas.config=org.apache.kafka.common.security.{module}LoginModule required username="{ROOT[0]}" password="{ROOT[1]}";
""")
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}/*", name, "--bootstrap-server",
                   self.bootstrap, "--command-config", properties, *arguments]
        run = subprocess.run(command, text=True, capture_output=True, timeout=2 * clients.PATIENCE)
        assert run.returncode == 0 and "Error" not in run.stdout, f"{run.stdout[-1000:]} {run.stderr[-1000:]}"
        return run.stdout


@contextmanager
def door(ring: Any) -> Iterator[Door]:
    with tempfile.TemporaryDirectory(prefix="esker-login-") as folder:
        issue = ["issue", "--san", loopback_host(), "--role"]
        for command in [["init"], [*issue, "gateway", "--name", "door"], [*issue, "client", "--name", ANN[0]]]:
            subprocess.run([ring.esker, "tls", *command, "--dir", folder], check=True, capture_output=True)

        def file(name: str) -> str:
            return os.path.join(folder, name)

        provider = tokens.Provider(folder)
        login = '["scram-sha-256", "scram-sha-512", "plain", "oauthbearer"]'
        certified, brief = joined(free_address()), joined(free_address())
        settings = {
            **{f"{name}.{key}": file(source) for name in ("kafka", "listeners.certified", "listeners.brief")
               for key, source in (("cert", "door.pem"), ("key", "door.key"))},
            "kafka.login": login, "quic.login": ["scram-sha-512", "oauthbearer"],
            "listeners.certified.listen": certified, "listeners.certified.client-ca": file("ca.pem"),
            "listeners.certified.principal": ["RULE:CN=(.*?)(,.*)?/$1/"],
            "listeners.brief.listen": brief, "listeners.brief.login": login, "listeners.brief.login-lifetime": "1s",
            "tokens.keys": provider.keys, "tokens.issuer": tokens.ISSUER, "tokens.audience": tokens.AUDIENCE,
        }
        with running(ring.esker, settings={f"gateway.{key}": value for key, value in settings.items()}) as broker:
            for (user, password), admin in ((ROOT, "true"), (ANN, "false")):
                broker.require("user", "set", user, "--new-password-file", "-", "--admin", admin, stdin=password)
            broker.require("topic", "create", TOPIC)
            for name in (ANN[0], TIM):
                broker.require("acl", "allow", f"User:{name}", "read,write", f"topic:{TOPIC}")
                broker.require("acl", "allow", f"User:{name}", "read", "group:*")
            yield Door(ring, broker.bootstrap_servers, file("ca.pem"), folder, provider, certified, brief, broker.servers, str(broker.ca),
                       broker.nodes[0])


def tools(at: Door) -> None:
    """Makes a user, its quota and its rules, and shows them."""
    add = ",".join(f"{mechanism}=[password=his own]" for mechanism in SCRAM)
    at.tool(CONFIGS, "SCRAM-SHA-512", "--alter", "--add-config", add, "--entity-type", "users",
            "--entity-name", BOB)
    user = ["--entity-type", "users", "--entity-name", BOB]
    at.tool(CONFIGS, "PLAIN", "--alter", "--add-config", "producer_byte_rate=1000000000", *user)
    described = at.tool(CONFIGS, "PLAIN", "--describe", *user)
    assert "producer_byte_rate=1.0E9" in described and "SCRAM-SHA-256=iterations=4096" in described, described
    allow = ["--add", "--allow-principal", f"User:{BOB}"]
    for more in (["--producer", "--topic", TOPIC], ["--consumer", "--topic", TOPIC, "--group", "*"]):
        at.tool("org.apache.kafka.tools.AclCommand", "PLAIN", *allow, *more)
    listed = at.tool("org.apache.kafka.tools.AclCommand", "SCRAM-SHA-256", "--list", "--topic", TOPIC)
    assert "principal=User:bob" in listed and "operation=WRITE" in listed, listed


def librdkafka(at: Door, mechanism: str, password: str) -> str:
    import confluent_kafka
    common: dict[str, Any] = {"bootstrap.servers": at.bootstrap, "security.protocol": "sasl_ssl", "ssl.ca.location": at.authority,
                              "sasl.mechanism": mechanism, "sasl.username": ANN[0], "sasl.password": password}
    if mechanism == BY_TOKEN:
        common["oauth_cb"] = lambda _: (password, time.time() + 300)
    # What it says goes to the report, not to the screen.
    common["log_level"] = "0"
    said: list[str] = []
    producer = confluent_kafka.Producer({**common, "message.timeout.ms": 5_000, "error_cb": lambda e: said.append(str(e))})
    producer.produce(TOPIC, mechanism.encode(), on_delivery=lambda error, _: said.append(str(error)) if error else None)
    producer.flush(clients.PATIENCE)
    if said:
        return " ".join(said)
    consumer = confluent_kafka.Consumer({**common, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, 0)])
    message = consumer.poll(clients.PATIENCE)
    consumer.close()
    return "" if message and not message.error() else f"{message and message.error()}"


def kafka_python(at: Door, mechanism: str, password: str) -> str:
    import kafka
    common = {"bootstrap_servers": at.bootstrap, "security_protocol": "SASL_SSL", "ssl_cafile": at.authority,
              "sasl_mechanism": mechanism, "sasl_plain_username": ANN[0], "sasl_plain_password": password}
    if mechanism == BY_TOKEN:
        from kafka.net.sasl.oauth import AbstractTokenProvider

        class Tokens(AbstractTokenProvider):
            def token(self) -> str:
                return password
        common["sasl_oauth_token_provider"] = Tokens()
    before = at.node.metric(REFUSED)
    try:
        producer = kafka.KafkaProducer(**common, max_block_ms=5_000, bootstrap_timeout_ms=10_000)
        producer.send(TOPIC, mechanism.encode()).get(clients.PATIENCE)
        producer.close()
    except kafka.errors.KafkaError as error:
        # It retries until its bootstrap times out, and does not report the cause.
        return f"authentication failed: {error!r}" if at.node.metric(REFUSED) > before else repr(error)
    return ""


def kafkajs(at: Door, mechanism: str, password: str) -> str:
    folder = at.ring.node_folder
    asked = {"brokers": [at.bootstrap], "topic": TOPIC, "authority": at.authority, "mechanism": mechanism.lower(),
             "username": ANN[0], "password": password}
    script = os.path.join(clients.HERE, "js", "login.js")
    run = subprocess.run(["node", script], input=json.dumps(asked), text=True, capture_output=True,
                         env={**os.environ, "NODE_PATH": os.path.join(folder, "node_modules")}, timeout=2 * clients.PATIENCE)
    return "" if run.returncode == 0 else run.stderr[:600]


def go(client: str) -> Callable[[Door, str, str], str]:
    def work(at: Door, mechanism: str, password: str) -> str:
        program = os.path.join(at.ring.node_folder, "go-ring")
        command = [program, client, f"login:{mechanism}", at.bootstrap, TOPIC, at.authority, f"{ANN[0]}:{password}"]
        run = subprocess.run(command, text=True, capture_output=True, timeout=2 * clients.PATIENCE)
        return "" if run.returncode == 0 else run.stderr[-600:]

    return work


def native(at: Door, mechanism: str, password: str) -> str:
    """Esker's own, at its own door."""
    words = ["--user", ANN[0], "--password-file", "-"]
    if mechanism == BY_TOKEN:
        with open(os.path.join(at.folder, "token"), "w") as out:
            out.write(password)
        words = ["--token-file", out.name]
    command = [at.ring.esker, "produce", TOPIC, "--file", os.path.join(at.folder, "cluster"), "--server", at.quic,
               "--ca", at.quic_authority]
    run = subprocess.run([*command, *words], input=password, text=True, capture_output=True, timeout=2 * clients.PATIENCE)
    return "" if run.returncode == 0 else run.stderr[-600:]


CLIENTS: dict[str, Callable[[Door, str, str], str]] = {
    "librdkafka": librdkafka, "kafka-python": kafka_python, "kafkajs": kafkajs, "franz": go("franz"), "kafka-go": go("kafka-go"),
    "esker": native,
}
# What they have no word for; Esker's own never tells a password, and its door takes one kind of proof here.
WITHOUT = {("kafka-go", BY_TOKEN), ("esker", "PLAIN"), ("esker", SCRAM[0])}
# These clients do not handle the error challenge of OAUTHBEARER (RFC 7628), and report a rejected token in other words.
BAD_TOKEN = {"kafkajs": "Closed connection", "franz": "unexpected data in oauth response"}


def log_in(client: str, at: Door, mechanism: str) -> None:
    by_token = mechanism == BY_TOKEN
    if by_token and not at.provider.there:
        raise clients.Skip("openssl signs the tokens")
    refused = CLIENTS[client](at, mechanism, at.provider.token(TIM) if by_token else ANN[1])
    assert not refused, refused
    refused = CLIENTS[client](at, mechanism, at.provider.token(TIM, -300) if by_token else WRONG)
    words = [BAD_TOKEN[client]] if by_token and client in BAD_TOKEN else ["uthentication", "invalid_token", "SASL"]
    assert any(word in refused for word in words), f"another proof: {refused or 'it is in'}"


def certified(at: Door) -> None:
    """librdkafka is who its certificate says."""
    import confluent_kafka
    files = {"ssl.certificate.location": f"{at.folder}/{ANN[0]}.pem", "ssl.key.location": f"{at.folder}/{ANN[0]}.key"}
    said: list[str] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": at.certified, "security.protocol": "ssl", "ssl.ca.location": at.authority,
                                         "message.timeout.ms": 10_000, **files})
    producer.produce(TOPIC, b"certified", on_delivery=lambda error, _: said.append(str(error)))
    producer.flush(clients.PATIENCE)
    assert said == ["None"], said


def again(at: Door) -> None:
    """librdkafka logs in again each second, on the connection that it has."""
    import confluent_kafka
    said: list[str] = []
    producer = confluent_kafka.Producer({
        "bootstrap.servers": at.brief, "security.protocol": "sasl_ssl", "ssl.ca.location": at.authority,
        "sasl.mechanism": SCRAM[0], "sasl.username": ANN[0], "sasl.password": ANN[1], "message.timeout.ms": 10_000,
        "error_cb": lambda error: said.append(str(error))})
    end = time.monotonic() + 4
    while time.monotonic() < end:
        producer.produce(TOPIC, b"again", on_delivery=lambda error, _: said.append(str(error)) if error else None)
        producer.flush(clients.PATIENCE)
        time.sleep(0.05)
    assert not said, said[:3]


def silent(at: Door) -> None:
    """10,000 connections of which nobody says who it is: others still log in, and they take little memory."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 2 * SILENT:
        raise clients.Skip(f"the system allows {hard} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    host, port = at.bootstrap.split(":")
    before, quiet = at.resident(), []
    try:
        for number in range(SILENT):
            # From a hundred addresses.
            quiet.append(socket.create_connection((host, int(port)), source_address=(f"127.0.1.{number % 100 + 1}", 0)))
        refused = librdkafka(at, SCRAM[0], ANN[1])
        assert not refused, refused
        grown = at.resident() - before
        assert grown < 1 << 30, f"{grown >> 20} MiB more"
        print(f"{SILENT} silent connections: {grown >> 20} MiB more, and others log in")
    finally:
        for one in quiet:
            one.close()
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    here = {client.name for client in present}
    with door(ring) as at:
        yield "kafka-configs and kafka-acls make a user, a quota and rules", lambda: tools(at)
        if "librdkafka" in here:
            yield "librdkafka shows a certificate", lambda: certified(at)
            yield "librdkafka logs in again while connected", lambda: again(at)
            yield "strangers who say nothing keep nobody out", lambda: silent(at)
        for client in (client for client in CLIENTS if client in here or client == "esker"):
            for mechanism in (mechanism for mechanism in MECHANISMS if (client, mechanism) not in WITHOUT):
                yield f"{client} logs in by {mechanism}", partial(log_in, client, at, mechanism)
