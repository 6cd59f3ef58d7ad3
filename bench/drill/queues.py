"""Share groups, subscriptions and timer topics of a tenant with minimal ACLs: on a backlog that is only in a bucket with cloud
timing, then after an undelete, then after a restore."""

import json
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from cluster import Cluster
from confluent_kafka import Consumer, Producer
from drill import TIMEOUT, Drill, Failed, eventually, wait
from harness import kafka_load
from jobs import SHARE_CONFIGS, Job, ShareGroup, configure_group, produce
from store import CloudStore

JOBS, LATER, DUE = "red.jobs", "red.later", "red.due"
OUTBOX, CHECKS, PAID = "red.outbox", "red.checks", "red.paid"
SHARE_GROUP, SUBSCRIPTION, DEAD_LETTERS = "red.share", "red.native", "red.jobs.dlq"
PARTITIONS, RECORDS_PER_PARTITION, RECORD_BYTES, TIMERS = 300, 50, 1000, 200
# In two partitions, so that their backlog is several times the read-ahead.
DEEP_RECORDS = 30_000
# More than a gateway keeps of one partition.
LATER_BACKUPS = 6
BACKUPS = "esker_queues_backups"
YEAR_MS = 365 * 86_400_000
# Seconds. The first check-back comes after 60.
CHECK_BACK_TIMEOUT = 60 + TIMEOUT
# Only what the manual lists. `red.owner` creates the subscriptions and sets the configs, so records are forwarded in its name.
ACLS = {
    "red.worker": {"read": [f"topic:{JOBS}", f"group:{SHARE_GROUP}", f"group:{SUBSCRIPTION}"]},
    "red.owner": {
        "read": [f"topic:{JOBS}", f"topic:{LATER}", f"topic:{OUTBOX}", f"group:{SUBSCRIPTION}"],
        "alter": [f"topic:{JOBS}"],
        "alter-configs": [f"topic:{LATER}", f"topic:{OUTBOX}", f"group:{SHARE_GROUP}", f"group:{SUBSCRIPTION}"],
        "write": [f"topic:{topic}" for topic in (DUE, CHECKS, PAID, DEAD_LETTERS)],
        "create": [f"topic:{DEAD_LETTERS}"],
    },
    "app": {"read": ["topic:red.*", "group:audit"], "write": ["topic:red.*", "transaction:jobs"]},
}


def run(drill: Drill) -> None:
    store = CloudStore(drill)
    cluster = Cluster(drill, store, zones={"metadata": "a", "gateway": "ab"})
    cluster.settings |= {"gateway.objects.concurrency": 16, "gateway.objects.scrub-interval": "0s"}
    key = cluster.back_up_credentials()
    cluster.bootstrap()
    create(cluster)
    prepared = produce(producer(cluster), OUTBOX, [Job(name, headers={"esker.prepared": "true"}) for name in ("committed", "rolled-back")])
    next_year = produce(producer(cluster), LATER, [Job(f"timer-{n}", headers={"esker.delay.ms": YEAR_MS}) for n in range(3)])

    backlog(cluster, store)
    check_back(cluster, prepared)
    undelete(cluster, next_year["timer-0"])
    restore(cluster, key, next_year["timer-1"])


def producer(cluster: Cluster, **more: Any) -> Producer:
    return Producer({**cluster.client(), "enable.idempotence": True, "linger.ms": 50, **more})


def create(cluster: Cluster) -> None:
    in_bucket = "--config=local.retention.ms=0"
    cluster.esker("topic", "create", JOBS, "--partitions", str(PARTITIONS), in_bucket)
    cluster.esker("topic", "create", LATER, in_bucket)
    for topic in (DUE, OUTBOX, CHECKS, PAID):
        cluster.esker("topic", "create", topic)
    for user, acls in ACLS.items():
        if user != "app":
            cluster.esker("user", "set", user, "--tenant", "red", "--new-password-file", "password")
        for operation, resources in acls.items():
            for resource in resources:
                cluster.esker("acl", "allow", f"User:{user}", operation, resource)
    owner = cluster.login("red.owner")
    cluster.esker("subscription", "create", f"{JOBS}/{SUBSCRIPTION}", "--from", "earliest", "--mode", "key", *owner)
    dead_letters = {"errors.deadletterqueue.topic.name": DEAD_LETTERS, "errors.deadletterqueue.copy.record.enable": "true"}
    configure_group(cluster.client("red.owner"), SHARE_GROUP, SHARE_CONFIGS | dead_letters)
    cluster.esker("topic", "alter", OUTBOX, f"--config=esker.forward.to={PAID}", f"--config=esker.check.topic={CHECKS}", *owner)


