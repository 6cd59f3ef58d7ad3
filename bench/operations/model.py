"""What may be gone, from the script and the acks alone. The model never requires that a record has been deleted."""

import math
import time
from dataclasses import dataclass, field

from harness.failure import Failure
from wire import Log, Message

HOUR_MS = 3_600_000
UNDO, FORWARD = "esker.records.undelete.ms", "esker.forward.to"
# No partition of a script reaches this size.
HUGE = 1 << 30
Config = dict[str, str]


@dataclass(eq=False)
class Record:
    partition: int
    offset: int
    message: Message
    # The producer's, or the append time in the ack.
    timestamp: int
    # The offset of its transaction's commit marker.
    marker: int | None = None
    flushed: bool = False
    # A timer that is not due before the end of the test.
    pending: bool = False
    # It may be below the log start; that was so at some time; an undelete need not return it.
    trimmable: bool = False
    was_trimmable: bool = False
    final: bool = False
    compactable: bool = False
    # It was not flushed before a restore.
    lost: bool = False

    @property
    def is_safe(self) -> bool:
        return not (self.trimmable or self.compactable or self.lost)

    def allow_trim(self) -> None:
        self.trimmable = self.was_trimmable = True

    def __repr__(self) -> str:
        return f"<id {self.message.id} at {self.partition}:{self.offset}>"


@dataclass
class Subscription:
    filters: set[str]
    changed: float = field(default_factory=time.time)
    # Never delivered, or nacked: these hold back retention.
    unacked: set[Record] = field(default_factory=set)
    # These must be delivered again or be whole dead letters.
    rejected: set[Record] = field(default_factory=set)


@dataclass
class Commit:
    offset: int
    # Its retention counts from no earlier than this.
    sent: float
    flushed: bool = False


