"""One group on one broker, and the client side of both rebalance protocols."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

from harness.client import GROUP, Client, error_name
from harness.failure import Failure, wait_for
from heartbeat import REBALANCE_TIMEOUT_MS, ConsumerGroupHeartbeatRequest
from kafka.protocol.consumer import HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest
from kafka.protocol.consumer.metadata import ConsumerProtocolSubscription

PARTITIONS = 4
# Members send heartbeats only during a rebalance.
SESSION_MS = 1_800_000


@dataclass
class Member:
    instance: str | None
    id: str = ""
    epoch: int = 0
    owned: frozenset[int] = frozenset()
    # The epoch or generation and the partitions after each rebalance.
    history: list[tuple[int, frozenset[int]]] = field(default_factory=list)


class Group:
    """The group and its topic have the same name. `join` and `leave` return when the rebalance is complete."""

    def __init__(self, client: Client, name: str, topic_id: bytes) -> None:
        self.client, self.name, self.topic_id = client, name, topic_id
        self.members: dict[str, Member] = {}
        self.former: dict[str, Member] = {}
        # The offsets that the broker must have, and those of the open transaction.
        self.committed = dict.fromkeys(range(PARTITIONS), -1)
        self.pending: dict[int, int] = {}

    def join(self, name: str, member: Member) -> None:
        raise NotImplementedError

    def leave(self, name: str, by_admin: bool) -> None:
        raise NotImplementedError

    def identify(self, member: Member) -> dict[str, Any]:
        return {"group_id": self.name, "member_id": member.id, "group_instance_id": member.instance}

    def call(self, message: Any, version: int, fields: dict[str, Any], **options: Any) -> Any:
        return self.client.call(self.client.coordinator(GROUP, self.name), message, version, fields, **options)

    def expect(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            raise Failure(f"{self.client.name}: {what} is wrong", f"{found}, expected {expected}; members: {self.members}")

    def remove(self, member: Member, by_admin: bool) -> None:
        identity = {"member_id": "" if by_admin and member.instance else member.id, "group_instance_id": member.instance}
        response = self.call(LeaveGroupRequest, 4, {"group_id": self.name, "members": [identity]})
        self.expect("the result of LeaveGroup", [error_name(each.error_code) for each in (response, *response.members)], ["NONE"] * 2)


class ConsumerGroup(Group):
    def join(self, name: str, member: Member) -> None:
        member.id, self.members[name] = uuid.uuid4().hex, member
        self.heartbeat(member)
        self.reconcile()

    def leave(self, name: str, by_admin: bool) -> None:
        member = self.former[name] = self.members.pop(name)
        if by_admin:
            self.remove(member, by_admin)
        else:
            member.epoch = -1
            self.heartbeat(member)
        if self.members:
            self.reconcile()

    def heartbeat(self, member: Member) -> None:
        fields = {"epoch": member.epoch, "topic": self.name, "topic_id": self.topic_id, "owned": member.owned}
        response = self.call(ConsumerGroupHeartbeatRequest, 1, self.identify(member) | fields)
        self.expect("the result of ConsumerGroupHeartbeat", error_name(response.error_code), "NONE")
        member.epoch, member.owned = response.epoch, member.owned if response.assignment is None else response.assignment
        owned = sorted(partition for each in self.members.values() for partition in each.owned)
        self.expect("the list of owned partitions", owned, sorted(set(owned)))

    def reconcile(self) -> None:
        members = self.members.values()

        def is_balanced() -> bool:
            for member in members:
                self.heartbeat(member)
            sizes = [len(member.owned) for member in members]
            return len({member.epoch for member in members}) == 1 and sum(sizes) == PARTITIONS and max(sizes) - min(sizes) <= 1

        wait_for(f"{self.client.name}: a group does not become balanced", is_balanced, bool)
        for member in members:
            member.history.append((member.epoch, member.owned))


class ClassicGroup(Group):
    def join(self, name: str, member: Member) -> None:
        if not member.instance:
            response = self.join_request(member)
            self.expect("the result of a first JoinGroup", error_name(response.error_code), "MEMBER_ID_REQUIRED")
            member.id = response.member_id
        self.members[name] = member
        self.rebalance()

    def leave(self, name: str, by_admin: bool) -> None:
        self.former[name] = self.members.pop(name)
        self.remove(self.former[name], by_admin)
        if self.members:
            self.rebalance()

    def join_request(self, member: Member) -> Any:
        """Blocks until all members have joined, so it has its own connection. A member rejoins when its heartbeat says so."""
        subscription = bytes(ConsumerProtocolSubscription(version=0, topics=[self.name], user_data=b"").encode())
        fields = {"session_timeout_ms": SESSION_MS, "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS, "protocol_type": "consumer",
                  "protocols": [{"name": "range", "metadata": subscription}]}
        with closing(Client(self.client.name, self.client.brokers)) as client:
            route, identity = client.coordinator(GROUP, self.name), self.identify(member)
            if member.history:
                beat = identity | {"generation_id": member.epoch}
                error = wait_for(f"{client.name}: a rebalance does not start",
                                 lambda: client.call(route, HeartbeatRequest, 4, beat).error_code, bool)
                self.expect("the result of Heartbeat", error_name(error), "REBALANCE_IN_PROGRESS")
            return client.call(route, JoinGroupRequest, 7, identity | fields)

    def rebalance(self) -> None:
        members = list(self.members.values())
        with ThreadPoolExecutor(len(members)) as pool:
            responses = list(pool.map(self.join_request, members))
        first, ids = responses[0], sorted(response.member_id for response in responses)
        if previous := max(member.epoch for member in members):
            self.expect("the generation", first.generation_id, previous + 1)
        for index, (member, response) in enumerate(zip(members, responses, strict=True)):
            member.id, member.epoch = response.member_id, response.generation_id
            member.owned = frozenset(range(index, PARTITIONS, len(members)))
            found = (error_name(response.error_code), member.epoch, response.leader, sorted(each.member_id for each in response.members))
            self.expect("the result of JoinGroup", found, ("NONE", first.generation_id, first.leader, ids * (member.id == first.leader)))
        assignments = [{"member_id": member.id, "assignment": bytes(member.owned)} for member in members]
        for member in sorted(members, key=lambda each: each.id != first.leader):
            fields = {"generation_id": member.epoch, "assignments": assignments if member.id == first.leader else []}
            synced = self.call(SyncGroupRequest, 4, self.identify(member) | fields)
            self.expect("the result of SyncGroup", (error_name(synced.error_code), synced.assignment), ("NONE", bytes(member.owned)))
            member.history.append((member.epoch, member.owned))
