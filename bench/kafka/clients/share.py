"""Share groups (KIP-932). The part `share` uses librdkafka and franz-go; `share-java` uses Java's client and Kafka's tools."""

import json
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from types import SimpleNamespace
from typing import Any

import aged
import clients
import compacted
import console
from harness.launcher import ENFORCE_ACLS, running
from share_clients import ACCEPT, REJECT, RELEASE, RENEW, Consumer, Delivery, Librdkafka, Open, Program, ShareError, drain

Checks = Iterator[tuple[str, Callable[[], None]]]
DEFAULTS = {"share.auto.offset.reset": "earliest", "share.heartbeat.interval.ms": "1000"}


class Queue(ExitStack):
    """A topic and a share group of the same name. Its consumers are closed on exit."""

    def __init__(self, ring: Any, name: str, open_consumer: Open, partitions: int = 1, group: dict[str, str] | None = None) -> None:
        import confluent_kafka.admin
        super().__init__()
        self.ring, self.name, self.open_consumer, self.kafka = ring, name, open_consumer, confluent_kafka
        self.admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": ring.bootstrap, "log_level": 0})
        self.create(name, partitions, {})
        self.configure(DEFAULTS | (group or {}))
        self.producer = self.new_producer()

    def create(self, name: str, partitions: int, config: dict[str, str]) -> None:
        self.admin.create_topics([self.kafka.admin.NewTopic(name, partitions, config=config)])[name].result()

    def configure(self, settings: dict[str, str]) -> None:
        admin = self.kafka.admin
        entries = [admin.ConfigEntry(key, value, incremental_operation=admin.AlterConfigOpType.SET) for key, value in settings.items()]
        resource = admin.ConfigResource(admin.ResourceType.GROUP, self.name, incremental_configs=entries)
        self.admin.incremental_alter_configs([resource])[resource].result()

    def new_producer(self, **more: Any) -> Any:
        config = {"bootstrap.servers": self.ring.bootstrap, "enable.idempotence": True, "batch.num.messages": 10, "linger.ms": 50}
        return self.kafka.Producer(config | more, log_level=0)

    def write(self, values: list[bytes], partition: int = 0, producer: Any = None) -> None:
        """The first word of a value is its key."""
        producer = self.producer if producer is None else producer
        for value in values:
            producer.produce(self.name, value, value.split()[0], partition)
        assert producer.flush(clients.PATIENCE) == 0, "records were not written"

    def consumer(self, records_max: int = 20, topic: str = "") -> Consumer:
        return self.enter_context(closing(self.open_consumer(self.ring.bootstrap, self.name, topic or self.name, records_max)))

    def read(self, consumers: list[Consumer], count: int, decide: Callable[[Delivery], int] = lambda _: ACCEPT) -> list[Delivery]:
        """`count` deliveries, without the filler of --aged."""
        def own(found: list[Delivery]) -> list[Delivery]:
            return [each for each in found if each.value != aged.FILLER.encode()]

        found = own(drain(consumers, decide, lambda found: len(own(found)) >= count, clients.PATIENCE))
        assert len(found) == count, f"{len(found)} of {count} deliveries: {found[-5:]}"
        return found

    def read_aged(self, count: int, members: int = 1, decide: Callable[[Delivery], int] = lambda _: ACCEPT) -> list[Delivery]:
        aged.age(self.ring, self.name)
        return aged.from_bucket(self.ring, lambda: self.read([self.consumer() for _ in range(members)], count, decide))


def numbers(count: int, first: int = 0) -> list[bytes]:
    return [b"%d" % number for number in range(first, first + count)]


def first_poll(consumer: Consumer) -> list[Delivery]:
    deadline = time.monotonic() + clients.PATIENCE
    while not (polled := consumer.poll()):
        assert time.monotonic() < deadline, "no record arrived"
    return polled


def each_once(make: Callable[..., Queue]) -> None:
    with make(partitions=2) as queue:
        for partition, codec in enumerate(["none", "zstd"]):
            queue.write(numbers(300), partition, queue.new_producer(**{"compression.type": codec}))
        found = queue.read_aged(600, members=3)
        assert sorted(found) == [Delivery(partition, offset, 1, b"%d" % offset) for partition in range(2) for offset in range(300)]


