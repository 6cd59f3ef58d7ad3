"""To Esker, back, and to Esker again under load, with each command killed after each step and each permission missing in turn."""

import fcntl
import itertools
import os
import re
import select
import shlex
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from cases import transact
from confluent_kafka import KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from harness.failure import PATIENCE, Failure, wait_for
from scene import Scene, expect, expect_records
from settings import acl, allow
from side import Side

ORDERS, LEDGER, GROUP, PASSWORD = "trip-orders", "trip-ledger", "trip-billing", "example-password"
TOPICS = {ORDERS: 2, LEDGER: 1}
RESOURCES = {"topic": ("TOPIC", "trip-", "PREFIXED"), "group": ("GROUP", "trip-", "PREFIXED"),
             "cluster": ("BROKER", "kafka-cluster", "LITERAL")}
ON_TARGET = {"topic:trip-*": "read,alter,describe-configs,alter-configs", "group:trip-*": "read", "group:esker-mirror-*": "read",
             "cluster": "alter,describe-configs,alter-configs"}
# The permissions that each command needs at the source, and on the target.
NEEDS = {
    "promote": (["topic DESCRIBE_CONFIGS", "group READ", "cluster ALTER", "cluster DESCRIBE_CONFIGS"],
                ["topic:trip-* read", "topic:trip-* alter", "topic:trip-* describe-configs", "group:trip-* read",
                 "cluster alter", "cluster alter-configs"]),
    "promote --cancel": (["cluster ALTER"], ["topic:trip-* alter"]),
    "failover --yes": ([], ["topic:trip-* alter"]),
    "back": (["topic READ", "topic WRITE", "topic DESCRIBE_CONFIGS", "cluster ALTER"], ["topic:trip-* read", "group:esker-mirror-* read"]),
    "back --finish": (["topic READ", "topic WRITE", "topic DESCRIBE_CONFIGS", "group READ", "cluster ALTER"],
                      ["topic:trip-* read", "topic:trip-* alter", "group:trip-* describe", "group:esker-mirror-* read"]),
    "adopt": (["topic READ"], ["topic:trip-* read", "topic:trip-* alter"]),
}
STEPS = {"promote": 5, "promote --cancel": 2, "failover --yes": 1, "back": 3, "back --finish": 4, "adopt": 1}
FENCE_STEP = 3
# The native API enforces ACLs.
SECURED = {"gateway.quic.login": ["scram-sha-256", "scram-sha-512"], "gateway.groups.consumer-session-timeout": "15s"}


def at_source(kind: str, user: str, operation: str, host: str = "*") -> list[Any]:
    resource, name, pattern = RESOURCES[kind]
    return acl(resource, name, user, operation, pattern, host=host)


def acls(side: Side) -> set[str]:
    everything: list[Any] = [ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY]
    return set(map(repr, side.admin.describe_acls(AclBindingFilter(*everything)).result(PATIENCE)))


class Load:
    """A producer that keeps trying, whether its cluster accepts records or not."""

    def __init__(self, side: Side, name: str) -> None:
        self.side, self.values, self.turn = side, (f"{name} {number}" for number in itertools.count()), threading.Lock()
        self.acked: list[tuple[int, int, bytes]] = []
        self.outcomes: list[bool] = []

    def run(self, done: threading.Event) -> None:
        settings = {"enable.idempotence": False, "retries": 0}
        producer = self.side.producer(settings)
        while not done.wait(0.1):
            with self.turn:
                try:
                    for index in range(10):
                        producer.produce(ORDERS, next(self.values), partition=index % 2, on_delivery=self.delivered)
                    producer.flush(PATIENCE)
                except KafkaException:
                    # librdkafka remembers an authorization error.
                    producer.flush(PATIENCE)
                    producer = self.side.producer(settings)

    def delivered(self, error: Any, message: Any) -> None:
        if not error:
            self.acked.append((message.partition(), message.offset(), message.value()))
        self.outcomes.append(not error)

    def is_accepted(self) -> bool:
        """Whether the cluster acknowledges a record that is sent from now on."""
        first = len(self.outcomes) + 10
        return any(wait_for("a producer gets no response", lambda: self.outcomes[first:], lambda found: len(found) >= 10))


