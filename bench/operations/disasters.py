"""Steps that affect a whole cluster. All scripts of the cluster wait while one runs."""

import shutil
import signal
import tempfile
import time
from pathlib import Path

import recovery
from harness.failure import PATIENCE, wait_for
from harness.launcher import ONE_THREAD, STANDALONE, Cluster, Node, wrong_clock
from harness.script import Step
from wire import Kafka, Message
from world import PLAIN, Site, Skipped, check_connected

# Only this bookie is stopped, drained or loses its disk, so that no step must wait for repair to stay within the fault model.
VICTIM = "bookie-1"


def attempt(site: Site, *arguments: str) -> None:
    if not (result := site.main.run(*arguments, seconds=20)).ok:
        check_connected(result)
        raise Skipped(result.err.strip())


def victim(site: Site) -> list[Node]:
    if site.main.is_standalone:
        raise Skipped("standalone")
    return site.main.select(VICTIM)


def heal(site: Site) -> None:
    """Ends the outages that last until the next cluster step."""
    main = site.main
    if site.is_stalled:
        with main.paused(main.nodes):
            main.bucket.unlink()
            main.bucket.with_suffix(".away").rename(main.bucket)
        site.is_stalled = False
    main.start(main.nodes)


def stall_bucket(site: Site, _: Step) -> None:
    main = site.main
    with main.paused(main.nodes):
        main.bucket.rename(main.bucket.with_suffix(".away"))
        # Each access to a link to itself fails, and not with "no such file".
        main.bucket.symlink_to(main.bucket)
    site.is_stalled = True


def stop_bookie(site: Site, _: Step) -> None:
    site.main.stop(victim(site))


def kill(site: Site, step: Step) -> None:
    cluster = site.source if step.target == "source" else site.main
    cluster.stop(cluster.select(step.target))
    cluster.start(cluster.nodes)


def freeze(site: Site, step: Step) -> None:
    with site.main.paused(site.main.select(step.target)):
        time.sleep(float(step.args["seconds"]))


def restart(site: Site, step: Step) -> None:
    """With other settings than its peers, or with a wrong clock. At most one process of a cluster ever has a wrong clock."""
    node = site.main.select(step.target)[0]
    if "clock" in step.args:
        if site.main.is_standalone or site.wrong_clock not in ("", node.name):
            raise Skipped("no other clock is right")
        site.wrong_clock = node.name
    node.environment = wrong_clock(step.args["clock"]) if "clock" in step.args else {}
    node.overrides = {key: value for key, value in step.args.items() if "." in key}
    note_settings(site, step.args)
    site.main.stop([node], signal.SIGTERM)
    site.main.start(site.main.nodes)


def correct_clock(site: Site) -> None:
    for node in site.main.nodes:
        if node.environment:
            restart(site, Step("restart", node.name))


def note_settings(site: Site, settings: dict[str, str]) -> None:
    site.subscriptions_hold &= "gateway.retention.abandoned-after" not in settings
    if retention := settings.get("gateway.groups.offsets-retention"):
        site.offsets_retention = float(retention.removesuffix("s"))


def flush(site: Site, _: Step) -> None:
    began = time.time()
    wait_for("a flush does not complete", lambda: site.main.run("cluster", "flush", f"--wait={PATIENCE}s"), lambda result: result.ok)
    site.flushed, site.has_point = began, True
    for world in site.worlds:
        recovery.note_flush(world)


def command(site: Site, step: Step) -> None:
    """`command WORD,WORD,...`: a command that must lose nothing."""
    if "drain" in step.target:
        victim(site)
    attempt(site, *step.target.split(","))


def delete_unexplained(site: Site, _: Step) -> None:
    """Such objects hold only records that a restore has dropped, or that another cluster has written."""
    if not (keys := [each["key"] for each in site.main.run("bucket", "unexplained", "--json").documents()]):
        raise Skipped("no such object")
    attempt(site, "bucket", "unexplained", "--delete", *keys)


def init_again(site: Site, _: Step) -> None:
    victim(site)
    attempt(site, "cluster", "init", site.main.voters_option())


def replace_bookie(site: Site, _: Step) -> None:
    nodes = victim(site)
    site.main.stop(nodes)
    nodes[0].wipe()
    wait_for("a bookie cannot be replaced", lambda: site.main.run("bookie", "replace", VICTIM, "--force"), lambda result: result.ok)
    site.main.start(nodes)
    site.copied = 0


def copy_disks(site: Site, _: Step) -> None:
    with site.main.paused(site.main.nodes):
        for node in site.main.nodes:
            if node.data.exists():
                shutil.rmtree(node.data.with_suffix(".image"), ignore_errors=True)
                shutil.copytree(node.data, node.data.with_suffix(".image"))
    site.copied = time.time()


def set_back(site: Site, nodes: list[Node]) -> None:
    if not site.copied:
        raise Skipped("no copy")
    site.main.stop(nodes)
    for node in nodes:
        if node.data.exists():
            node.wipe()
            shutil.copytree(node.data.with_suffix(".image"), node.data)


