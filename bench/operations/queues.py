"""Steps of subscriptions, and the check that every unacked record and due timer arrives."""

import time

import topics
from harness.failure import PATIENCE, Failure, wait_for
from harness.script import Step
from model import FORWARD, Record, Subscription, Topic, is_whole
from wire import Message
from world import Skipped, World


def name_of(world: World, step: Step) -> str:
    return world.name(step.args.get("name", "s"))


def options(step: Step) -> list[str]:
    forms = {"filter": "--filter=tag = {}", "mode": "--mode={}", "from": "--from={}", "all-topics": "--all-topics"}
    return [form.format(step.args[key]) for key, form in forms.items() if key in step.args]


def subscribe(world: World, step: Step) -> None:
    topic, name = topics.ensure(world, step.target), name_of(world, step)
    if name in topic.subscriptions:
        world.once("subscribe again")
    world.change(topic.alias, "subscription", "create", f"{topic.name}/{name}", *options(step))
    if name in topic.subscriptions:
        raise Failure("a subscription is gone", f"{topic.name}/{name} could be created again")
    topic.subscriptions[name] = Subscription(set(world.filters.setdefault(name, set())))
    if step.args.get("from") == "earliest":
        topic.subscriptions[name].unacked = {record for record in topic.records if record.is_safe}
    note_filter(world, step)


def existing(world: World, step: Step) -> tuple[Topic, str, Subscription]:
    topic, name = world.get(step.target), name_of(world, step)
    if name not in topic.subscriptions:
        raise Skipped("no subscription")
    return topic, name, topic.subscriptions[name]


def note_filter(world: World, step: Step) -> None:
    _, name, subscription = existing(world, step)
    if tag := step.args.get("filter"):
        subscription.filters.add(tag)
        subscription.changed = time.time()
        world.filters[name].add(tag)


def alter(world: World, step: Step) -> None:
    topic, name, _ = existing(world, step)
    world.change(topic.alias, "subscription", "alter", f"{topic.name}/{name}", *options(step))
    note_filter(world, step)
    for other in world.topics:
        if "all-topics" in step.args and "filter" in step.args and name in other.subscriptions:
            other.subscriptions[name].filters.add(step.args["filter"])


def discard_timers(world: World, step: Step) -> None:
    topic = world.get(step.target)
    if not topic.ever(FORWARD):
        raise Skipped("no timers")
    world.change(topic.alias, "subscription", "delete", f"{topic.name}/__esker_timers")
    topic.due, topic.discarded = set(), time.time()
    for record in topic.records:
        record.pending = False


def unsubscribe(world: World, step: Step) -> None:
    topic, name, _ = existing(world, step)
    world.change(topic.alias, "subscription", "delete", f"{topic.name}/{name}")
    del topic.subscriptions[name]


def skip(world: World, step: Step) -> None:
    topic, name, subscription = existing(world, step)
    if not (record := min(subscription.unacked, key=lambda each: each.message.id, default=None)):
        raise Skipped("no backlog")
    world.change(topic.alias, "subscription", "skip", f"{topic.name}/{name}", f"--partition={record.partition}",
                 f"--offset={record.offset}")
    subscription.unacked.remove(record)


def reset(world: World, step: Step) -> None:
    topic, name, subscription = existing(world, step)
    to = step.args.get("to", "latest")
    world.change(topic.alias, "subscription", "reset", f"{topic.name}/{name}", f"--to={to}")
    subscription.unacked = subscription.unacked | {record for record in topic.records if record.is_safe} if to == "earliest" else set()
    subscription.rejected, subscription.changed = set(), time.time()


def redrive(world: World, step: Step) -> None:
    topic, name, _ = existing(world, step)
    topics.attempt(world, topic, "subscription", "redrive", f"{topic.name}/{name}")