def jobs(prefix: str, per_partition: int, padding: int = 0) -> list[Job]:
    return [Job(f"{prefix}-{p}-{n}", p, padding=padding) for p in range(PARTITIONS) for n in range(per_partition)]


def restart_gateways(cluster: Cluster) -> None:
    """Closes the open segments, and empties the caches."""
    cluster.stop(cluster.gateways)
    cluster.start(cluster.gateways)


def backlog(cluster: Cluster, store: CloudStore) -> None:
    drill = cluster.drill
    drill.step(f"write to {PARTITIONS} partitions in one aborted and one committed transaction, and wait for the offload")
    transactional = producer(cluster, **{"transactional.id": "jobs"})
    transactional.init_transactions(TIMEOUT)
    transactional.begin_transaction()
    produce(transactional, JOBS, jobs("aborted", 1))
    transactional.abort_transaction(TIMEOUT)
    transactional.begin_transaction()
    old = jobs("old", RECORDS_PER_PARTITION, RECORD_BYTES) + [Job(f"deep-{n}", n % 2, padding=RECORD_BYTES) for n in range(DEEP_RECORDS)]
    names = list(produce(transactional, JOBS, old))
    transactional.commit_transaction(TIMEOUT)
    del transactional
    timers = list(produce(producer(cluster), LATER, [Job(f"old-{n}", headers={"esker.delay.ms": n}) for n in range(TIMERS)]))
    # Bookies keep the newest closed segment, so one more follows.
    restart_gateways(cluster)
    names += produce(producer(cluster), JOBS, jobs("filler", 1))
    timers += produce(producer(cluster), LATER, [Job("filler")])
    restart_gateways(cluster)
    for topic, partitions in [(JOBS, PARTITIONS), (LATER, 1)]:
        wait(f"the backlog of {topic} to leave the bookies", partial(is_in_bucket, cluster, topic, partitions), 2 * TIMEOUT, 2)

    store.take_bytes_read()
    restart_gateways(cluster)
    drill.step("consume the backlog")
    rejected = [name for name in names if name.endswith("-7")]
    group = ShareGroup(drill, cluster.client("red.worker"), SHARE_GROUP, JOBS, members=3, rejects=set(rejected))
    check_group(group, drill, "from the bucket", names)
    read = store.take_bytes_read() / (RECORD_BYTES * len(old))
    drill.result("from the bucket: bytes fetched per byte of the backlog", f"{read:.2f}", "0.7 to 3", 0.7 <= read <= 3)
    check_topic(cluster, "from the bucket: dead letters", DEAD_LETTERS, rejected)

    restart_gateways(cluster)
    check_subscription(cluster, "from the bucket", names)
    cluster.esker("topic", "alter", LATER, f"--config=esker.forward.to={DUE}", *cluster.login("red.owner"))
    check_topic(cluster, "from the bucket: timers", DUE, timers)


def is_in_bucket(cluster: Cluster, topic: str, partitions: int) -> bool:
    """Whether bookies have only the filler of each partition."""
    segments = [json.loads(line) for line in cluster.esker("segment", "list", topic, "--json").splitlines()]
    on_bookies: Counter[int] = Counter()
    for segment in segments:
        if segment["tier"] != "object" and segment["state"] == "closed":
            on_bookies[segment["partition"]] += segment["end_offset"] - segment["base_offset"]
    return sum(records <= 1 for records in on_bookies.values()) == partitions


