"""Steps of group members: `join`, `leave`, `member-commit`, `member-end`. A target is `PROTOCOL/MEMBER`, or `PROTOCOL`.

The brokers may assign different partitions. Each result is therefore a function of the broker's own assignments, and Kafka
validates that function."""

import uuid

import producers
from harness.client import Client, error_name
from harness.script import Step
from kafka.protocol.admin import CreateTopicsRequest, IncrementalAlterConfigsRequest
from kafka.protocol.consumer import OffsetCommitRequest, OffsetFetchRequest
from kafka.protocol.producer import AddOffsetsToTxnRequest, TxnOffsetCommitRequest
from rebalance import PARTITIONS, SESSION_MS, ClassicGroup, ConsumerGroup, Group, Member
from world import NotApplicable, Producer, World

GROUP_RESOURCE = 32


def create(client: Client, protocol: str, name: str) -> Group:
    topics = [{"name": name, "num_partitions": PARTITIONS, "replication_factor": -1}]
    topic = client.call(client.any_broker, CreateTopicsRequest, 7, {"topics": topics, "timeout_ms": 60_000}, lambda each: each.topics[0])
    group = (ClassicGroup if protocol == "classic" else ConsumerGroup)(client, name, topic.topic_id.bytes)
    configs = [{"name": "consumer.session.timeout.ms", "config_operation": 0, "value": str(SESSION_MS)}]
    resources = [{"resource_type": GROUP_RESOURCE, "resource_name": name, "configs": configs}]
    altered = group.call(IncrementalAlterConfigsRequest, 1, {"resources": resources}, pick=lambda each: each.responses[0])
    group.expect("the result of setting a group config", error_name(altered.error_code), "NONE")
    return group


def join(world: World, step: Step) -> None:
    protocol, name = step.target.split("/")
    if protocol not in world.groups:
        unique = world.name(uuid.uuid4().hex[:8])
        world.groups[protocol] = [create(client, protocol, unique) for client in world.writable]
    for group in world.groups[protocol]:
        if name in group.members:
            raise NotApplicable
        group.join(name, Member(name if "static" in step.args else None))
    count_rebalance(world, protocol)


def leave(world: World, step: Step) -> None:
    protocol, name = step.target.split("/")
    if protocol not in world.groups or name not in world.groups[protocol][0].members:
        raise NotApplicable
    for group in world.groups[protocol]:
        group.leave(name, by_admin="by" in step.args)
    count_rebalance(world, protocol)


def count_rebalance(world: World, protocol: str) -> None:
    world.counts[f"rebalance during a transaction: {protocol}"] += protocol in world.group_producers


def transaction(world: World, protocol: str, version: str) -> Producer:
    """A group has at most one open transaction."""
    if protocol not in world.group_producers:
        name = world.groups[protocol][0].name
        producer = world.group_producers[protocol] = Producer(name, implicit=version == "v2")
        for client in world.writable:
            producer.identity[client] = producers.init(client, producer)
            if not producer.implicit:
                fields = producers.identify(client, producer) | {"group_id": name}
                client.call(producers.coordinator(client, producer), AddOffsetsToTxnRequest, 3, fields)
    return world.group_producers[protocol]


def expected_result(group: Group, name: str, age: int, partitions: set[int], is_transactional: bool) -> str:
    if name not in group.members:
        return "UNKNOWN_MEMBER_ID"
    since = group.members[name].history[-1 - age:]
    if len(since) == 1 or (isinstance(group, ConsumerGroup) and all(partitions <= owned for _, owned in since)):
        return "NONE"
    return "ILLEGAL_GENERATION" if is_transactional or isinstance(group, ClassicGroup) else "STALE_MEMBER_EPOCH"


def commit(world: World, step: Step) -> None:
    """Commits with the epoch that the member had `age` rebalances ago. With `by`, in the group's transaction."""
    protocol, name = step.target.split("/")
    groups = world.groups.get(protocol)
    if not groups or name not in groups[0].former | groups[0].members:
        raise NotApplicable
    producer = transaction(world, protocol, step.args["by"]) if "by" in step.args else None
    age, offsets = int(step.args.get("age", 0)), {int(index): int(step.args["offset"]) for index in step.args["partitions"]}
    partitions = [{"partition_index": index, "committed_offset": offset} for index, offset in offsets.items()]
    for group in groups:
        member = (group.former | group.members)[name]
        epoch = member.history[-1 - age:][0][0]
        fields = group.identify(member) | {"topics": [{"name": group.name, "partitions": partitions}]}
        if producer:
            fields |= producers.identify(group.client, producer) | {"generation_id": epoch}
            message, version = TxnOffsetCommitRequest, 5 if producer.implicit else 3
        else:
            message, version, fields["generation_id_or_member_epoch"] = OffsetCommitRequest, 9, epoch
        results = group.call(message, version, fields, pick=lambda each: each.topics[0].partitions, code=lambda each: each[0].error_code)
        expected = expected_result(group, name, age, set(offsets), bool(producer))
        group.expect("the result of a member's commit", {error_name(each.error_code) for each in results}, {expected})
        if expected == "NONE":
            group.pending = {index: offset for index, offset in group.pending.items() if index not in offsets}
            (group.pending if producer else group.committed).update(offsets)
        check_offsets(group)
    world.counts[f"member-commit: {protocol}, {'current' if epoch == member.epoch else 'older'} epoch, {expected}"] += 1


def end(world: World, step: Step) -> None:
    if step.target not in world.group_producers:
        raise NotApplicable
    producer, commits = world.group_producers.pop(step.target), "abort" not in step.args
    world.both("the result of EndTxn", lambda client: producers.end_request(client, producer, commits))
    producers.wait_for_state(world, producer, "CompleteCommit" if commits else "CompleteAbort")
    for group in world.groups[step.target]:
        group.committed.update(group.pending if commits else {})
        group.pending.clear()
        check_offsets(group)


def check_offsets(group: Group) -> None:
    topics = [{"name": group.name, "partition_indexes": list(group.committed)}]
    found = group.call(OffsetFetchRequest, 7, {"group_id": group.name, "topics": topics}).topics[0].partitions
    group.expect("a committed offset of a member", {each.partition_index: each.committed_offset for each in found}, group.committed)