def dead_letters(make: Callable[..., Queue]) -> None:
    with make(group={"share.delivery.count.limit": "3"}) as queue:
        target = f"dlq.{queue.name}"
        queue.create(target, 1, {"errors.deadletterqueue.group.enable": "true"})
        queue.configure({"errors.deadletterqueue.topic.name": target, "errors.deadletterqueue.copy.record.enable": "true"})
        queue.write(numbers(10))

        def decide(record: Delivery) -> int:
            return {2: REJECT, 4: RELEASE, 6: RELEASE if record.attempt == 1 else ACCEPT}.get(record.offset, ACCEPT)

        found = queue.read_aged(13, decide=decide)
        assert sorted(each[1:3] for each in found) == sorted([*((offset, 1) for offset in range(10)), (4, 2), (4, 3), (6, 2)]), found
        letters = {value: dict(headers) for _, (_, _, value, headers) in clients.Confluent(queue.ring).read(target, 0, 2)}
        assert set(letters) == {b"2", b"4"}, letters
        for value, attempts in [(b"2", b"1"), (b"4", b"3")]:
            names = ["topic", "partition", "offset", "group", "delivery.count"]
            headers = [letters[value][f"__dlq.errors.{name}"] for name in names]
            assert headers == [queue.name.encode(), b"0", value, queue.name.encode(), attempts], letters[value]


def closing_releases(make: Callable[..., Queue]) -> None:
    with make(group={"share.record.lock.duration.ms": "60000"}) as queue:
        queue.write(numbers(5))
        with closing(queue.open_consumer(queue.ring.bootstrap, queue.name, queue.name, 20)) as first:
            held = first_poll(first)
        found = queue.read([queue.consumer()], 5)
        assert {each.offset for each in found if each.attempt == 2} >= {each.offset for each in held}, found


def latest(make: Callable[..., Queue]) -> None:
    with make(group={"share.auto.offset.reset": "latest"}) as queue:
        queue.write([b"old"] * 5)
        consumer, deadline = queue.consumer(), time.monotonic() + clients.PATIENCE
        while not (polled := consumer.poll()):
            assert time.monotonic() < deadline, "no record arrived"
            queue.write([b"new"])
        assert {each.value for each in polled} == {b"new"}, polled


def transactions(make: Callable[..., Queue]) -> None:
    with make(group={"share.isolation.level": "read_committed"}) as queue:
        producer = queue.new_producer(**{"transactional.id": queue.name})
        producer.init_transactions(clients.PATIENCE)
        for turn in range(6):
            producer.begin_transaction()
            queue.write(numbers(15, 100 * turn), producer=producer)
            (producer.commit_transaction if turn % 2 else producer.abort_transaction)(clients.PATIENCE)
        found = queue.read_aged(45)
        assert sorted(int(each.value) for each in found) == [100 * turn + number for turn in (1, 3, 5) for number in range(15)], found


def compacted_topic(make: Callable[..., Queue]) -> None:
    """Reads the topic of the part `compacted`, since compaction takes long."""
    with make() as queue:
        if compacted.TOPIC not in queue.admin.list_topics().topics:
            raise clients.Skip("the part `compacted` must run first")
        lines = queue.ring.run("consume", compacted.TOPIC, "--from", "earliest", "--to-end", "--format", "json").splitlines()
        left = [(each["offset"], each["value"].encode()) for each in map(json.loads, lines) if each["key"] != aged.FILLER]
        found = queue.read([queue.consumer(5, compacted.TOPIC)], len(left))
        assert sorted((each.offset, each.value) for each in found) == left


def restart(make: Callable[..., Queue]) -> None:
    with make() as queue:
        consumer = queue.consumer()
        queue.write(numbers(50))
        queue.read([consumer], 50)
        queue.ring.restart()
        queue.write(numbers(10, 50))
        assert sorted(each.offset for each in queue.read([consumer], 10)) == list(range(50, 60))


def renewal(make: Callable[..., Queue]) -> None:
    with make() as queue:
        queue.write(numbers(1))
        turns = iter([RENEW, RENEW, ACCEPT])
        assert [each.attempt for each in queue.read([queue.consumer()], 3, lambda _: next(turns))] == [1, 1, 1]


