#!/usr/bin/env python3
"""Makes what `it/stored.rs` opens with every later release: a killed broker's data folder, and what it said that it held.

    make.py ESKER NAME        writes NAME.tar.gz beside this file; NAME is the commit that ESKER was built from

One archive per version of a stored format, made with the first release that writes it. Needs the package confluent-kafka.
"""

import hashlib
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

TOPICS: dict[str, tuple[int, dict[str, str]]] = {
    "orders": (3, {"segment.bytes": "8192", "max.message.bytes": "2000000", "esker.read.gateways": "2"}),
    "events": (2, {"message.timestamp.type": "LogAppendTime", "retention.ms": "864000000000", "segment.bytes": "2048"}),
    # Many small batches, for which bookies sort their journal file.
    "keyed": (4, {"esker.offload": "false"}),
    # Never closed: read from the journals alone.
    "open": (1, {"esker.offload": "false", "message.timestamp.before.max.ms": "86400000", "remote.copy.lag.ms": "5"}),
    "table": (1, {"cleanup.policy": "compact", "esker.deletion.protection": "true"}),
    # Compacted but for its end, where no key comes twice.
    "balances": (1, {"cleanup.policy": "compact", "segment.bytes": "4096", "min.cleanable.dirty.ratio": "0.01"}),
    # Written in transactions, of which every third was taken back.
    "accounts": (2, {"segment.bytes": "2048", "esker.replication.path": "bucket"}),
    # The same as balances, on bookies alone.
    "shelf": (1, {"cleanup.policy": "compact", "segment.bytes": "4096", "min.cleanable.dirty.ratio": "0.01", "esker.offload": "false"}),
    # Compacted to the end, the newest closed segment included: in the bucket, and on bookies alone.
    "prompt": (1, {"cleanup.policy": "compact", "max.compaction.lag.ms": "2000"}),
    "prompt-shelf": (1, {"cleanup.policy": "compact", "max.compaction.lag.ms": "2000", "esker.offload": "false"}),
}
# Everything that goes to the bucket does so at once: objects of one segment and of several, folded pages, offsets of groups.
SETTINGS = [
    "gateway.groups.copy-interval=1s",
    "gateway.objects.share-below=8KiB",
    "gateway.objects.share-wait=1s",
    "gateway.objects.fold-segments=3",
    "gateway.objects.fold-age=1s",
    "metadata.objects.snapshot-interval=1s",
    "bookie.journal.file-bytes=64MiB",
]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def free_ports(count: int) -> list[int]:
    sockets = [socket.socket() for _ in range(count)]
    for each in sockets:
        each.bind(("127.0.0.1", 0))
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def incompressible(seed: str, length: int) -> bytes:
    return b"".join(hashlib.sha256(f"{seed} {i}".encode()).hexdigest().encode() for i in range(length // 64))


def set_cluster_default(kafka: str, key: str, value: str) -> None:
    """IncrementalAlterConfigs version 0 for the broker with an empty name, which librdkafka cannot send."""

    def text(string: str) -> bytes:
        return struct.pack(">h", len(string)) + string.encode()

    header = struct.pack(">hhi", 44, 0, 1) + text("make")
    request = header + struct.pack(">ib", 1, 4) + text("") + struct.pack(">i", 1) + text(key) + b"\0" + text(value) + b"\0"
    host, port = kafka.split(":")
    with socket.create_connection((host, int(port)), 20) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        (error,) = struct.unpack(">16xh", connection.makefile("rb").read(18))
    assert error == 0, f"{key}: error {error}"


def create(kafka: str) -> None:
    admin = AdminClient({"bootstrap.servers": kafka})
    topics = [NewTopic(name, count, -1, config=config) for name, (count, config) in TOPICS.items()]
    for done in admin.create_topics([*topics, NewTopic("deleted", 1, -1)]).values():
        done.result(20)
    producer = Producer({"bootstrap.servers": kafka, "linger.ms": 0})
    for i in range(12):
        for partition in range(4):
            producer.produce("keyed", f"{i}".encode(), partition=partition)
        producer.flush(30)


def fill(kafka: str) -> None:
    admin = AdminClient({"bootstrap.servers": kafka})
    for number, codec in enumerate(CODECS):
        producer = Producer({"bootstrap.servers": kafka, "compression.type": codec, "enable.idempotence": number % 2 == 0})
        for i in range(120):
            value = None if i % 50 == 7 else f"{codec} {i} ".encode() * (i % 9 + 1)
            headers: dict[str, str | bytes | None] | None = None
            if i % 5 == 0:
                headers = {"codec": codec, "empty": b"", "null": None}
            key = f"k{i % 37}".encode() if i % 3 else None
            when = 1_760_000_000_000 + number * 1_000_000 + i * 10
            producer.produce("orders", value, key, partition=i % 3, timestamp=when, headers=headers)
            producer.produce("events", f"{codec} {i}".encode(), partition=i % 2)
        for partition in range(3):
            producer.produce("orders", incompressible(f"{codec} {partition}", 4_800), partition=partition)
        producer.produce("open", codec.encode())
        producer.produce("table", codec.encode(), "key")
        producer.produce("deleted", b"gone")
        for topic in ("prompt", "prompt-shelf"):
            for name in (codec, "replaced", "replaced"):
                producer.produce(topic, codec.encode(), name)
        producer.flush(30)
        time.sleep(1)
    producer = Producer({"bootstrap.servers": kafka, "batch.num.messages": 5})
    for i in range(900):
        account = f"account {i % 20}" if i < 700 else f"once {i}"
        producer.produce("balances", f"{i} ".encode() * 20, account)
        producer.produce("shelf", f"{i} ".encode() * 20, account)
        if i % 100 == 99:
            producer.flush(30)
    # A century, so that the deleted topic is still in its grace period whenever the archive is opened.
    set_cluster_default(kafka, "esker.topic.undelete.ms", "3153600000000")
    for done in admin.delete_topics(["deleted"]).values():
        done.result(20)
    for protocol in ("classic", "consumer"):
        settings = {"group.id": protocol, "group.protocol": protocol, "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": kafka, "auto.offset.reset": "earliest", **settings})
        consumer.subscribe(["orders"])
        while not consumer.consume(100, 5):
            pass
        places = [TopicPartition("orders", p, 10 + p, metadata=f"note {p}") for p in range(3)]
        consumer.commit(offsets=places, asynchronous=False)
        consumer.close()


def transact(kafka: str) -> None:
    for number, size in (("teller-1", 1), ("teller-2", 5)):
        producer = Producer({"bootstrap.servers": kafka, "transactional.id": number})
        producer.init_transactions(30)
        consumer = Consumer({"bootstrap.servers": kafka, "group.id": "paid"})
        for i in range(18):
            producer.begin_transaction()
            for record in range(size):
                producer.produce("accounts", f"{number} {i} {record} ".encode() * 9, partition=record % 2)
            offsets = [TopicPartition("accounts", 0, i)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
            if i % 3 == 2:
                producer.abort_transaction(30)
            else:
                producer.commit_transaction(30)
        consumer.close()


def fill_queues(esker: str, environment: dict[str, str]) -> dict[str, int]:
    """Acks, a dead letter and a pending timer. Returns the backlog of each subscription."""

    def run(line: str, records: str = "") -> None:
        subprocess.run([esker, *line.split()], env=environment, input=records, text=True, check=True, stdout=subprocess.DEVNULL)

    for line in ("topic create jobs", "topic create jobs.later --config esker.forward.to=jobs",
                 "subscription create jobs/workers --from earliest", "subscription create jobs/keyed --from earliest --mode key"):
        run(line)
    run("produce jobs --key-delimiter :", "".join(f"key {i % 7}:job {i}\n" for i in range(50)))
    run("produce jobs.later --header esker.delay.ms=3153600000000", "in a century\n")
    for options in ("workers --max 20", "workers --max 1 --reject broken", "keyed --max 5"):
        run(f"consume jobs --subscription {options}")
    run("consume jobs.dlq --from earliest --max 1")
    return {"jobs/workers": 29, "jobs/keyed": 45, "jobs.later/__esker_timers": 1}


def delete_records(esker: str, environment: dict[str, str]) -> dict[str, str]:
    """Returns the records that an undelete restores, by topic."""
    for line in ("topic create trimmed --config esker.records.undelete.ms=3153600000000", "produce trimmed",
                 "topic delete-records trimmed --partition 0 --before 3", "topic delete-records trimmed --partition 0 --before 1 --purge"):
        subprocess.run([esker, *line.split()], env=environment, input="a\nb\nc\n", text=True, check=True)
    return {"trimmed": "b\nc\n"}


def fill_mirror(esker: str, environment: dict[str, str], folder: Path) -> None:
    """Mirrors committed and aborted transactions of another broker, as the topic `mirrored-accounts`."""
    quic, kafka, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    file = folder / "mirror.toml"
    file.write_text(f'source = "{kafka}"\ntopics = ["accounts"]\ngroups = []\nprefix = "mirrored-"\nkeep-history = true\n')
    started = [start(esker, ["--data", str(folder / "source"), "--quic", quic, "--kafka", kafka, "--http", http], http)]
    try:
        admin = AdminClient({"bootstrap.servers": kafka})
        admin.create_topics([NewTopic("accounts", 2, -1)])["accounts"].result(20)
        transact(kafka)
        started.append(subprocess.Popen([esker, "mirror", "run", file], env=environment))
        subprocess.run([esker, "mirror", "status", file, "--wait", "1m"], env=environment, check=True)
    finally:
        for process in reversed(started):
            process.terminate()
            process.wait()


def start(esker: str, args: list[str], http: str) -> subprocess.Popen[bytes]:
    broker = subprocess.Popen([esker, "standalone", *args])
    while True:
        time.sleep(0.2)
        assert broker.poll() is None
        try:
            urllib.request.urlopen(f"http://{http}/readyz", timeout=1)
            return broker
        except OSError:
            pass


def counter(http: str, name: str) -> float:
    with urllib.request.urlopen(f"http://{http}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


def main() -> None:
    esker, name = os.path.abspath(sys.argv[1]), sys.argv[2]
    out = Path(__file__).with_name(f"{name}.tar.gz")
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "data")
        quic, kafka, http = (f"127.0.0.1:{port}" for port in free_ports(3))
        args = ["--data", str(data), "--bookies", "3", "--quic", quic, "--kafka", kafka, "--http", http]
        args += [f"--set={setting}" for setting in SETTINGS]
        broker = start(esker, args, http)
        environment = {**os.environ, "ESKER_SERVER": quic, "ESKER_CA": str(data / "tls" / "ca.pem")}

        def ask(*words: str) -> list[dict[str, object]]:
            said = subprocess.run([esker, *words], env=environment, check=True, capture_output=True, text=True).stdout
            return [json.loads(line) for line in said.splitlines()]

        try:
            create(kafka)
            # A restart closes the journal files, which the bookies then sort.
            broker.terminate()
            broker.wait()
            broker = start(esker, args, http)
            fill(kafka)
            transact(kafka)
            backlogs = fill_queues(esker, environment)
            trimmed = delete_records(esker, environment)
            fill_mirror(esker, environment, Path(folder))
            password = Path(folder, "password")
            password.write_text("a secret")
            words = ["--new-password-file", str(password), "--admin", "true"]
            subprocess.run([esker, "user", "set", "ann", *words], env=environment, check=True)
            for word, resource in (("allow", "topic:or*"), ("deny", "group:classic")):
                subprocess.run([esker, "acl", word, "User:bob", "read", resource], env=environment, check=True)
            group = ["user", "set", "tim", "--new-password-file", str(password), "--tenant", "north", "--groups", "ops"]
            for what in (group, ["quota", "set", "--for-tenant", "north", "producer_byte_rate=10MB", "controller_mutation_rate=5"]):
                subprocess.run([esker, *what], env=environment, check=True)
            # A deleted user leaves a tombstone.
            for what in (["user", "set", "eve", "--new-password-file", str(password)], ["user", "delete", "eve"]):
                subprocess.run([esker, *what], env=environment, check=True)
            # Segments are folded, copies of the metadata and of the groups' offsets made, and compaction is done.
            passes = -1.0
            while passes != (passes := counter(http, "esker_gateway_compactions_total")):
                time.sleep(15)
            assert counter(http, "esker_bookie_files_sorted_total") > 0
            subprocess.run([esker, "cluster", "flush"], env=environment, check=True)
            held = {
                "deleted": {"deleted": len(CODECS)},
                "has_recovery_point": True,
                "trimmed": trimmed,
                "backlogs": backlogs,
                "read_only": {
                    topic: ask("consume", topic, "--from", "earliest", "--to-end", "--format", "json")
                    for topic in ("jobs.dlq", "mirrored-accounts")
                },
                "settings": {topic: config for topic, (_, config) in TOPICS.items()},
                "records": {
                    topic: ask("consume", topic, "--from", "earliest", "--to-end", "--format", "json") for topic in TOPICS
                },
                "users": ask("user", "list", "--json"),
                "rules": ask("acl", "list", "--json"),
                "quotas": ask("quota", "list", "--json"),
                "groups": [ask("group", "describe", group, "--json")[0] for group in ("classic", "consumer", "paid")],
            }
        finally:
            broker.kill()
            broker.wait()
        (data / "held.json").write_text(json.dumps(held))
        # Journal files are mostly zeros, and keys are never committed.
        options = ["--sparse", "--hole-detection=raw", "--owner=0", "--group=0", "--numeric-owner", "--exclude=data/tls"]
        subprocess.run(["tar", "-I", "gzip -9", "-cf", out, "-C", folder, *options, "data"], check=True)
    print(f"{out}: {out.stat().st_size} bytes")


main()