def check_back(cluster: Cluster, prepared: dict[str, int]) -> None:
    """The producer has not decided its records. Another instance of the application answers the check-backs."""
    drill, decisions = cluster.drill, {"committed": "esker.confirms", "rolled-back": "esker.cancels"}
    drill.step("answer the check-backs")
    consumer = Consumer({**cluster.client(), "group.id": "audit", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([CHECKS])
    asked: dict[str, int] = {}

    def poll() -> bool:
        message: Any = consumer.poll(0.2)
        if message and not message.error():
            asked[message.key().decode()] = int(dict(message.headers())["esker.check.offset"])
        return len(asked) == len(prepared)

    wait("a check-back for each prepared record", poll, CHECK_BACK_TIMEOUT)
    consumer.close()
    drill.holds("check-backs name the offsets of the prepared records", asked == prepared)
    drill.none("undecided records forwarded", kafka_load.read(cluster.client(), [(PAID, 0)]))
    produce(producer(cluster), OUTBOX, [Job(f"decide-{name}", headers={decisions[name]: offset}) for name, offset in asked.items()])
    wait("the outbox to have no backlog", lambda: backlog_of(cluster, f"{OUTBOX}/__esker_timers") == 0)
    check_topic(cluster, "check-back: confirmed records", PAID, ["committed"])


def undelete(cluster: Cluster, timer: int) -> None:
    cluster.drill.step("delete and undelete the topics")
    names = list(produce(producer(cluster), JOBS, jobs("undeleted", 2)))
    for topic in (JOBS, LATER):
        cluster.esker("topic", "delete", topic)
        cluster.runbook("undelete", topic=topic)
    check_all(cluster, "after undelete", names, timer)


def restore(cluster: Cluster, key: str, timer: int) -> None:
    drill = cluster.drill
    names = list(produce(producer(cluster), JOBS, jobs("restored", 2)))
    cluster.esker("cluster", "recovery-point", "--max-age", "off")
    cluster.settings["gateway.groups.copy-interval"] = "1s"
    restart_gateways(cluster)
    wait("backups of the acks", partial(has_backups, cluster, PARTITIONS + 2), interval=1)
    # A restore uses only backups that are a second older than its recovery point.
    time.sleep(2)
    cluster.runbook("flush")
    drill.step("forward more timers, so that newer backups follow the recovery point")
    late = producer(cluster)
    for number in range(LATER_BACKUPS):
        expected = cluster.counter(BACKUPS) + 1
        produce(late, LATER, [Job(f"after-the-point-{number}")])
        wait("a backup", partial(has_backups, cluster, expected))
    drill.step("lose every node and every disk")
    cluster.lose_disks(cluster.nodes)
    restored = cluster.restored(key, zones={"metadata": "a", "gateway": "ab"})
    check_all(restored, "after the restore", names + list(produce(producer(restored), JOBS, jobs("new", 1))), timer)


def has_backups(cluster: Cluster, count: float) -> bool:
    return cluster.counter(BACKUPS) >= count


def check_all(cluster: Cluster, when: str, names: Sequence[str], timer: int) -> None:
    """Only `names` are unacknowledged. The timer at offset `timer` is pending, and is replaced by one that is due."""
    cluster.drill.step(f"consume {when}")
    check_group(ShareGroup(cluster.drill, cluster.client("red.worker"), SHARE_GROUP, JOBS, members=2), cluster.drill, when, names)
    check_subscription(cluster, when, names)
    wait("the share group to have no backlog", lambda: backlog_of(cluster, f"{JOBS}/{SHARE_GROUP}") == 0)
    pending, name = backlog_of(cluster, f"{LATER}/__esker_timers"), when.replace(" ", "-")
    forwarded = [record.key for record in kafka_load.read(cluster.client(), [(DUE, 0)])]
    produce(producer(cluster), LATER, [Job(name, headers={"esker.cancels": timer, "esker.delay.ms": 100})])
    check_topic(cluster, f"{when}: timers", DUE, [*set(forwarded), name])
    is_replaced = eventually(lambda: backlog_of(cluster, f"{LATER}/__esker_timers") == 2 - timer, TIMEOUT / 3)
    cluster.drill.holds(f"{when}: next year's timers are pending, and can be cancelled", pending == 3 - timer and is_replaced)


def backlog_of(cluster: Cluster, subscription: str) -> int | None:
    """None: a partition is unavailable."""
    return json.loads(cluster.esker("subscription", "describe", subscription, "--json"))["backlog"]


def check_once(drill: Drill, what: str, found: Iterable[str], expected: Sequence[str]) -> None:
    drill.none(f"{what} missing", sorted(set(expected) - set(found)), len(expected))
    drill.none(f"{what} repeated or unexpected", sorted(Counter(found) - Counter(expected)))


def check_group(group: ShareGroup, drill: Drill, when: str, names: Sequence[str]) -> None:
    if group.missing(names) and not group.received:
        raise Failed(f"{when}: the share group received nothing; last errors: {group.errors[-2:]}")
    group.stop()
    drill.errors(f"{when}: share group's errors", group.errors)
    check_once(drill, f"{when}: share group's records", group.received, names)


def check_subscription(cluster: Cluster, when: str, names: Sequence[str]) -> None:
    cluster.drill.step("consume the subscription")
    lines = cluster.esker("consume", JOBS, "--subscription", SUBSCRIPTION, "--to-end", "--format", "json", *cluster.login("red.worker"))
    check_once(cluster.drill, f"{when}: subscription's records", [json.loads(line)["key"] for line in lines.splitlines()], names)


def check_topic(cluster: Cluster, what: str, topic: str, expected: Sequence[str]) -> None:
    def keys() -> list[str]:
        return [record.key for record in kafka_load.read(cluster.client(), [(topic, 0)])]

    wait(f"{topic} to exist", lambda: cluster.attempt("topic", "describe", topic).returncode == 0)
    eventually(lambda: set(expected) <= set(keys()), interval=0.5)
    check_once(cluster.drill, what, keys(), expected)
