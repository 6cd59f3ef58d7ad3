"""The step `share`: a new share group consumes a topic, and accepts, releases or rejects each record by its offset."""

import sys
import uuid
from contextlib import ExitStack, closing
from pathlib import Path

from fetches import STALL_SECONDS, visible
from harness.client import Client, error_name
from harness.failure import Failure, wait_for
from harness.script import Step
from kafka.protocol.admin import DescribeConfigsRequest, IncrementalAlterConfigsRequest
from log import Log, Snapshot
from observe import expect, observe
from world import NotApplicable, World

RING = Path(__file__).resolve().parents[1] / "clients"
sys.path.append(str(RING))
from share_clients import ACCEPT, REJECT, RELEASE, Delivery, Librdkafka, Open, Program, ShareError, drain  # noqa: E402

GROUP_RESOURCE, ATTEMPTS_MAX = 32, 3
# Kafka's jars, set by `main`.
libs = Path()


class ShareFetch:
    """kafka-python lacks this request."""

    API_KEY = 78


def configure(client: Client, group: str, settings: dict[str, str]) -> None:
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": group}
    configs = [{"name": key, "config_operation": 0, "value": value} for key, value in settings.items()]
    result = client.call(client.any_broker, IncrementalAlterConfigsRequest, 1, {"resources": [resource | {"configs": configs}]},
                         lambda response: response.responses[0])
    if result.error_code:
        raise Failure(f"{client.name} rejects the configs of a share group", f"{error_name(result.error_code)}: {result.error_message}")

    def shown() -> list[dict[str, str]]:
        fields = {"resources": [resource | {"configuration_keys": list(settings)}]}
        results = [client.call(lambda broker=broker: broker, DescribeConfigsRequest, 4, fields, lambda response: response.results[0])  # type: ignore[misc]
                   for broker in client.brokers]
        return [{each.name: each.value for each in result.configs} for result in results]

    wait_for(f"{client.name} does not show the configs of a share group", shown, lambda found: all(each == settings for each in found))


def share(world: World, step: Step) -> None:
    """`acks` has a letter for each offset, and repeats: `a`ccept, re`j`ect, release `o`nce, or release always (`x`)."""
    partition, committed, acks = world.partition(step), step.args.get("isolation") == "committed", step.args.get("acks", "a")
    client = step.args.get("client", "librdkafka")

    def decide(record: Delivery) -> int:
        return {"a": ACCEPT, "j": REJECT, "o": RELEASE if record.attempt == 1 else ACCEPT, "x": RELEASE}[acks[record.offset % len(acks)]]

    def read(log: Log, snapshot: Snapshot) -> None:
        expected = [Delivery(log.index, each.offset, attempt + 1, each.value or b"")
                    for each in visible(partition, log, snapshot, snapshot.start, committed)
                    for attempt in range({"o": 2, "x": ATTEMPTS_MAX}.get(acks[each.offset % len(acks)], 1))]
        if not expected and log is partition.kafka:
            raise NotApplicable
        # Kafka 3.9 is a source of mirrors, and has no share groups.
        if log is partition.kafka and log.client.max_version(ShareFetch) < 0:
            return
        # If the log starts inside an aborted batch, Kafka 4.4 withholds the other records of the first fetch.
        if log is partition.kafka and committed and all(offset in partition.aborted for offset in (snapshot.start - 1, snapshot.start)):
            world.counts["SKIP share on Kafka, whose log starts between two aborted records; Esker is still checked"] += 1
            return
        group = world.name(uuid.uuid4().hex[:8])
        configure(log.client, group, {
            "share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed" if committed else "read_uncommitted",
            "share.delivery.count.limit": str(ATTEMPTS_MAX), "share.heartbeat.interval.ms": "1000",
            "share.record.lock.duration.ms": "60000",
        })

        def own(found: list[Delivery]) -> list[Delivery]:
            return sorted(each for each in found if each.partition == log.index)

        bootstrap = "{}:{}".format(*log.client.any_broker())
        with closing(open_consumer(bootstrap, group, log.topic, int(step.args.get("max-records", 500)))) as one:
            try:
                found = drain([one], decide, lambda found: len(own(found)) >= len(expected), STALL_SECONDS)
                # A delivery too many would come now.
                found += drain([one], decide, lambda _: False, 0.3)
            except ShareError as error:
                raise Failure(f"{log.client.name}: the share consumer of {client} fails", str(error)) from error
        expect(log, f"the list of deliveries to {client}", [each[1:3] for each in own(found)], [each[1:3] for each in expected])
        expect(log, f"a record delivered to {client}", own(found), expected)

    with ExitStack() as stack:
        open_consumer: Open = Librdkafka
        if client == "java":
            command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{libs}/*", str(RING / "java/Share.java")]
            open_consumer = stack.enter_context(closing(Program(command))).open
        observe(world, partition, read)
    world.counts[f"share client={client}"] += 1
