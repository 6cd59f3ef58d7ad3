"""A source whose log holds the message formats of Kafka before 0.11. Kafka's own library writes that log."""

from pathlib import Path
from typing import Any

from harness.failure import wait_for
from scene import Scene, expect, expect_records
from side import Side, output

TOPIC = "old-history"


def read(side: Side) -> dict[tuple[str, int], list[Any]]:
    """librdkafka reports a missing timestamp as 0 or -1, with a type that depends on the format."""
    return {key: [(offset, time if time[1] > 0 else None, *rest) for offset, time, *rest in records]
            for key, records in side.read({TOPIC: 1}).items()}


def old_formats(scene: Scene) -> str:
    source, segment = scene.source, scene.source.data(1) / f"{TOPIC}-0" / f"{0:020}.log"
    scene.old.create(TOPIC, 1, {"cleanup.policy": "compact"}, replicas=1)
    wait_for("Kafka creates no segment", segment.exists, bool)
    source.processes[1].terminate()
    source.processes.pop(1).wait()
    count = int(output("java", "-cp", f"{scene.args.tools}/*", Path(__file__).with_name("OldLog.java"), segment).split()[-1])
    # Kafka then rebuilds the indexes.
    (source.data(1) / ".kafka_cleanshutdown").unlink()
    source.start()
    wanted = read(scene.old)
    expect("Kafka returns other records", len(wanted[TOPIC, 0]), count)

    scene.configure("old")
    scene.mirror("check")
    first = scene.run()
    scene.catch_up(TOPIC)
    expect_records("converted records", read(scene.new), wanted)
    first.terminate()
    first.wait()
    # The next process compares the last converted record with the source.
    scene.old.write(TOPIC, ["new"])
    scene.run()
    scene.catch_up(TOPIC)
    scene.mirror("promote", TOPIC, "--producers-stopped")
    scene.esker("cluster", "flush")
    expect_records("promoted records", read(scene.new), read(scene.old))
    return f"{count} records in formats 0, 1 and 2, with four codecs and gaps, keep their offsets and timestamps"
