"""Every step with its arguments, and every command and topic config that is no step. A new feature adds its own here."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import disasters
import groups
import mirrors
import queues
import topics
from disasters import VICTIM
from harness.script import Step
from model import FORWARD, HUGE, UNDO
from world import MIRROR, PLAIN, SOURCE

Choices = dict[str, list[str | None]]


@dataclass(frozen=True)
class Kind:
    """The generator draws a target and each argument uniformly. None omits an argument."""

    action: Callable[[Any, Step], None]
    commands: tuple[str, ...] = ()
    targets: tuple[str, ...] = ("",)
    arguments: Choices = field(default_factory=dict)


def pause(_: object, step: Step) -> None:
    time.sleep(float(step.target))


TOPICS = (*PLAIN, SOURCE, MIRROR)
PARTITION: Choices = {"partition": [None, None, "1", "2"]}
POSITION: Choices = PARTITION | {"percent": [None, "30", "70"]}
NAME: Choices = {"name": [None, None, "t"]}
SUBSCRIPTION: Choices = NAME | {"filter": [None, None, "x", "y"], "mode": [None, None, "key", "failover"]}

# `alter` can also remove each of them. The ack quorum is at least 2, because a bookie can lose its disk.
CONFIGS = {
    "cleanup.policy": ["delete", "compact", "compact,delete", ""],
    "compression.type": ["gzip", "zstd", "uncompressed"],
    "delete.retention.ms": ["0", "1000"],
    "errors.deadletterqueue.group.enable": ["true"],
    "esker.ack.quorum": ["2", "3"],
    "esker.check.topic": ["checks"],
    "esker.deletion.protection": ["true", "false"],
    "esker.forward.delays.ms": ["100,200"],
    FORWARD: ["due"],
    "esker.offload": ["true", "false"],
    "esker.read.gateways": ["2"],
    "esker.replication.path": ["bucket", "direct"],
    UNDO: ["0", "2000", "86400000"],
    "esker.write.quorum": ["2", "3"],
    "local.retention.ms": ["1", "-1", "-2"],
    "max.compaction.lag.ms": ["1000", "3000"],
    "max.message.bytes": ["2000", "4000000"],
    "message.timestamp.after.max.ms": ["1000", "3600000"],
    "message.timestamp.type": ["CreateTime", "LogAppendTime"],
    "min.cleanable.dirty.ratio": ["0.01", "0.9"],
    "min.compaction.lag.ms": ["500", "7200000"],
    "retention.bytes": ["1", "3000", str(HUGE)],
    "retention.ms": ["1", "7200000", "604800000", "-1"],
    "segment.bytes": ["1048576"],
    "segment.ms": ["1000", "3600000"],
}

# Every script has these.
BASIC = {
    "produce": Kind(topics.produce, (), TOPICS, PARTITION | {
        "keys": [None, "l", "klm", "mnop", "K", "Lk", "M", "__"], "tag": [None, "y"], "hours-old": [None, None, "72", "720"],
        "delay": [None, "1500", "31536000000"], "transaction": [None, None, None, None, "commit", "abort"],
        "if-deleted": [None, None, None, "create", "undelete"],
    }),
    "check": Kind(topics.check, (), TOPICS),
    "pause": Kind(pause, (), ("0.3", "1", "2")),
    "alter": Kind(topics.alter, ("topic alter",), TOPICS, {"cli": [None, None, None, "yes"]}),
}
# Every script has a random quarter of these, and their prerequisites.
OPTIONAL = {
    "produce-large": Kind(topics.produce, (), TOPICS, PARTITION | {"bytes": ["5000", "100000", "1500000"]}),
    "create": Kind(topics.create, ("topic create",), TOPICS, {"partitions": [None, None, "2"]}),
    "grow": Kind(topics.grow, (), TOPICS),
    "delete": Kind(topics.delete, ("topic delete",), TOPICS, {"purge": [None, None, "yes"]}),
    "undelete": Kind(topics.undelete, ("topic undelete",), TOPICS),
    "purge": Kind(topics.purge, ("topic purge",), TOPICS),
    "delete-records": Kind(topics.delete_records, ("topic delete-records",), TOPICS, POSITION | {"purge": [None, None, "yes"]}),
    "undelete-records": Kind(topics.undelete_records, ("topic undelete-records",), TOPICS, POSITION),
    "acknowledge": Kind(topics.acknowledge, ("topic deletions",), TOPICS),
    "move": Kind(topics.move, ("partition move",), TOPICS, PARTITION | {"to": [None, "gateway-2"]}),
    "declare-lost": Kind(topics.declare_lost, ("bucket declare-lost",), TOPICS, PARTITION),
    "force-close": Kind(topics.force_close, ("bookie force-close",), TOPICS, PARTITION),
    "join": Kind(groups.join),
    "commit": Kind(groups.commit, (), PLAIN, POSITION),
    "reset-offsets": Kind(groups.reset, ("group reset-offsets",), PLAIN, PARTITION | {"to": [None, "earliest"]}),
    "delete-group": Kind(groups.delete, ("group delete",)),
    "subscribe": Kind(queues.subscribe, ("subscription create",), PLAIN, SUBSCRIPTION | {"from": [None, "earliest"]}),
    "alter-subscription": Kind(queues.alter, ("subscription alter",), PLAIN, SUBSCRIPTION | {"all-topics": [None, "yes"]}),
    "discard-timers": Kind(queues.discard_timers, (), PLAIN),
    "unsubscribe": Kind(queues.unsubscribe, ("subscription delete",), PLAIN, NAME),
    "consume": Kind(queues.consume, ("consume",), PLAIN, NAME | {"then": [None, "nack", "reject"], "max": [None, "2"]}),
    "skip": Kind(queues.skip, ("subscription skip",), PLAIN, NAME),
    "reset-subscription": Kind(queues.reset, ("subscription reset",), PLAIN, NAME | {"to": [None, "earliest"]}),
    "redrive": Kind(queues.redrive, ("subscription redrive",), PLAIN, NAME),
    "start-mirror": Kind(mirrors.start, ("mirror run",), arguments={"keep-history": [None, "yes"], "name": [None, "two"]}),
    "stop-mirror": Kind(mirrors.stop),
    "promote": Kind(mirrors.promote, ("mirror promote",)),
    "failover": Kind(mirrors.failover, ("mirror failover",)),
    "unarchive": Kind(mirrors.unarchive, ("mirror unarchive",)),
    "adopt": Kind(mirrors.adopt, ("mirror adopt",)),
    "back": Kind(mirrors.back, ("mirror back",)),
    "move-group": Kind(mirrors.move_group, ("mirror move-group",)),
}
STEPS = BASIC | OPTIONAL
# A step or config, and the steps that have little or no effect without it. `start-mirror` is too expensive to be implied.
PREREQUISITES = {
    "max.message.bytes": ["produce-large"],
    "esker.replication.path": ["produce-large"],
    "delete": ["create", "undelete", "purge"],
    "delete-records": ["undelete-records"],
    "commit": ["join", "delete-group"],
    "subscribe": ["alter-subscription", "unsubscribe"],
    "consume": ["skip", "reset-subscription", "redrive"],
    FORWARD: ["discard-timers"],
    "promote": ["adopt", "back"],
}
# These cause no metadata backup.
QUIET = {"produce", "produce-large", "check", "pause", "delete-records", "move", "join", "commit", "reset-offsets", "consume", "skip"}
# These do not wait for the bucket.
WITHOUT_BUCKET = {"produce", "produce-large", "pause", "alter", "delete-records", "commit"}

# Settings of a whole cluster, or by mistake of one process.
SETTINGS: Choices = {
    "gateway.groups.offsets-retention": [None, None, "5s"],
    "gateway.retention.abandoned-after": [None, None, None, "2s"],
    "gateway.objects.fold-segments": ["1", "2", "64"],
    "gateway.objects.quiet-fold-age": [None, None, "3s"],
    "gateway.memory-limit": [None, None, "1GiB"],
    "gateway.append.bookie-connections": [None, "3"],
    "gateway.zone": [None, "z1", "z2"],
    # For a whole cluster, this also spreads the nodes over zones.
    "gateway.append.spool-wait": [None, None, "5ms"],
    "bookie.zone": [None, "z2"],
    "gateway.tail-cache": [None, None, "0B"],
    "bookie.read.tail-cache": [None, "0B", "64KiB"],
    "gateway.objects.share-below": [None, "0B"],
    "gateway.objects.share-wait": ["0s", "500ms"],
    "gateway.objects.scrub-interval": [None, "5s"],
    "gateway.retention.erase-interval": [None, "4s"],
    "bookie.upkeep.erase-interval": [None, "10s"],
    "metadata.objects.snapshot-interval": [None, "5s"],
}
NODES = ("metadata-1", "gateway-1", "gateway-2", "bookie-2")
COMMANDS = (
    "bucket,sweep", "cluster,finalize", "cluster,reclaim-bucket", "cluster,recovery-point,--max-age=10s",
    "cluster,recovery-point,--max-age=off", f"bookie,drain,{VICTIM}", f"bookie,drain,{VICTIM},--undo", "gateway,drain,gateway-2",
    "gateway,drain,gateway-2,--undo", "node,forget,bookie-2", "metadata,remove,metadata-1",
)
ROUTINE = {
    "flush": Kind(disasters.flush, ("cluster flush",)),
    "command": Kind(disasters.command, (), COMMANDS),
}
MISHAPS = {
    "restart": Kind(disasters.restart, (), NODES, SETTINGS),
    "wrong-clock": Kind(disasters.restart, (), NODES, {"clock": ["+3h", "-3h"]}),
    "freeze": Kind(disasters.freeze, (), NODES, {"seconds": ["3"]}),
    "stop-bookie": Kind(disasters.stop_bookie),
    "stall-bucket": Kind(disasters.stall_bucket),
    "init-again": Kind(disasters.init_again, ("cluster init",)),
    "delete-unexplained": Kind(disasters.delete_unexplained, ("bucket unexplained",)),
    "share-bucket": Kind(disasters.share_bucket),
    "wrong-bucket": Kind(disasters.wrong_bucket),
    "drill": Kind(disasters.drill, (), ("read-only", "take-over")),
}
DISASTERS = {
    "kill": Kind(disasters.kill, (), ("all", "gateway", "bookie", "source", *NODES)),
    "restore": Kind(disasters.restore, ("recover",), arguments={"consistent": [None, "yes"]}),
    "roll-back": Kind(disasters.roll_back),
    "rebuild": Kind(disasters.rebuild, arguments={"survivor": [None, "yes"]}),
    "replace-bookie": Kind(disasters.replace_bookie, ("bookie replace",)),
    "roll-back-bookie": Kind(disasters.roll_back_bookie, arguments={"kill": [None, "gateway", "all"]}),
}
STANDALONE_DISASTERS = ("kill", "restore", "roll-back")
CLUSTER_STEPS = ROUTINE | MISHAPS | DISASTERS | {"copy-disks": Kind(disasters.copy_disks), "wait": Kind(pause)}

HARMLESS_COMMANDS = {
    "runs in every test": "standalone, tls init, tls issue",
    "only reads": "metadata list, bookie list, gateway list, cluster status, cluster plan, cluster bill, cluster events, cluster check, "
                  "top, topic list, topic describe, segment list, partition list, group list, group describe, subscription list, "
                  "subscription describe, subscription why-stuck, user list, acl list, quota list, mirror check, mirror status, "
                  "mirror verify, bucket backups, object dump, object verify, config check, config show, debug bundle, health",
    "does not connect to a cluster": "profile set, profile list, profile remove, wait-for-dns, roll-pods, completion, man",
    "only appends, as the step `produce` does through the Kafka API": "produce",
    "sends the same requests as the commands": "console",
    "can only make requests wait or fail": "user set, user delete, acl allow, acl deny, acl delete, quota set",
    "deletes only the topic or the probe objects that it has created": "cluster verify, bucket check, bucket setup",
    "only adds a replica of the metadata": "metadata add",
}
HARMLESS_CONFIGS = {
    "has no effect": "min.insync.replicas, compression.gzip.level, compression.lz4.level, compression.zstd.level, file.delete.delay.ms, "
                     "flush.messages, flush.ms, follower.replication.throttled.replicas, index.interval.bytes, preallocate, "
                     "leader.replication.throttled.replicas, local.retention.bytes, max.decompressed.message.bytes, "
                     "remote.log.copy.disable, remote.log.delete.on.disable, remote.storage.enable, segment.index.bytes, "
                     "segment.jitter.ms, unclean.leader.election.enable, remote.copy.lag.bytes, remote.copy.lag.ms",
    "can only make a write fail": "message.timestamp.before.max.ms",
}
