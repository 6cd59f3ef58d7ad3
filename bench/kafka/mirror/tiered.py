"""A source whose tiered storage is first blocked, and then too slow for a large fetch."""

import os
import subprocess
from pathlib import Path

from harness.failure import PATIENCE, wait_for
from scene import Scene, expect
from side import output
from source import CLEANS_EVERY_SECOND, ONE_NODE

TOPIC, RECORDS = "tiered-history", 1700
TIERED = CLEANS_EVERY_SECOND + ONE_NODE + """\
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=DirectoryTier
remote.log.storage.manager.class.path={directory}/
rsm.config.directory={directory}
remote.log.manager.task.interval.ms=1000
remote.log.metadata.manager.listener.name=PLAINTEXT
rlmm.config.remote.log.metadata.topic.num.partitions=1
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
"""


def compile_tier(libs: Path, directory: Path) -> None:
    output("javac", "-proc:none", "-cp", f"{libs}/*", "-d", directory, Path(__file__).with_name("DirectoryTier.java"))


def tiered(scene: Scene) -> str:
    old, blocked, local = scene.old, scene.source.directory / "blocked", scene.source.data(1) / f"{TOPIC}-0"
    old.create(TOPIC, 1, {"remote.storage.enable": "true", "local.retention.ms": "1000", "segment.bytes": str(8 << 20)}, replicas=1)
    producer = old.producer({"batch.size": 100_000})
    for _ in range(RECORDS):
        producer.produce(TOPIC, os.urandom(10_000))
    expect("records are not acknowledged", producer.flush(PATIENCE), 0)
    wait_for("Kafka keeps its local segments", lambda: min(int(log.stem) for log in local.glob("*.log")), lambda start: start > 1500)
    scene.configure("tiered")
    expect("check blames a permission", "Describe on" in scene.mirror("check"), False)

    def conditions() -> str:
        command = [str(scene.cluster.esker), "cluster", "check", "--json", *scene.connect]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE).stdout

    blocked.touch()
    scene.run()
    wait_for("no condition has the cause", conditions, lambda text: "mirror-stopped" in text and "remote.fetch.max" in text, pause_max=2)
    expect("--wait fails for another reason", "has stopped in 1 partition" in scene.refusal("status", "--wait", "24h"), True)
    blocked.unlink()
    wait_for("the condition stays", conditions, lambda text: text and "mirror-stopped" not in text, pause_max=2)
    scene.mirror("status", "--wait", f"{PATIENCE}s")
    expect("verify counts other records", [line["records"] for line in scene.attempt("verify")[1]], [RECORDS])
    return f"a blocked tier raises mirror-stopped and fails --wait; a slow one yields all {RECORDS} records"
