#!/usr/bin/env python3
"""Consumer groups of real clients: they grow and shrink under load, a coordinator is killed, and in the end every record
was processed, each once after the final commit. The ring does this on its cluster; against any other:

    PYTHONPATH=bench bench/kafka/clients/group_load.py --bootstrap 127.0.0.1:9092,127.0.0.1:9093 [--rate 600] [--only librdkafka-range]

Each scenario prints one line; the exit status is 0 only if all are good.
"""

import argparse
import collections
import concurrent.futures
import sys
import threading
import time
import uuid

import confluent_kafka as ck
from confluent_kafka.admin import AdminClient

from harness.failure import Failure, wait_for
from load import PARTITIONS, QUIET, start_load


class Ledger:
    """What was committed, by whoever did it."""

    def __init__(self):
        self.lock = threading.Lock()
        self.seen = collections.Counter()
        self.errors = []

    def processed(self, values):
        with self.lock:
            self.seen.update(values)

    def failed(self, text):
        with self.lock:
            self.errors.append(text)


class LibrdkafkaMember(threading.Thread):
    """Reads, commits synchronously what it read, and only then counts it."""

    def __init__(self, ledger, bootstrap, topic, group, settings):
        super().__init__(daemon=True)
        self.mine = 0
        self.ledger, self.topic, self.stopping = ledger, topic, threading.Event()
        self.consumer = ck.Consumer({
            "bootstrap.servers": bootstrap, "group.id": group, "enable.auto.commit": False,
            "auto.offset.reset": "earliest", **QUIET, **settings,
        })

    def run(self):
        # By partition: read and not yet committed. What is taken away comes again to whoever has it next.
        pending = {}

        def forget(_consumer, partitions):
            for partition in partitions:
                pending.pop(partition.partition, None)

        self.consumer.subscribe([self.topic], on_revoke=forget, on_lost=forget)
        try:
            while not self.stopping.is_set():
                for message in filter(self.usable, self.consumer.consume(200, 0.3)):
                    values, _ = pending.get(message.partition(), ([], 0))
                    pending[message.partition()] = (values + [message.value()], message.offset() + 1)
                if pending:
                    self.commit(pending)
        finally:
            self.consumer.close()

    def commit(self, pending):
        try:
            ends = [ck.TopicPartition(self.topic, partition, end) for partition, (_, end) in pending.items()]
            committed = [at.partition for at in self.consumer.commit(offsets=ends, asynchronous=False) if not at.error]
        except ck.KafkaException as error:
            if not expected(error.args[0]):
                self.ledger.failed(f"commit: {error}")
            return
        for partition in committed:
            values, _ = pending.pop(partition, ([], 0))
            self.ledger.processed(values)
            self.mine += len(values)

    def usable(self, message):
        error = message.error()
        if error and error.fatal():
            self.ledger.failed(str(error))
        return error is None

    def stop(self):
        self.stopping.set()


def expected(error):
    """A commit during a rebalance, or while the coordinator moves, fails: the records come again."""
    names = {"REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID", "NOT_COORDINATOR", "_NO_OFFSET",
             "COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "STALE_MEMBER_EPOCH", "_TIMED_OUT", "_WAIT_COORD",
             "FENCED_MEMBER_EPOCH", "REQUEST_TIMED_OUT", "_TRANSPORT", "_ASSIGNMENT_LOST", "_STATE", "_DESTROY", "_WAIT_CACHE"}
    return error.name() in names