def consume(world: World, step: Step) -> None:
    if name_of(world, step) not in topics.ensure(world, step.target).subscriptions:
        subscribe(world, Step("subscribe", step.target, step.args | {"from": "earliest"}))
        world.advance()
    topic, name, subscription = existing(world, step)
    if not subscription.unacked:
        raise Skipped("no backlog")
    receive(world, topic, name, step.args.get("then", "ack"), f"--max={min(len(subscription.unacked), int(step.args.get('max', 100)))}")


def receive(world: World, topic: Topic, name: str, then: str, limit: str, seconds: float = 2) -> bool:
    """Returns whether the consumer reached its limit. It prints a record before it settles it, so it can be interrupted."""
    settle = {"ack": [], "nack": ["--nack"], "reject": ["--reject=test"]}[then]
    result = world.site.main.run("consume", topic.name, "--subscription", name, "--format=json", limit, *settle, seconds=seconds)
    subscription, received = topic.subscriptions[name], set()
    for each in result.documents():
        key, value = (each[part] and each[part].encode() for part in ("key", "value"))
        topic.check_message(Message(0, key, value, {header: text.encode() for header, text in each["headers"]}))
        received.add((each["partition"], each["offset"]))
    world.site.log(f"{world.prefix}   {name} received {sorted(received)} {result.err.strip()}")
    records = {record for record in subscription.unacked | subscription.rejected if (record.partition, record.offset) in received}
    if then != "nack":
        subscription.unacked -= records
        subscription.rejected = subscription.rejected | records if then == "reject" else subscription.rejected - records
    return result.ok


def read_target(world: World, name: str) -> list[Message]:
    if (partitions := world.main.metadata(name, world.main.any_broker()).topics[0].partitions):
        world.targets.setdefault(name, time.time())
    return [message for index in range(len(partitions)) for message in world.main.read(name, index).messages.values()]


def absent(records: set[Record], copies: list[Message]) -> set[Record]:
    by_id = {copy.id: copy for copy in copies}
    return {record for record in records if not is_whole(record.message, by_id.get(record.message.id))}


def drain(world: World, topic: Topic, name: str) -> None:
    subscription, target, deadline = topic.subscriptions[name], f"{topic.name}.dlq", time.monotonic() + PATIENCE
    seconds = 2
    while subscription.unacked or subscription.rejected:
        # A dead letter that is too large waits for this.
        if min(world.main.partition_counts(target)) > 0:
            world.main.configure(target, {"max.message.bytes": topics.ANY_SIZE})
        is_empty = receive(world, topic, name, "ack", "--to-end", seconds)
        letters = [each for each in read_target(world, target) if each.headers.get("__dlq.errors.group") == name.encode()]
        subscription.unacked, subscription.rejected = absent(subscription.unacked, letters), absent(subscription.rejected, letters)
        if (owed := subscription.unacked or subscription.rejected) and (is_empty or time.monotonic() > deadline):
            kind = "an unacked record is never delivered" if subscription.unacked else "a rejected record is not a whole dead letter"
            raise Failure(kind if is_empty else "a subscription is stuck", f"{topic.name}/{name}: {owed}; {why_stuck(world, topic, name)}")
        seconds *= 2


def check_timers(world: World, topic: Topic) -> None:
    def late() -> set[Record]:
        return absent(topic.due, [copy for name in [*topic.ever(FORWARD), f"{topic.name}.dlq"] for copy in read_target(world, name)])

    if topic.due:
        topics.alter(world, Step("alter", topic.alias, {FORWARD: "due", "cleanup.policy": "delete"}))
        try:
            wait_for("a due timer is never forwarded", late, lambda records: not records, 2)
        except Failure as failure:
            raise Failure(failure.kind, f"{failure.detail}; {why_stuck(world, topic, '__esker_timers')}") from None


def why_stuck(world: World, topic: Topic, name: str) -> str:
    return " ".join(world.site.main.run("subscription", "why-stuck", f"{topic.name}/{name}").out.split())