@dataclass(eq=False)
class Topic:
    alias: str
    name: str
    id: str
    partitions: int
    # Each set of configs with the time of its ack.
    configs: list[tuple[float, Config]]
    # live, deleted or purged; and when that or the number of partitions last changed.
    state: str = "live"
    changed: float = field(default_factory=time.time)
    records: list[Record] = field(default_factory=list)
    # By id: what consumers may receive. A produce request that failed may have been stored.
    sent: dict[int, Message] = field(default_factory=dict)
    aborted: set[int] = field(default_factory=set)
    subscriptions: dict[str, Subscription] = field(default_factory=dict)
    # Timers that must arrive in their target.
    due: set[Record] = field(default_factory=set)
    commits: dict[int, Commit] = field(default_factory=dict)
    # Of a mirror topic: the source. Of a source: the topics that `mirror back` has copied to it.
    peers: list["Topic"] = field(default_factory=list)
    archive: bool = False
    following: bool = False
    # A promotion, a failover or a recovery may have ended the copying.
    was_cut_off: bool = False
    inherited: list[Config] = field(default_factory=list)
    # Earlier configs that a recovery may have brought back.
    outdated: list[Config] = field(default_factory=list)
    # The time of the last `undelete-records`, and the last deletion of its timers.
    undeleted: float = 0
    discarded: float = 0
    # The last event that it has not been checked after.
    after: str = ""

    @property
    def config(self) -> Config:
        return self.configs[-1][1]

    def ever(self, key: str) -> set[str]:
        return {config[key] for config in [*(each for _, each in self.configs), *self.inherited] if key in config}

    def has_limits(self) -> bool:
        limits = self.ever("retention.ms") | self.ever("retention.bytes") | self.ever("cleanup.policy")
        return not limits <= {"-1", "delete", ""}

    def configs_since(self, moment: float) -> list[Config]:
        ends = [acked for acked, _ in self.configs[1:]] + [math.inf]
        return [config for (_, config), end in zip(self.configs, ends, strict=True) if end >= moment]

    def end(self, partition: int) -> int:
        return max((record.offset + 1 for record in self.records if record.partition == partition), default=0)

    def add(self, record: Record) -> None:
        if record.offset < self.end(record.partition):
            raise Failure("an offset is used twice", f"{self.name}: {record}, after offset {self.end(record.partition) - 1} was acked")
        self.records.append(record)
        for subscription in self.subscriptions.values():
            subscription.unacked.add(record)
        if FORWARD in self.config:
            self.schedule(record)

    def schedule(self, record: Record) -> None:
        if record.timestamp + int(record.message.headers.get("esker.delay.ms", 0)) < time.time() * 1000 + HOUR_MS:
            self.due.add(record)
        elif int(record.message.headers.get("esker.delay.ms", 0)) > HOUR_MS:
            record.pending = True

    def advance(self, subscriptions_hold: bool) -> None:
        """Marks what the configs allow to be deleted now. Of several configs, any mixture may be in effect."""
        if self.following:
            self.follow()
        possible = [self.config, *self.outdated, *self.inherited]

        def values(key: str, default: str) -> set[str]:
            return {config.get(key, default) for config in possible}

        policies = ",".join(values("cleanup.policy", "delete"))
        if "compact" in policies:
            self.allow_compaction()
        for each in self.subscriptions.values():
            filtered = {record for record in self.records if each.filters - {record.message.headers["tag"].decode()}}
            each.unacked -= filtered
            each.rejected -= filtered
        if self.ever("esker.forward.delays.ms"):
            for record in self.records:
                record.pending = False
        if "delete" in policies:
            held = {record for each in self.subscriptions.values() for record in each.unacked if subscriptions_hold}
            age = min((int(each) for each in values("retention.ms", "-1") if each != "-1"), default=math.inf)
            now = time.time() * 1000
            by_size = any(0 <= int(each) < HUGE for each in values("retention.bytes", "-1"))
            for record in self.records:
                # Limits are either seconds or hours away from each age, so the exact time does not matter.
                if (by_size or min(record.timestamp, now) + age < now + 60_000) and not record.pending and record not in held:
                    record.allow_trim()
        is_final = "false" in self.ever("esker.offload") or any(int(each) < HOUR_MS for each in values(UNDO, str(HOUR_MS)))
        for record in self.records:
            record.final |= record.trimmable and is_final
        for each in self.subscriptions.values():
            each.unacked = {record for record in each.unacked if record.is_safe}
            each.rejected = {record for record in each.rejected if subscriptions_hold or record.is_safe}
        self.release({record for record in self.records if record.compactable or record.lost})

    def release(self, records: set[Record]) -> None:
        """These may be deleted in spite of holds, and so need not be delivered."""
        self.due -= records
        for each in self.subscriptions.values():
            each.unacked -= records
            each.rejected -= records
        for record in records:
            record.pending = False

    def follow(self) -> None:
        self.inherited = [{key: value for key, value in config.items() if not (self.archive and key.startswith("retention."))}
                          for source in self.peers for _, config in source.configs]
        trimmed = [record for source in self.peers for record in source.records if record.was_trimmable]
        for record in [] if self.archive else self.records:
            if any(each.partition == record.partition and each.offset >= record.offset for each in trimmed):
                record.allow_trim()

    def allow_compaction(self) -> None:
        records = sorted((record for topic in [self, *self.peers] for record in topic.records), key=lambda record: record.offset)
        newest = {(record.partition, record.message.key): record.offset for record in records}
        for record in self.records:
            key, value = record.message.key, record.message.value
            record.compactable |= key is None or value is None or newest[record.partition, key] > record.offset

    def check_message(self, message: Message) -> None:
        topics = [self, *self.peers]
        if any(message.id in topic.aborted for topic in topics):
            raise Failure("an aborted record is delivered", f"{self.name}: id {message.id}")
        if not any(is_whole(topic.sent[message.id], message) for topic in topics if message.id in topic.sent):
            raise Failure("a record is delivered that was not produced", f"{self.name}: {str(message)[:300]}")

    def check(self, partition: int, log: Log) -> None:
        for message in log.messages.values():
            self.check_message(message)
        for record in (each for each in self.records if each.partition == partition):
            found, is_trimmed = log.messages.get(record.offset), record.offset < log.start
            if found and found.id != record.message.id:
                raise Failure("an offset has two values", f"{self.name}: {record} now has id {found.id}")
            if not (found or record.lost or record.compactable or record.trimmable and is_trimmed):
                what = "a pending timer" if record.pending else "a record of an archive" if self.archive else "a record"
                raise Failure(f"{what} is {'trimmed' if is_trimmed else 'missing'}{self.after}",
                              f"{self.name}: {record}, log start {log.start}, offsets {list(log.messages)}, configs {self.config}")

    def revived(self, partition: int, log: Log) -> list[Record]:
        """The missing tombstones whose key has an older value as its last one."""
        last = {message.key: offset for offset, message in log.messages.items()}
        return [record for record in self.records
                if record.partition == partition and record.message.value is None and record.message.key and not record.lost
                and last.get(record.message.key, math.inf) < record.offset and log.messages[last[record.message.key]].value is not None]


def is_whole(original: Message, copy: Message | None) -> bool:
    return copy is not None and (copy.key, copy.value) == (original.key, original.value)
