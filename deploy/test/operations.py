"""What an operator of the chart does on other days, by the very lines of the manual."""

import re

from checkout import ROOT, say
from harness.load import NativeLoad
from hosts import until
from release import Release

RATE = 500
ALL_IS_WELL = "until esker cluster check; do sleep 0.5; done"


def blocks() -> dict[str, str]:
    """Of install/kubernetes.md, by a word of each."""
    section = (ROOT / "deploy/docs/install/kubernetes.md").read_text()
    found = re.findall(r"^```bash\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    words = ("tls init", "disk-esker-bookie-1", "disk-esker-metadata-1")
    return {word: next(block for block in found if word in block) for word in words}


def certificates(release: Release) -> None:
    """By hand, for clients outside too. The administrator's own program makes them, as there is no pod yet."""
    block = blocks()["tls init"].replace("--san esker\n", "--san esker --san gateway-$n.example.com\n")
    release.run(f'PATH="{release.folder}/client:$PATH"\n{block}')


def careful_upgrade(release: Release) -> str:
    """Node by node, each only while all is well."""
    deleted = release.kubelet.deleted
    deleted.clear()
    release.apply("--set=updates=OnDelete", "--set=image.tag=careful")
    until("the admin pod is replaced", lambda: any(pod.role == "admin" for pod in deleted))
    release.wait()
    assert {pod.role for pod in deleted} <= {"admin", "init", "roller"}, f"restarted automatically: {deleted}"
    release.run(f"esker topic create careful --partitions 8; {ALL_IS_WELL}")
    load = NativeLoad(release.folder, release.client_environment(), "careful", RATE)
    load.start()
    load.wait_for_reads()
    release.run(f"{ROOT}/deploy/package/esker-roll --settle 2 --restart 'kubectl delete pod {{name}}' | tee roll.log >&2")
    roles = [pod.role for pod in deleted if pod.role not in ("admin", "init", "roller")]
    assert roles == ["metadata"] * 3 + ["bookie"] * 3 + ["gateway"] * 3, roles
    return load.finish()


def lost_disks(release: Release, topic: str, records: str) -> None:
    """One of each kind, and all records are there."""
    for word in ("disk-esker-bookie-1", "disk-esker-metadata-1"):
        release.run(blocks()[word])
        release.wait()
        release.run(ALL_IS_WELL)
    # If the bookie starts before `node forget` has succeeded, it rejects the empty disk.
    refused = next(pod.faults for pod in release.kubelet.live() if pod.name == "esker-bookie-1")
    assert set(refused) <= {"exited with status 1"}, refused
    say(f"the bookie rejected its empty disk {len(refused)} times before it was forgotten")
    refused.clear()
    assert release.run(f"esker consume {topic} --from earliest --to-end | sort -n") == records
    members = release.run("esker metadata list")
    assert members.count("voter") + members.count("leader") == 3, members
