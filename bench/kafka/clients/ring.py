"""Real Kafka clients against Esker. Each client writes with every codec that it has; the one before it in the ring, and the
native client, read it back: the same records in the same order at the same offsets. Then groups, what each admin client can
do, times and idempotence.

    bench/kafka/run ESKER                          against `esker standalone`
    bench/kafka/run ESKER --cluster                against 3 bookies and 2 gateways, without a bucket
    bench/kafka/run ESKER --shared                 the same in zones, behind HAProxy
    bench/kafka/run ESKER --every-pair             all clients read what all wrote: three times as long
    bench/kafka/run ESKER --aged                   records are read from the bucket, where only manifests list them
    bench/kafka/run ESKER --only groups,console    these parts alone

A client that is missing is reported as SKIP. The exit status is 0 only if nothing failed and at least one Kafka client ran."""

import argparse
import collections
import multiprocessing
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import admin
import aged
import anew
import clients
import compacted
import connect
import console
import debezium
import encrypted
import flink
import logins
import near
import registry
import replay
import rust_client
import share
import streams
import transactions
import undelete
import versions
from harness.balancer import share_address
from harness.launcher import STANDALONE, Cluster, node_names

RECORDS = 300
SETTINGS = {
    # With the defaults, offload and compaction can start later than the checks wait.
    "gateway.objects.share-wait": "1s", "gateway.objects.retention-interval": "2s", "gateway.retention.interval": "2s",
    # Threads of idle priority would starve beside the other lanes.
    "gateway.read.replays-yield": False,
}


class Ring:
    """A running broker and the options of the run, as the parts use them."""

    def __init__(self, arguments, broker):
        self.esker, self.node_folder, self.cluster = arguments.esker, arguments.node, arguments.cluster
        self.every_pair, self.aged, self.shared = arguments.every_pair, arguments.aged, arguments.shared
        self.broker, self.gateways = broker, broker.gateways
        self.server, self.ca, self.bootstrap = broker.servers, str(broker.ca), self.gateways[0].address("kafka")

    def restart(self):
        """The same standalone again, with nothing in memory."""
        self.broker.restart(self.broker.nodes)

    def kafka_addresses(self):
        return self.broker.bootstrap_servers

    def gateway_at(self, port):
        """A broker's id says nothing of the process: ids are in the order in which gateways came."""
        return next(gateway for gateway in self.gateways if gateway.addresses["kafka"][1] == port)

    def gateway_of(self, broker_id):
        names = {row["id"]: row["name"] for row in self.broker.require("gateway", "list", "--json").documents()}
        return self.broker.select(names[broker_id])[0]

    def kill_gateway(self, gateway):
        gateway.check_health()
        self.broker.stop([gateway])

    def restart_gateway(self, gateway):
        self.broker.restart([gateway])

    def run(self, *command, input=None):
        run = subprocess.run([self.esker, *command], input=input, capture_output=True, env=self.broker.connection,
                             timeout=clients.PATIENCE)
        assert run.returncode == 0, run.stderr[-2000:]
        return run.stdout


def records(seed, plain):
    """Keys and values of all lengths, null and empty ones, headers with repeated names; text, so that all can show it."""
    rng = random.Random(seed)
    word = lambda length: "".join(rng.choice("abcdefghij 0123456789é漢") for _ in range(length)).encode()
    out = []
    for number in range(RECORDS):
        key = rng.choice([None, b"k%d" % (number % 7), word(40)])
        value = b"%d " % number + word(rng.choice([0, 1, 100, 2000]))
        headers = [] if plain else [("h", b"%d" % number), ("trace", word(8))][: rng.randrange(3)]
        if plain:
            key = key or b"none"
        elif number % 10 == 9:
            # Some clients write no record that has neither.
            key, value = key or b"tombstone", None if number % 20 == 9 else b""
        out.append((1_700_000_000_000 + number, key, value, headers))
    return out


class Report:
    def __init__(self):
        self.counts = collections.Counter()

    def note(self, result, text):
        self.counts[result] += 1
        # One write, because several processes print.
        print(f"{result:5} {text}\n", end="", flush=True)

    def check(self, what, work):
        began = time.monotonic()
        try:
            work()
            self.note("ok", f"{what} ({time.monotonic() - began:.1f} s)")
        except clients.Skip as reason:
            self.note("SKIP", f"{what}: {reason}")
        except Exception as error:  # a client may raise anything
            self.note("FAIL", f"{what}: {type(error).__name__}: {str(error)[:600]}")


