"""Steps that affect the whole Esker cluster: `kill` and `restore`."""

import contextlib

import ageing
import groups
import producers
from differences import Difference
from harness.failure import Failure
from harness.script import Step
from log import LATEST
from observe import observe
from world import NotApplicable, World


def kill(world: World, step: Step) -> None:
    world.together(lambda: world.cluster.kill(step.target))


def restore(world: World, step: Step) -> None:
    """Esker loses all disks and is restored from its bucket. Kafka keeps everything, so its offsets are mapped from then on."""
    # What the restore loses must depend on the script, and not on how far background uploads have come.
    for name, topic in world.topics.items():
        if topic.storage.get("esker.offload") != "false":
            with contextlib.suppress(NotApplicable):
                ageing.offload(world, Step("offload", name))
    partitions = [partition for topic in world.topics.values() for partition in topic.partitions]
    in_bucket = []
    for partition in partitions:
        observe(world, partition)
        in_bucket.append(max((segment.end for segment in ageing.live_segments(world, partition.esker) if segment.in_bucket), default=0))
    report = world.together(world.cluster.restore)
    # Esker has lost its producers and their open transactions. Initialising them again aborts those in Kafka.
    for producer in world.producers.values():
        if producer.in_transaction:
            producers.init(world.kafka, producer)
    world.producers.clear()
    # It has also lost the members of groups. Later members form new groups.
    world.groups.clear()
    world.group_producers.clear()
    for partition, saved in zip(partitions, in_bucket, strict=True):
        log, end = partition.esker, partition.read_kafka().end
        restored, continues_at = report[log.topic, log.index]["in_bucket_to"], log.list_offset(LATEST).offset
        if restored < saved:
            raise Failure("a restore loses records that were in the bucket", f"offsets {restored} to {saved}")
        if continues_at <= partition.offset_in(log, end):
            raise Failure("a restore reuses offsets", f"the log continues at {continues_at}")
        partition.lost.update(range(partition.offset_from(log, restored), end))
        partition.jumps.append((end, continues_at))
        world.tolerate(Difference.RESTORED_RECORDS)
    groups.after_restore(world)
