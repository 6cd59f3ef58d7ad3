"""Restores a read-only copy beside live production, and gives the copy's topics a short retention."""

import json
import time

import audit
from cluster import KAFKA_PORT, NATIVE_PORT, USER, Cluster
from drill import Drill, Failed, responds, wait
from load import TOPICS, Load
from store import Store

COPY_USER = "drill-copy"
# Every background task that deletes objects runs several times within DELETION_TIME seconds.
EAGER_DELETION = ["retention-interval=1s", "grave-grace=1s", "sweep-interval=2s", "share-wait=0s"]
DELETION_TIME = 10


def run(drill: Drill) -> None:
    store = Store(drill)
    production = Cluster(drill, store)
    key = production.back_up_credentials()
    production.bootstrap()
    load = Load(production)
    # Bookies drop what is in the bucket, so that production depends on its objects.
    load.create_topics({topic: ["segment.ms=2000", "local.retention.ms=1"] for topic in TOPICS})
    load.start()
    wait("history that only the bucket has", lambda: offloaded(production) >= TOPICS["orders"], interval=1)
    flushed = list(load.acks)
    production.runbook("flush")

    drill.step("try an ordinary restore while production is running")
    takeover = production.attempt("recover", "--from", store.url, "--data", "takeover", "--give-up-bookies")
    drill.holds("an ordinary restore is rejected", takeover.returncode != 0 and "still running" in takeover.stderr)

    copy = Copy(production, store, key)
    drill.none("copy: flushed records missing", audit.lost(flushed, audit.read(copy.client())), len(flushed))
    drill.step("set retention.ms=1000 on the copy, and delete a topic there")
    for topic in TOPICS:
        copy.esker("topic", "alter", topic, "--config", "retention.ms=1000")
    copy.esker("topic", "delete", "credit")
    before = offloaded(production)
    time.sleep(DELETION_TIME)
    requests = store.requests_of(COPY_USER)
    drill.none("copy: attempts to write to the bucket", [request for request in requests if request.writes()], len(requests))
    drill.holds("the request log has production's writes", any(request.writes() for request in store.requests_of("production")))

    drill.step("restart production's gateways, which empties their caches")
    for gateway in production.gateways:
        production.stop([gateway])
        production.start([gateway])
    load.wait_for_writes()
    load.stop()
    production.runbook("flush")
    drill.holds("production: offload continues", offloaded(production) > before)
    drill.none("production: conditions", production.conditions())
    audit.check_nothing_lost(drill, "production", load)


def offloaded(cluster: Cluster) -> int:
    """The number of segments of `orders` that are in the bucket and on no bookie."""
    return sum(json.loads(line)["tier"] == "object" for line in cluster.esker("segment", "list", "orders", "--json").splitlines())


class Copy:
    """A standalone broker restored from production's bucket. Its key may only get and list objects."""

    def __init__(self, production: Cluster, store: Store, key: str) -> None:
        self.production, drill = production, production.drill
        self.host, self.data = f"{drill.subnet()}.1", drill.directory / "copy"
        credentials = store.read_only(COPY_USER)
        production.runbook("restore-read-only", credentials, data=str(self.data), key=key)
        http = f"{self.host}:14080"
        settings = [f"gateway.objects.{setting}" for setting in EAGER_DELETION]
        settings += [f'gateway.{listener}.login=["scram-sha-512"]' for listener in ("kafka", "quic")]
        settings += [f"gateway.kafka.cert={self.data}/tls/gateway.pem", f"gateway.kafka.key={self.data}/tls/gateway.key"]
        command = ["esker", "standalone", "--data", str(self.data), "--object-store", store.url, "--http", http]
        command += ["--quic", f"{self.host}:{NATIVE_PORT}", "--kafka", f"{self.host}:{KAFKA_PORT}", *(f"--set={each}" for each in settings)]
        log = drill.directory / "copy.log"
        process = drill.spawn(command, log, credentials)
        wait("the copy to start", lambda: process.poll() is not None or responds(http, "/readyz"))
        if process.poll() is not None:
            raise Failed(f"the copy exited: {log.read_text().strip().splitlines()[-1:]}")
        self.esker("user", "set", USER, "--new-password-file", "password")

    def esker(self, *args: str) -> None:
        self.production.esker(*args, "--server", f"{self.host}:{NATIVE_PORT}", "--ca", str(self.data / "tls/ca.pem"))

    def client(self) -> dict[str, object]:
        address, ca = f"{self.host}:{KAFKA_PORT}", str(self.data / "tls/ca.pem")
        return {**self.production.client(), "bootstrap.servers": address, "ssl.ca.location": ca}
