"""Share consumers of three libraries behind one interface. All acknowledge explicitly, and commit synchronously."""

import subprocess
import time
from collections.abc import Callable
from typing import NamedTuple, Protocol

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
POLL_SECONDS = 0.1


class Delivery(NamedTuple):
    partition: int
    offset: int
    # 1 for the first delivery.
    attempt: int
    value: bytes


class ShareError(Exception):
    """The library reported an error to the application."""


class Consumer(Protocol):
    def poll(self) -> list[Delivery]: ...

    def acknowledge(self, types: list[int]) -> None:
        """One type for each record of the last poll."""

    def close(self) -> None: ...


class Librdkafka:
    def __init__(self, bootstrap: str, group: str, topic: str, records_max: int) -> None:
        import confluent_kafka
        self.kafka = confluent_kafka
        self.consumer = confluent_kafka.ShareConsumer({
            "bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit", "max.poll.records": records_max,
            "check.crcs": True, "enable.metrics.push": False, "log_level": 0,
        })
        self.consumer.subscribe([topic])

    def poll(self) -> list[Delivery]:
        try:
            self.messages = list(self.consumer.poll(POLL_SECONDS))
        except self.kafka.KafkaException as error:
            raise ShareError(error) from error
        if errors := [each.error() for each in self.messages if each.error()]:
            raise ShareError(errors[0])
        return [Delivery(each.partition() or 0, each.offset() or 0, each.delivery_count() or 0, each.value() or b"")
                for each in self.messages]

    def acknowledge(self, types: list[int]) -> None:
        for message, kind in zip(self.messages, types, strict=True):
            self.consumer.acknowledge(message, self.kafka.AcknowledgeType(kind))
        if errors := [error for error in self.consumer.commit_sync().values() if error]:
            raise ShareError(errors[0])

    def close(self) -> None:
        self.consumer.close()


class Program:
    """java/Share.java or go/share: hosts consumers, and answers each line of input with `ok [RESULT ...]` or `error TEXT`."""

    def __init__(self, command: list[str]) -> None:
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.opened = 0

    def call(self, *words: object) -> list[str]:
        assert self.process.stdin and self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line.startswith("ok"):
            raise ShareError(line.strip() or "the program exited")
        return line.split()[1:]

    def open(self, bootstrap: str, group: str, topic: str, records_max: int) -> "Hosted":
        self.opened += 1
        self.call("open", self.opened, bootstrap, group, topic, records_max)
        return Hosted(self, self.opened)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Hosted(NamedTuple):
    program: Program
    number: int

    def poll(self) -> list[Delivery]:
        fields = (word.split(":") for word in self.program.call("poll", self.number))
        return [Delivery(int(partition), int(offset), int(attempt), bytes.fromhex(value)) for partition, offset, attempt, value in fields]

    def acknowledge(self, types: list[int]) -> None:
        self.program.call("ack", self.number, "".join(map(str, types)))

    def close(self) -> None:
        self.program.call("close", self.number)


Open = Callable[[str, str, str, int], Consumer]


def drain(consumers: list[Consumer], decide: Callable[[Delivery], int], done: Callable[[list[Delivery]], bool],
          patience: float) -> list[Delivery]:
    """Polls the consumers in turn until `done`, or until nothing has arrived for `patience` seconds."""
    found: list[Delivery] = []
    deadline = time.monotonic() + patience
    while not done(found) and time.monotonic() < deadline:
        for consumer in consumers:
            if polled := consumer.poll():
                consumer.acknowledge([decide(each) for each in polled])
                found += polled
                deadline = time.monotonic() + patience
    return found