class PythonMember(threading.Thread):
    """The same with kafka-python."""

    def __init__(self, ledger, bootstrap, topic, group, assignor):
        super().__init__(daemon=True)
        from kafka import KafkaConsumer
        self.mine = 0
        self.ledger, self.topic, self.stopping = ledger, topic, threading.Event()
        self.consumer = KafkaConsumer(
            bootstrap_servers=bootstrap.split(","), group_id=group, enable_auto_commit=False,
            auto_offset_reset="earliest", partition_assignment_strategy=[assignor], session_timeout_ms=10_000,
            heartbeat_interval_ms=1000)

    def run(self):
        from kafka import errors
        from kafka.structs import OffsetAndMetadata
        self.consumer.subscribe([self.topic])
        try:
            while not self.stopping.is_set():
                polled = self.consumer.poll(300, max_records=200)
                if not polled:
                    continue
                ends = {p: OffsetAndMetadata(m[-1].offset + 1, "", -1) for p, m in polled.items()}
                try:
                    self.consumer.commit(ends)
                    done = [m.value for messages in polled.values() for m in messages]
                    self.ledger.processed(done)
                    self.mine += len(done)
                except errors.KafkaError as error:
                    if not (error.retriable or isinstance(error, errors.CommitFailedError)):
                        self.ledger.failed(f"commit: {error!r}")
        finally:
            self.consumer.close()

    def stop(self):
        self.stopping.set()


def coordinator(bootstrap, group):
    """Port of the broker that coordinates the group."""
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    return admin.describe_consumer_groups([group], request_timeout=10)[group].result().coordinator.port


class Fleet:
    """A group whose members come and go while its topic is written."""

    def __init__(self, bootstrap, rate, name):
        self.bootstrap, self.group = bootstrap, f"g-{name}-{uuid.uuid4().hex[:6]}"
        self.load, self.started = start_load(bootstrap, f"groups-{name}", rate), time.monotonic()
        self.ledger, self.members, self.everybody = Ledger(), [], []

    def work(self):
        """Everybody who is in the group gets records from now on."""
        before = [(one, one.mine) for one in self.members]
        wait_for("members get no records", lambda: sum(one.mine == mine for one, mine in before), lambda idle: not idle, 0.05)

    def grow(self, member):
        self.members.append(member(self.ledger, self.bootstrap, self.load.topic, self.group))
        self.everybody.append(self.members[-1])
        self.members[-1].start()
        self.work()

    def shrink(self):
        """The one that is there longest goes."""
        gone = self.members.pop(0)
        gone.stop()
        gone.join(30)
        assert not gone.is_alive(), "a member does not close"
        self.work()

    def finish(self):
        """What was done, in a line; it raises if a record was missed or processed twice."""
        self.load.finish()
        wanted = {b"%d" % number for number in range(self.load.count)}
        wait_for("records are not consumed", lambda: len(wanted - set(self.ledger.seen)), lambda left: not left)
        self.stop()
        again = sum(self.ledger.seen.values()) - len(self.ledger.seen)
        assert not again, f"{again} records were processed twice"
        assert not self.ledger.errors, "; ".join(self.ledger.errors[:5])
        check_committed(self.bootstrap, self.load.topic, self.group)
        shares = "+".join(str(one.mine) for one in self.everybody)
        return f"{self.load.count} records, members {shares}, {time.monotonic() - self.started:.1f} s"

    def stop(self):
        self.load.abandon()
        for left in self.members:
            left.stop()
        for left in self.members:
            left.join(30)


def scenario(bootstrap, rate, name, member, kill=None):
    """A group of one kind of members. `kill` ends the broker at a port."""
    fleet = Fleet(bootstrap, rate, name)
    try:
        for _ in range(3):
            fleet.grow(member)
        if kill:
            killed = coordinator(bootstrap, fleet.group)
            kill(killed)
            fleet.work()
            assert coordinator(bootstrap, fleet.group) != killed, "the group has the coordinator that was killed"
        fleet.shrink()
        fleet.grow(member)
        fleet.shrink()
        fleet.shrink()
        return fleet.finish()
    finally:
        fleet.stop()


def change_over(bootstrap, rate, name, old, new):
    """A group of two goes over to another protocol member by member, and back."""
    fleet = Fleet(bootstrap, rate, name)
    try:
        fleet.grow(old)
        fleet.grow(old)
        for member in (new, new, old, old):
            fleet.grow(member)
            fleet.shrink()
        return fleet.finish()
    finally:
        fleet.stop()