def compare(written, found, plain):
    assert len(found) == len(written), f"{len(found)} records of {len(written)}"
    assert [offset for offset, _ in found] == list(range(len(written))), "offsets have gaps"
    for number, (expected, (_, got)) in enumerate(zip(written, found)):
        same = expected[1:3] == got[1:3] if plain else expected == got
        assert same, f"record {number}: wrote {expected!r:.300}, read {got!r:.300}"


def check_group(ring, client, protocol):
    """Every record once or, after a rebalance, twice; and all of them committed."""
    topic, count = f"group-{client.name}-{protocol.split('.')[-1]}", 1200
    ring.run("topic", "create", topic, "--partitions", "6")
    for partition in range(6):
        ring.run("produce", topic, "--partition", str(partition), input=b"record\n" * (count // 6))
    count += 6 * aged.age(ring, topic)
    seen, again, committed, members = aged.from_bucket(ring, lambda: client.group(topic, protocol, count))
    assert (seen, committed) == (count, count), f"{seen} of {count} records were read, {committed} are committed"
    assert again == 0, f"{again} records were read by two members that both went as they should"
    assert members > 1, "one member read it all"


def ring_checks(ring, present):
    for place, writer in enumerate(present):
        # In a ring the one before reads, and the native client, through the other door.
        readers = present if ring.every_pair else [
            reader for reader in present if reader is present[place - 1] or reader.name == "native"]
        plain = writer.name in clients.PLAIN_WRITERS
        topics = {codec: (f"ring-{writer.name}-{codec}", records(number, plain)) for number, codec in enumerate(writer.codecs)}
        for codec, (topic, written) in topics.items():
            ring.run("topic", "create", topic, "--partitions", "2")
            yield f"{writer.name} writes {codec}", lambda: writer.write(topic, 1, codec, written)
        if ring.aged:
            yield f"only manifests list what {writer.name} wrote", lambda: aged.age(ring, *(topic for topic, _ in topics.values()))
        for codec, (topic, written) in topics.items():
            for reader in readers:
                expected = written if reader.name not in clients.BLURRING_READERS else [
                    (t, key or None, value or None, headers) for t, key, value, headers in written]
                yield (f"{reader.name} reads what {writer.name} wrote with {codec}",
                       lambda: compare(expected, aged.records(ring, reader, topic, 1, len(written)), plain or reader.name == "native"))


def group_checks(ring, present):
    for client in present:
        for protocol in getattr(client, "groups", []):
            yield (f"a group of {client.name} with {protocol.split('.')[-1]} grows and shrinks",
                   lambda: check_group(ring, client, protocol))


def change_checks(ring, _):
    # It can't be imported without librdkafka.
    import group_load
    yield from group_load.change_checks(ring)


def load_checks(ring, _):
    """Last, as gateways are killed."""
    import group_load
    import load
    yield from group_load.checks(ring)
    yield "librdkafka writes while owners are killed: each record once, in order", lambda: load.write_through_kills(ring)


# Each gives pairs of a name and what to do, which is done before the next pair is asked for.
PARTS = {
    "ring": ring_checks,
    "groups": group_checks,
    "anew": anew.checks,
    "undelete": undelete.checks,
    "change": change_checks,
    "admin": lambda ring, _: admin.checks(ring),
    "console": lambda ring, _: console.checks(ring),
    "versions": versions.checks,
    "tls": encrypted.checks,
    "logins": logins.checks,
    "transactions": transactions.checks,
    "compacted": compacted.checks,
    "share": share.checks,
    "replay": replay.checks,
    "near": near.checks,
    "rust": rust_client.checks,
    "load": load_checks,
}
# By name alone: programs that take long.
PROGRAMS = {
    "share-java": share.java_checks,
    "streams": streams.checks,
    "connect": connect.checks,
    "flink": flink.checks,
    "debezium": debezium.checks,
    "registry": registry.checks,
}
# These need a bucket, or start a standalone broker of their own.
STANDALONE_ONLY = {"undelete", "tls", "logins", "compacted", "replay"}
# These need two gateways.
CLUSTER_ONLY = {"near", "load"}
REQUIRED_CLIENTS = {part: {"librdkafka"} for part in ("change", "tls", "share", "load")} | {"share-java": {"librdkafka", "java"}}
# Each lane is a process with its own broker, on which its parts run in order. Other parts have a lane each.
LANES = [["anew", "undelete", "admin", "console", "versions"], ["tls", "logins"], ["compacted", "share", "share-java"], ["change"],
         ["transactions", "replay"], ["near", "rust", "load"]]


def run_lane(arguments, kinds, names):
    report, folder = Report(), Path(tempfile.mkdtemp(prefix="esker-ring-"))
    nodes, settings = node_names() if arguments.cluster else STANDALONE, SETTINGS | (aged.SETTINGS if arguments.aged else {})
    with Cluster(arguments.esker, folder, nodes, settings, mtls=True) as broker:
        if arguments.cluster:
            broker.bucket_url = ""
        if arguments.shared:
            broker.spread_over_zones()
            share_address(broker)
        if "load" not in names:
            # The other lanes can stall a node for longer than the default.
            broker.settings["metadata.session-ttl"] = "10s"
        broker.bootstrap()
        ring = Ring(arguments, broker)
        present = [kind(ring) for kind in kinds]
        for name in names:
            if missing := REQUIRED_CLIENTS.get(name, set()) - {kind.name for kind in kinds}:
                report.note("SKIP", f"the part {name}: it needs {' and '.join(sorted(missing))}")
                continue
            for what, work in (PARTS | PROGRAMS)[name](ring, present):
                report.check(what, work)
        broker.check_health()
    if report.counts["FAIL"]:
        print(f"The broker's logs and data of {','.join(names)} are in {folder}", flush=True)
    else:
        shutil.rmtree(folder)
    return report.counts


def installed_clients(arguments, report):
    for kind in (kind for kind in clients.ALL if kind.name not in arguments.without.split(",")):
        try:
            kind(argparse.Namespace(node_folder=arguments.node))
            yield kind
        except clients.Skip as reason:
            report.note("SKIP", f"all checks of {kind.name}: {reason}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--esker", required=True)
    parser.add_argument("--cluster", action="store_true")
    parser.add_argument("--shared", action="store_true")
    parser.add_argument("--jobs", type=int, default=3, help="run this many brokers at once (default: %(default)s)")
    parser.add_argument("--node", default="node-clients", help="folder in which kafkajs is installed")
    parser.add_argument("--without", metavar="NAME,...", default="", help="clients that are left out")
    parser.add_argument("--only", metavar="PART,...", help=f"of {','.join(PARTS | PROGRAMS)}")
    parser.add_argument("--aged", action="store_true", help=f"read from manifests in the bucket; runs {','.join(aged.PARTS)}")
    parser.add_argument("--every-pair", action="store_true", help="all read what all wrote, not each what the next one wrote")
    arguments = parser.parse_args()
    arguments.cluster |= arguments.shared
    # These tell gateways apart by their addresses.
    unsuited = STANDALONE_ONLY | CLUSTER_ONLY if arguments.shared else STANDALONE_ONLY if arguments.cluster else CLUSTER_ONLY
    names = arguments.only.split(",") if arguments.only else aged.PARTS if arguments.aged else [n for n in PARTS if n not in unsuited]
    if wrong := [name for name in names if name in unsuited or name not in PARTS | PROGRAMS]:
        parser.error(f"no such part {'with' if arguments.cluster else 'without'} --cluster: {','.join(wrong)}")
    if arguments.aged and (arguments.cluster or not set(names) <= {*aged.PARTS, "share-java"}):
        parser.error(f"--aged works only without --cluster, and with the parts {','.join(aged.PARTS)}")
    report = Report()
    kinds = list(installed_clients(arguments, report))
    lanes = [[name for name in lane if name in names] for lane in LANES]
    lanes += [[name] for name in names if not any(name in lane for lane in LANES)]
    # The lanes inherit the handler, so that they stop their brokers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Each of the programs needs both cores of a small machine.
    jobs = 1 if set(names) & set(PROGRAMS) else arguments.jobs
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("fork")) as pool:
        beside = [lane for lane in lanes if lane and "load" not in lane]
        counts = sum(pool.map(partial(run_lane, arguments, kinds), beside), report.counts)
    # Alone, because its groups rebalance under load and must not lose their sessions.
    counts = sum((run_lane(arguments, kinds, lane) for lane in lanes if "load" in lane), counts)
    print(f"{counts['ok']} passed, {counts['FAIL']} failed, {counts['SKIP']} skipped")
    sys.exit(1 if counts["FAIL"] or len(kinds) < 2 else 0)


if __name__ == "__main__":
    main()
