"""Steps that read records: `fetch` with single requests of any version, `consume` with librdkafka."""

import time
from collections.abc import Iterable
from typing import Any

import confluent_kafka
from differences import Difference
from harness.client import error_name
from harness.failure import PATIENCE, Failure
from harness.script import Step
from log import ALL_BYTES, Inconsistent, Log, Record, Snapshot, batches, decode
from observe import expect, observe, position
from partition import Partition
from world import NotApplicable, World

# A consumer has stalled after this many responses without progress, or this many seconds without a record.
FRUITLESS_FETCHES, STALL_SECONDS = 5, PATIENCE / 3


def visible(partition: Partition, log: Log, snapshot: Snapshot, offset: int, committed: bool) -> list[Record]:
    return [record for record in snapshot.records if record.kind == "data" and offset <= record.offset < snapshot.limit(committed)
            and not (committed and partition.offset_from(log, record.offset) in partition.aborted)]


def check_isolation(partition: Partition, log: Log, offsets: Iterable[int]) -> None:
    if aborted := [offset for offset in offsets if partition.offset_from(log, offset) in partition.aborted]:
        raise Failure(f"{log.client.name}: read_committed returns aborted records", f"offsets {aborted}")


def fetch(world: World, step: Step) -> None:
    """`advance=batch` continues after the last batch of a response, as the Java client does. `advance=record` continues after
    the last record, or by one offset if all records are earlier, as KafkaJS does. It stays at a response without records."""
    partition, committed = world.partition(step), step.args.get("isolation") == "committed"
    version, max_bytes = int(step.args.get("version", 12)), int(step.args.get("max-bytes", ALL_BYTES))

    def read(log: Log, snapshot: Snapshot) -> None:
        first = offset = position(partition, log, snapshot, step.args.get("from", "0%"))
        if not snapshot.start <= first <= snapshot.end:
            expect(log, "the error of Fetch", error_name(log.fetch(first, committed, version).error_code), "OFFSET_OUT_OF_RANGE")
            return
        expected = visible(partition, log, snapshot, first, committed)
        last = max((record.offset for record in snapshot.records if record.offset < snapshot.limit(committed)), default=-1)
        found: list[Record] = []
        fruitless = 0
        while fruitless < FRUITLESS_FETCHES:
            response = log.fetch(offset, committed, version, max_bytes)
            received = batches(response)
            check_response(log, snapshot, response, version)
            if len(received) > 1 and sum(batch.size_in_bytes for batch in received) > max_bytes:
                raise Failure(f"{log.client.name}: Fetch exceeds its size limit", f"{len(response.records)} bytes at offset {offset}")
            records = [record for batch in received for record in decode(batch)]
            found += (record for record in without_aborted(records, response) if record.offset >= offset)
            before = offset
            if step.args.get("advance") != "record":
                offset = max([offset, *(batch.next_offset for batch in received)])
            elif records:
                offset = max(offset, records[-1].offset) + 1
            fruitless = fruitless + 1 if offset == before else 0
            if offset > last:
                break
        check_isolation(partition, log, (record.offset for record in found if committed))
        if expected and offset <= expected[-1].offset:
            raise Inconsistent(f"{log.client.name}: Fetch stalls", f"at offset {offset}; the log has {snapshot.records}")
        expect(log, "the result of Fetch", found, expected)

    observe(world, partition, read)


def check_response(log: Log, snapshot: Snapshot, response: Any, version: int) -> None:
    expect(log, "the error of Fetch", error_name(response.error_code), "NONE")
    expect(log, "an offset in the Fetch response", (response.log_start_offset, response.last_stable_offset, response.high_watermark),
           (snapshot.start if version >= 5 else -1, snapshot.stable, snapshot.end))


def without_aborted(records: list[Record], response: Any) -> Iterable[Record]:
    """The consumer's part of read_committed: a listed transaction is skipped from its first offset to its abort marker."""
    pending = sorted((each.first_offset, each.producer_id) for each in response.aborted_transactions or [])
    aborting = set()
    for record in records:
        while pending and pending[0][0] <= record.offset:
            aborting.add(pending.pop(0)[1])
        if record.kind == "abort":
            aborting.discard(record.producer)
        elif record.kind == "data" and not (record.transactional and record.producer in aborting):
            yield record


def consume(world: World, step: Step) -> None:
    """Reads until librdkafka reports the end of the partition, as `kcat -e` does."""
    partition, committed = world.partition(step), step.args.get("isolation") == "committed"

    def read(log: Log, snapshot: Snapshot) -> None:
        first = position(partition, log, snapshot, step.args.get("from", "0%"))
        if not snapshot.start <= first <= snapshot.end:
            raise NotApplicable
        if log is partition.kafka and snapshot.limit(committed) < snapshot.start:
            # librdkafka never reports the end then.
            world.tolerate(Difference.STABLE_OFFSET)
            return
        first = min(first, snapshot.limit(committed))
        messages = poll_to_end(log, first, committed, len(world.topic(step).partitions))
        check_isolation(partition, log, (message.offset() for message in messages if committed))
        found = [(each.offset(), each.key(), each.value(), tuple(each.headers() or ()), each.timestamp()[1]) for each in messages]
        expected = [(each.offset, each.key, each.value, each.headers, each.timestamp)
                    for each in visible(partition, log, snapshot, first, committed)]
        expect(log, "the list of offsets that librdkafka reads", [each[0] for each in found], [each[0] for each in expected])
        expect(log, "a record that librdkafka reads", found, expected)

    observe(world, partition, read)


def poll_to_end(log: Log, first: int, committed: bool, partitions: int) -> list[Any]:
    consumer = confluent_kafka.Consumer({
        "bootstrap.servers": "{}:{}".format(*log.client.any_broker()), "group.id": "unused", "enable.auto.commit": False,
        "enable.partition.eof": True, "auto.offset.reset": "error", "check.crcs": True, "fetch.wait.max.ms": 100,
        "isolation.level": "read_committed" if committed else "read_uncommitted", "enable.metrics.push": False, "log_level": 0,
    })
    try:
        # The other partitions are assigned so that Fetch requests name several.
        consumer.assign([confluent_kafka.TopicPartition(log.topic, index, first if index == log.index else confluent_kafka.OFFSET_BEGINNING)
                         for index in range(partitions)])
        messages: list[Any] = []
        deadline = time.monotonic() + STALL_SECONDS
        while (message := consumer.poll(max(0, deadline - time.monotonic()))) is not None:
            if message.partition() != log.index:
                continue
            error = message.error()
            if error is not None:
                expect(log, "the last event of librdkafka", error.name(), "_PARTITION_EOF")
                return messages
            messages.append(message)
            deadline = time.monotonic() + STALL_SECONDS
        raise Failure(f"{log.client.name}: librdkafka stalls", f"from offset {first} it read {[each.offset() for each in messages]}")
    finally:
        consumer.close()