class Trip:
    """`run` and the applications have all permissions. The commands run as `mover` at the source and `operator` on the target."""

    def __init__(self, scene: Scene) -> None:
        self.scene, self.file, self.password = scene, scene.directory / "operator.toml", scene.directory / "password"
        self.connect = [*scene.connect, "--user", "operator", "--password-file", str(self.password)]
        scene.connect += ["--cert", str(scene.cluster.ca.parent / "admin.pem"), "--key", str(scene.cluster.ca.parent / "admin.key")]
        self.old, self.new = Load(scene.old, "Kafka"), Load(scene.new, "Esker")
        self.kills, self.denials, self.numbers = 0, 0, itertools.count()

    def prepare(self) -> None:
        scene, old = self.scene, self.scene.old
        for topic, partitions in TOPICS.items():
            old.create(topic, partitions, replicas=1)
        user = UserScramCredentialUpsertion("mover", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), PASSWORD.encode())
        old.admin.alter_user_scram_credentials([user])["mover"].result(PATIENCE)
        transact(old, LEDGER, 1, range(2))
        self.commit(old)
        self.password.write_text(PASSWORD)
        self.file.write_text('source = "{}:{}"\n'.format(*scene.source.scram[1]) + 'name = "trip"\ntopics = "trip-*"\ngroups = "trip-*"\n'
                             'acls = "add"\nlogin = "SCRAM-SHA-512"\nuser = "mover"\npassword-file = "password"\n')
        scene.esker("user", "set", "operator", "--new-password-file", str(self.password))
        for resource, operations in ON_TARGET.items():
            scene.esker("acl", "allow", "User:operator", operations, resource)
        scene.configure("trip")
        scene.run()
        scene.catch_up(*TOPICS)

        # The user sees topics without ACLs, as it would by a role. That must not make `promote` open them to everyone.
        self.grant(at_source("cluster", "ANONYMOUS", "ALL"), at_source("cluster", "mover", "ALTER"))
        self.grant(at_source("cluster", "mover", "DESCRIBE_CONFIGS"))
        self.is_rejected("promote", "source-allows-everyone")
        self.revoke(at_source("cluster", "mover", "ANY"))

        self.grant(at_source("topic", "ANONYMOUS", "ALL"), at_source("group", "ANONYMOUS", "ALL"))
        for line in self.check():
            words = shlex.split(line)
            scene.tool(old, "AclCommand", *words[words.index("--add"):])
        wait_for("one round of grants is not enough", self.check, lambda lines: not lines)
        scene.tool(old, "ConfigCommand", "--alter", "--user", "ann", "--add-config", "producer_byte_rate=1000000")

    def check(self) -> list[str]:
        command = [self.scene.cluster.esker, "mirror", "check", self.file, *self.scene.connect]
        printed = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE).stdout
        expect("check prints a request of the broker", "Request(" in printed, False)
        return [line for line in printed.splitlines() if line.startswith("kafka-acls.sh")]

    def grant(self, *bindings: list[Any]) -> None:
        allow(self.scene.old, *bindings)
        self.settle()

    def revoke(self, binding: list[Any]) -> None:
        for future in self.scene.old.admin.delete_acls([AclBindingFilter(*binding)]).values():
            future.result(PATIENCE)
        self.settle()

    def settle(self) -> None:
        """Waits until the broker has applied all earlier changes of its metadata."""
        value = str(1000 + next(self.numbers))
        self.scene.old.alter("barrier", {"retention.ms": value})
        wait_for("Kafka does not apply a change", lambda: self.scene.old.configs("barrier")["retention.ms"], value.__eq__)

    def commit(self, side: Side) -> int:
        consumer, offset = side.consumer(GROUP), side.offsets(ORDERS)[1]
        consumer.commit(offsets=[TopicPartition(ORDERS, 0, offset)], asynchronous=False)
        consumer.close()
        return offset

    def expect_offset(self, side: Side, offset: int) -> None:
        consumer = side.consumer(GROUP)
        expect("the group has another offset", consumer.committed([TopicPartition(ORDERS, 0)], PATIENCE)[0].offset, offset)
        consumer.close()

    def words(self, command: str) -> list[str]:
        verb, *options = command.split()
        file = [] if verb == "failover" else [str(self.file)]
        return [str(self.scene.cluster.esker), "mirror", verb, *file, "trip-*", *options, *self.connect]

    def run(self, command: str, status: int = 0) -> str:
        done = subprocess.run(self.words(command), capture_output=True, text=True, timeout=2 * PATIENCE)
        with (self.scene.directory / "commands.log").open("a") as log:
            log.write(f"$ {command}\n{done.stderr}")
        if done.returncode != status:
            raise Failure(f"`{command}` exits with {done.returncode}", done.stderr)
        return done.stderr

    def state(self) -> object:
        self.settle()
        return acls(self.scene.old), acls(self.scene.new), [line["state"] for line in self.scene.attempt("status")[1]]

    def expect_one_writable(self) -> None:
        # A record at the source would take the place of one that `back` has yet to copy, so Kafka is only asked.
        self.settle()
        described = self.scene.old.admin.describe_topics(TopicCollection([ORDERS]), include_authorized_operations=True)
        if AclOperation.WRITE in described[ORDERS].result(PATIENCE).authorized_operations:
            expect("both clusters accept records", self.new.is_accepted(), False)

    def is_rejected(self, command: str, reason: str = "lacks|AUTHORIZATION_FAILED|requires|not allowed") -> None:
        before = self.state()
        for option in (" --dry-run", ""):
            printed = self.run(command + option, 1)
            if "step 1" in printed or not re.search(reason, printed.splitlines()[-1]):
                raise Failure(f"`{command}` fails too late, or for another reason", printed)
        expect(f"`{command}` fails after a change", self.state(), before)

    @contextmanager
    def lacking(self, kind: str, operation: str) -> Iterator[None]:
        self.revoke(at_source(kind, "mover", operation))
        yield
        self.grant(at_source(kind, "mover", operation))

    def deny_each(self, command: str) -> None:
        for kind, operation in map(str.split, NEEDS[command][0]):
            with self.lacking(kind, operation):
                self.is_rejected(command)
                # The same with the permission to look.
                if operation == "ALTER" or (kind, command) == ("group", "back --finish"):
                    self.grant(at_source(kind, "mover", "DESCRIBE"))
                    self.is_rejected(command)
                    self.revoke(at_source(kind, "mover", "DESCRIBE"))
        for resource, operations in map(str.split, NEEDS[command][1]):
            self.scene.esker("acl", "deny", "User:operator", operations, resource)
            self.is_rejected(command)
            self.scene.esker("acl", "delete", "--principal", "User:operator", "--resource", resource)
            self.scene.esker("acl", "allow", "User:operator", ON_TARGET[resource], resource)
        self.denials += sum(map(len, NEEDS[command]))
        self.expect_one_writable()

    def kill_after(self, command: str, step: int) -> None:
        """The output goes to a pipe that holds one write, so the command blocks while it announces the next step."""
        if step > STEPS[command]:
            return
        if command == "promote":
            self.grant(at_source("topic", f"reader-{next(self.numbers)}", "READ"))
        before, planned = self.state(), self.run(f"{command} --dry-run")
        expect("a dry run changes something", self.state(), before)
        expect(f"`{command}` has other steps", len(re.findall("^step", planned, re.MULTILINE)), STEPS[command])
        reader, writer = os.pipe2(os.O_DIRECT)
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 1)
        process, printed = subprocess.Popen(self.words(command), stdout=writer, stderr=writer), ""
        os.close(writer)
        try:
            while not re.search(rf"^step {step} of(?s:.*)^(step|trip-|the source has)", printed, re.MULTILINE):
                if not select.select([reader], [], [], PATIENCE)[0] or not (text := os.read(reader, 4096)):
                    raise Failure(f"`{command}` does not finish step {step}", printed)
                printed += text.decode()
        finally:
            process.kill()
            process.wait()
            os.close(reader)
        made, announced = (re.findall(r"^  w\w+ (.*)", re.sub(r"\d+ offsets?", "offsets", text), re.M) for text in (printed, planned))
        expect("the dry run prints other changes", announced[:len(made)], made)
        self.kills += 1
        self.expect_one_writable()

    def there(self, step: int) -> None:
        wait_for("Kafka accepts no record", self.old.is_accepted, bool)
        offset = self.commit(self.scene.old)
        self.scene.mirror("status", "--wait", f"{PATIENCE}s")
        if step == 1:
            self.grant(at_source("topic", "reader", "READ"))
            self.deny_each("promote")
        if step <= STEPS["promote --cancel"]:
            self.kill_after("promote", FENCE_STEP)
            if step == 1:
                self.deny_each("promote --cancel")
            self.kill_after("promote --cancel", step)
            self.run("promote --cancel")
            wait_for("Kafka accepts no record after --cancel", self.old.is_accepted, bool)
        self.kill_after("promote", step)
        self.run("promote")
        self.arrive()
        self.expect_offset(self.scene.new, offset)

    def arrive(self) -> None:
        wait_for("Esker accepts no record", self.new.is_accepted, bool)
        expect("Kafka accepts records after the promotion", self.old.is_accepted(), False)
        self.expect_acked(self.scene.new)

    def back(self, step: int) -> None:
        scene = self.scene
        # The log ends with a marker, which differs from the one that `back` writes.
        transact(scene.new, LEDGER, 1, [step])
        offset = self.commit(scene.new)
        if step == 1:
            self.deny_each("back")
            self.deny_each("back --finish")
        with self.old.turn:
            if step == 2:
                self.undo_back()
            if step == 3:
                self.kill_after("back", 1)
            if step > STEPS["back --finish"]:
                self.follow_back()
            self.kill_after("back --finish", step)
            self.run("back --finish")
        wait_for("Kafka accepts no record after the way back", self.old.is_accepted, bool)
        self.expect_one_writable()
        self.expect_acked(scene.old)
        self.expect_offset(scene.old, offset)
        self.is_rejected("promote", "adopt")
        scene.refusal("status", "--wait", "24h")
        if step == 1:
            self.deny_each("adopt")
        self.kill_after("adopt", step)
        self.run("adopt")
        scene.esker("group", "delete", GROUP)

    def undo_back(self) -> None:
        """No plan can tell whether an ACL for one host applies."""
        with self.lacking("topic", "WRITE"):
            self.grant(elsewhere := at_source("topic", "mover", "WRITE", "127.255.255.254"))
            before = self.state()
            expect("`back` does not report its undo", "were undone" in self.run("back --finish", 1), True)
            expect("`back` does not undo its changes", self.state(), before)
            self.revoke(elsewhere)

    def follow_back(self) -> None:
        def start() -> subprocess.Popen[bytes]:
            end, process = self.scene.new.offsets(ORDERS)[1], self.scene.spawn("back", *self.words("back"))
            wait_for("`back` does not copy", lambda: self.scene.old.offsets(ORDERS)[1], lambda found: found > end, pause_max=1)
            return process

        self.kill_after("back", 2)
        start().kill()
        self.kills += 1
        self.expect_one_writable()
        process = start()
        expect("status does not show `back`", "`back` is copying" in self.scene.mirror("status"), True)
        self.run("back --finish")
        expect("`back` does not end after --finish", process.wait(PATIENCE), 0)

    def fail_over(self) -> None:
        """From a promotion that has copied every record."""
        self.scene.mirror("status", "--wait", f"{PATIENCE}s")
        self.kill_after("promote", FENCE_STEP + 1)
        self.deny_each("failover --yes")
        self.kill_after("failover --yes", 1)
        self.run("failover --yes")
        self.arrive()

    def expect_acked(self, side: Side) -> None:
        acked = {*self.old.acked, *self.new.acked}
        stored = [(index, record[0], record[4]) for (_, index), each in side.read({ORDERS: 2}).items() for record in each]
        expect("acked records are not at their offsets", acked - set(stored), set())
        expect("records are duplicated", len({value for *_, value in stored}), len(stored))
        expect_records("transactions", self.scene.new.read({LEDGER: 1}), self.scene.old.read({LEDGER: 1}))


def round_trip(scene: Scene) -> str:
    trip, done, rounds = Trip(scene), threading.Event(), max(STEPS.values())
    scene.old.create("barrier", replicas=1)
    trip.prepare()
    with ThreadPoolExecutor() as pool:
        loads = [pool.submit(load.run, done) for load in (trip.old, trip.new)]
        try:
            for step in range(1, rounds + 1):
                trip.there(step)
                trip.back(step)
            trip.fail_over()
        finally:
            done.set()
            for load in loads:
                load.result()
    scene.mirror("verify")
    return (f"{rounds} round trips and a failover keep {len(trip.old.acked)} records acked by Kafka and {len(trip.new.acked)} by Esker "
            f"at their offsets; {trip.kills} kills, {trip.denials} missing permissions")
