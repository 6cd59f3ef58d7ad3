"""Requests that only an old client or a recent one sends: sarama 1.38, and Kafka's Java client 4.4."""

import os
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import clients


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    yield "sarama 1.38 commits offsets (OffsetCommit v1)", partial(sarama_commits, ring)
    yield "sarama 1.38 lists topics (DescribeConfigs v0)", partial(sarama_lists_topics, ring)
    yield "java describes the metadata quorum", partial(java_quorum, ring)
    yield "java lists transactions by a pattern", partial(java_transactions, ring)
    yield "java finds the earliest offset that is not uploaded", partial(java_pending_upload, ring)
    yield "java subscribes by a pattern with the consumer protocol", partial(java_pattern, ring)


def output(*command: str) -> list[str]:
    run = subprocess.run(command, text=True, capture_output=True, timeout=3 * clients.PATIENCE)
    assert run.returncode == 0, run.stderr[:1000]
    return run.stdout.split()


def sarama(ring: Any, *arguments: str) -> list[str]:
    program = os.path.join(ring.node_folder, "go-sarama")
    if not os.path.isfile(program):
        raise clients.Skip("it needs Go, and the modules in go/go.mod")
    return output(program, ring.bootstrap, *arguments)


def java(ring: Any, *arguments: str) -> list[str]:
    return output(*clients.Java(ring).command[:-1], "Recent", ring.bootstrap, *arguments)


def sarama_commits(ring: Any) -> None:
    """The second consumer of the group continues after the first."""
    ring.run("topic", "create", "sarama-commits")
    for first in (0, 3):
        ring.run("produce", "sarama-commits", input=b"record\n" * 3)
        offsets = sarama(ring, "consume", "sarama-commits", "3")
        assert offsets == [str(first + number) for number in range(3)], offsets


def sarama_lists_topics(ring: Any) -> None:
    ring.run("topic", "create", "sarama-listed", "--partitions", "2", "--config", "retention.ms=86400001")
    listed = sarama(ring, "topics")
    assert "sarama-listed:2:86400001" in listed, listed


def java_quorum(ring: Any) -> None:
    leader, *voters = java(ring, "quorum")
    assert voters == [leader], f"leader {leader}, voters {voters}"


def java_transactions(ring: Any) -> None:
    listed = java(ring, "transactions", "listed-[ab]", "listed-a", "listed-b", "listed-c", "not-listed-a")
    # Behind a shared address every broker returns all transactions, and Java concatenates the lists.
    assert sorted(listed) == sorted(["listed-a", "listed-b"] * (len(ring.gateways) if ring.shared else 1)), listed


def java_pending_upload(ring: Any) -> None:
    """The open segment is not uploaded. Without a bucket, as in the cluster, nothing is pending."""
    ring.run("topic", "create", "pending-upload")
    ring.run("produce", "pending-upload", input=b"record\n" * 3)
    offset = java(ring, "pending-upload", "pending-upload")
    assert offset == ["-1" if ring.cluster else "0"], offset


def java_pattern(ring: Any) -> None:
    for topic in ("matched-a", "matched-b", "unmatched-a"):
        ring.run("topic", "create", topic)
        ring.run("produce", topic, input=b"record\n")
    assigned = java(ring, "subscribe", "matched-.*", "2")
    assert sorted(assigned) == ["matched-a-0", "matched-b-0"], assigned