def minimal_acls(ring: Any, open_consumer: Open) -> None:
    with running(ring.esker, settings=ENFORCE_ACLS) as broker:
        broker.allow_everyone()
        acl = partial(broker.require, "acl")
        with Queue(SimpleNamespace(bootstrap=broker.bootstrap_servers), "guarded", open_consumer) as queue:
            queue.write(numbers(5))
            admin = queue.kafka.admin
            every = admin.AclBindingFilter(admin.ResourceType.ANY, None, admin.ResourcePatternType.ANY, None, None, admin.AclOperation.ANY,
                                           admin.AclPermissionType.ANY)
            queue.admin.delete_acls([every])[every].result()
            acl("allow", "User:ANONYMOUS", "read", "topic:guarded")
            with closing(open_consumer(broker.bootstrap_servers, "guarded", "guarded", 20)) as denied:
                try:
                    raise AssertionError(f"without Read on the group: {first_poll(denied)}")
                except ShareError as error:
                    assert "authoriz" in str(error).lower(), error
            acl("allow", "User:ANONYMOUS", "read", "group:guarded")
            queue.read([queue.consumer()], 5)


def tools(make: Callable[..., Queue]) -> None:
    with make(partitions=2) as queue:
        ring, name = queue.ring, queue.name
        groups = partial(console.tool, ring, "consumer.group.ShareGroupCommand")

        def rows(*arguments: str) -> list[list[str]]:
            return [line.split() for line in groups("--group", name, "--describe", *arguments).splitlines() if line.startswith(name)]

        entity = ["--entity-type", "groups", "--entity-name", name]
        console.tool(ring, "ConfigCommand", *entity, "--alter", "--add-config", "share.delivery.count.limit=7")
        assert "share.delivery.count.limit=7" in console.tool(ring, "ConfigCommand", *entity, "--describe")
        queue.write(numbers(30))
        with closing(queue.open_consumer(ring.bootstrap, name, name, 20)) as consumer:
            queue.read([consumer], 30)
            assert Counter(row[-1] for row in rows("--members")) == {f"{name}:0,1": 1}
        queue.write(numbers(4, 30))
        assert [name, "Share", "share"] in [line.split() for line in console.tool(ring, "GroupsCommand", "--list").splitlines()]
        assert [name, "Empty"] in [line.split() for line in groups("--list", "--state").splitlines()]
        assert sorted(row[2:] for row in rows()) == [["0", "30", "4"], ["1", "0", "0"]], rows()
        groups("--group", name, "--topic", name, "--reset-offsets", "--to-earliest", "--execute")
        with closing(queue.open_consumer(ring.bootstrap, name, name, 20)) as consumer:
            assert {each.attempt for each in queue.read([consumer], 34)} == {1}
        assert "Successful" in groups("--group", name, "--topic", name, "--delete-offsets")
        assert rows() == []
        assert "successful" in groups("--group", name, "--delete")
        assert name not in groups("--list").split()


STORIES: dict[str, Callable[[Callable[..., Queue]], None]] = {
    "three members get each record once": each_once,
    "released records return, and rejected or exhausted ones become dead letters": dead_letters,
    "read_committed skips aborted transactions": transactions,
    "a compacted topic": compacted_topic,
}
LIVE_STORIES: dict[str, Callable[[Callable[..., Queue]], None]] = {
    "closing a consumer releases its records": closing_releases,
    "a new group starts at the end": latest,
    "acknowledgements survive a restart": restart,
}


def stories(ring: Any, client: str, open_consumer: Open, chosen: dict[str, Callable[[Callable[..., Queue]], None]]) -> Checks:
    for text, story in chosen.items():
        # These need a bucket, or restart a standalone broker.
        if ring.cluster and story in (compacted_topic, restart):
            continue
        if not ring.aged or text in STORIES:
            yield f"share group of {client}: {text}", partial(story, partial(Queue, ring, f"{client}-{story.__name__}", open_consumer))


def checks(ring: Any, present: list[Any]) -> Checks:
    """Pairs of a name and what to do."""
    names = {client.name for client in present}
    yield from stories(ring, "librdkafka", Librdkafka, STORIES | LIVE_STORIES)
    # It starts its own standalone broker.
    if not ring.aged and not ring.cluster:
        yield "share group of librdkafka: minimal ACLs", partial(minimal_acls, ring, Librdkafka)
    if "franz" in names:
        with closing(Program([os.path.join(ring.node_folder, "go-share")])) as program:
            yield from stories(ring, "franz", program.open, STORIES)


def java_checks(ring: Any, present: list[Any]) -> Checks:
    folder = os.path.join(ring.node_folder, "java")
    with closing(Program(["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/libs/*", "Share"])) as program:
        more = {"a renewed record keeps its delivery count": renewal, "kafka-share-groups, kafka-groups and kafka-configs": tools}
        yield from stories(ring, "java", program.open, STORIES | LIVE_STORIES | more)
        if not ring.aged:
            yield "share group of java: minimal ACLs", partial(minimal_acls, ring, program.open)