def roll_back_bookie(site: Site, step: Step) -> None:
    set_back(site, victim(site))
    main = site.main
    main.stop(main.select(step.args.get("kill", VICTIM)))
    # A new leader waits only for a limited time for the intact replicas.
    main.start(main.voters + main.select("bookie"))
    main.start(main.nodes)


def roll_back(site: Site, step: Step) -> None:
    """All disks return to their copies. If a flush has completed since, the cluster must notice. The operator then restores it."""
    main = site.main

    def advice() -> str:
        if exited := [node for node in main.nodes if node.has_exited()]:
            return exited[0].log.read_text(errors="replace")[-1000:]
        return main.run("cluster", "check", seconds=10).out

    stop_mirrors(site)
    set_back(site, main.nodes)
    main.spawn(main.nodes)
    if site.flushed > site.copied:
        wait_for("a rolled-back cluster does not report that flushed records are lost", advice, lambda text: "esker recover" in text, 1)
    time.sleep(4)
    restore(site, step)
    # The rolled-back cluster may have written the newest backup.
    site.recovered = min(site.recovered, site.flushed)


def stop_mirrors(site: Site) -> None:
    for world in site.worlds:
        world.stop_mirrors()


def restore(site: Site, step: Step) -> None:
    main = site.main
    stop_mirrors(site)
    main.stop(main.nodes)
    for node in main.nodes:
        node.wipe()
    if "consistent" in step.args and site.has_point and is_point_whole(main):
        recover(site, "--give-up-bookies", "--consistent")
        site.recovered = site.flushed
    else:
        recover(site, "--give-up-bookies")


def is_point_whole(main: Cluster) -> bool:
    """A recovery point that is older than `grave-grace` can lack objects. A preview must then say so."""
    preview = main.run("recover", f"--from={main.bucket_url}", "--give-up-bookies", "--consistent", "--dry-run", "--json")
    return preview.ok and preview.documents()[0]["consistent"]


def rebuild(site: Site, step: Step) -> None:
    main, voter = site.main, site.main.voters[0]
    victim(site)
    stop_mirrors(site)
    main.stop(main.voters)
    survivor = voter.data.rename(tempfile.mkdtemp(prefix="survivor-", dir=main.directory))
    recover(site, *[f"--survivor={survivor}"] * ("survivor" in step.args))


def recover(site: Site, *options: str) -> None:
    main = site.main
    if not main.is_standalone:
        main.start(main.voters, "/healthz")
    target = f"--data={main.nodes[0].data}" if main.is_standalone else main.voters_option()
    result = main.require("recover", f"--from={main.bucket_url}", target, "--probe-timeout=1s", "--json", *options)
    site.log(result.out + result.err)
    site.recovered = max(site.flushed, 0 if site.wrong_clock else result.documents()[0]["taken_ms"] / 1000 - 1)
    site.copied, site.has_point = 0, False
    main.stop([node for node in main.nodes if node not in main.voters])
    main.start(main.nodes)


def other_broker(site: Site) -> Cluster:
    """A standalone broker that was given this cluster's bucket by mistake."""
    directory = Path(tempfile.mkdtemp(prefix="other-", dir=site.main.directory.parent))
    other = Cluster(site.main.esker, directory, STANDALONE, site.main.settings, environment=ONE_THREAD)
    other.bucket_url = site.main.bucket_url
    return other


def share_bucket(site: Site, _: Step) -> None:
    with other_broker(site) as other:
        other.spawn(other.nodes)
        time.sleep(3)
        other.run("bucket", "sweep", seconds=3)


def wrong_bucket(site: Site, _: Step) -> None:
    victim(site)
    main, node = site.main, site.main.gateways[-1]
    main.stop([node])
    node.overrides["gateway.objects.url"] = site.source.bucket_url
    main.spawn([node])
    time.sleep(3)
    main.run("bucket", "sweep", f"--server={node.address('quic')}", seconds=3)
    del node.overrides["gateway.objects.url"]
    kill(site, Step("kill", node.name))


def drill(site: Site, step: Step) -> None:
    """A restore beside the running cluster, `read-only` or by mistake with `take-over`. Applications write to the copy."""
    with other_broker(site) as other:
        other.require("recover", f"--from={other.bucket_url}", f"--data={other.nodes[0].data}", "--quorum=1/1", f"--{step.target}",
                      *["--give-up-bookies"] * (step.target == "take-over"))
        other.start(other.nodes)
        kafka = Kafka("the copy", other.brokers)
        names = [each["name"] for each in other.require("topic", "list", "--json").documents() if each["name"].split("-")[-1] in PLAIN]
        for _ in range(3):
            for name in names:
                kafka.append(name, 0, [Message(int(time.time() * 1000), b"drill", b"drill", {})])
            other.run("cluster", "flush", seconds=3)
            time.sleep(1)
        kafka.close()
    if step.target == "take-over":
        wait_for("the bucket cannot be reclaimed", lambda: site.main.run("cluster", "reclaim-bucket"), lambda result: result.ok, 1)
        site.copied = 0