def check_committed(bootstrap, topic, group):
    consumer = ck.Consumer({"bootstrap.servers": bootstrap, "group.id": group, **QUIET})
    for end in consumer.committed([ck.TopicPartition(topic, partition) for partition in range(PARTITIONS)], 20):
        high = consumer.get_watermark_offsets(end, 20)[1]
        assert end.offset == high, f"partition {end.partition}: committed {end.offset}, written {high}"
    consumer.close()


def librdkafka(**settings):
    return lambda ledger, bootstrap, topic, group: LibrdkafkaMember(
        ledger, bootstrap, topic, group, {name.replace("_", "."): value for name, value in settings.items()})


CLASSIC = {"session_timeout_ms": 10_000, "heartbeat_interval_ms": 1000}
COOPERATIVE = librdkafka(partition_assignment_strategy="cooperative-sticky", **CLASSIC)


def scenarios():
    """How members are made, by name."""
    found = {
        "librdkafka-range": librdkafka(partition_assignment_strategy="range", **CLASSIC),
        "librdkafka-roundrobin": librdkafka(partition_assignment_strategy="roundrobin", **CLASSIC),
        "librdkafka-cooperative": COOPERATIVE,
        "librdkafka-consumer-uniform": librdkafka(group_protocol="consumer", group_remote_assignor="uniform"),
        "librdkafka-consumer-range": librdkafka(group_protocol="consumer", group_remote_assignor="range"),
    }
    try:
        from kafka.coordinator.assignors import roundrobin
        from kafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor
    except ImportError:
        return found  # without kafka-python
    return found | {
        "python-roundrobin": lambda *all: PythonMember(*all, roundrobin.RoundRobinPartitionAssignor),
        "python-sticky": lambda *all: PythonMember(*all, StickyPartitionAssignor),
    }


def changes_over():
    """Kinds of members of a group that changes its protocol, by name."""
    found, new = scenarios(), librdkafka(group_protocol="consumer")
    old = ["librdkafka-range", "librdkafka-cooperative", "python-roundrobin", "python-sticky"]
    return {f"from-{name}": (found[name], new) for name in old if name in found}


def change_checks(ring):
    """Pairs of a name and what to do."""
    kinds = changes_over()
    with concurrent.futures.ThreadPoolExecutor(len(kinds)) as pool:
        running = {name: pool.submit(change_over, ring.bootstrap, 200, name, *members) for name, members in kinds.items()}
        for name, work in running.items():
            yield f"a group under load goes over to the consumer protocol and back, {name}: each record once", work.result


def checks(ring):
    """Pairs of a name and what to do."""
    bootstrap = ring.kafka_addresses()
    # They mostly wait for members to come and go: all at once take as long as the longest.
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        running = {name: pool.submit(scenario, bootstrap, 300, name, member) for name, member in scenarios().items()}
        for name, work in running.items():
            yield f"a group under load, {name}: each record once", work.result
    killed = []

    def kill(port):
        killed.append(ring.gateway_at(port))
        ring.kill_gateway(killed[0])

    yield "a group under load goes on when its coordinator is killed: each record once", lambda: scenario(
        bootstrap, 600, "kill", COOPERATIVE, kill)
    for gateway in killed:
        ring.restart_gateway(gateway)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--rate", type=int, default=600, help="records per second")
    parser.add_argument("--only", default="", help="scenarios whose name holds this")
    args = parser.parse_args()
    good = True
    works = {name: (scenario, member) for name, member in scenarios().items()}
    works |= {name: (change_over, *members) for name, members in changes_over().items()}
    for name, (work, *members) in works.items():
        if args.only in name:
            try:
                print(f"{name:28} ok, {work(args.bootstrap, args.rate, name, *members)}", flush=True)
            except (AssertionError, Failure, ck.KafkaException) as error:
                good = False
                print(f"{name:28} FAILED: {error}", flush=True)
    sys.exit(0 if good else 1)


if __name__ == "__main__":
    main()
