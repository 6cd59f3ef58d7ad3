"""Restores a read-only copy beside live production, and gives the copy's topics a short retention."""

import json
import time

from bank import COMPACTED, PARTITIONS, TOPICS, Bank
from cluster import SCRAM, USER, Cluster
from drill import AS_SERVICE, Drill, wait
from harness import audit, kafka_load, launcher
from store import Store

COPY_USER = "drill-copy"
# Every background task that deletes objects runs several times within DELETION_TIME seconds.
EAGER_DELETION = {"retention-interval": "1s", "grave-grace": "1s", "sweep-interval": "2s", "share-wait": "0s"}
DELETION_TIME = 10


def run(drill: Drill) -> None:
    store = Store(drill)
    production = Cluster(drill, store)
    key = production.back_up_credentials()
    production.bootstrap()
    bank = Bank(production)
    # Bookies drop what is in the bucket, so that production depends on its objects.
    bank.create_topics({topic: ["segment.ms=2000", "local.retention.ms=1"] for topic in TOPICS})
    bank.start()
    wait("history that only the bucket has", lambda: offloaded(production) >= TOPICS["orders"], interval=1)
    flushed = bank.acks
    production.runbook("flush")

    drill.step("try an ordinary restore while production is running")
    takeover = production.attempt("recover", "--from", store.url, "--data", "takeover", "--give-up-bookies")
    drill.holds("an ordinary restore is rejected", takeover.returncode != 0 and "still running" in takeover.stderr)

    copy = Copy(production, store, key)
    drill.none("copy: flushed records missing", audit.lost(flushed, kafka_load.read(copy.client(), PARTITIONS), COMPACTED), len(flushed))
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
    bank.wait_for_writes()
    bank.wait_for_commits()
    bank.stop()
    production.runbook("flush")
    drill.holds("production: offload continues", offloaded(production) > before)
    drill.none("production: conditions", production.conditions())
    bank.check("production")


def offloaded(cluster: Cluster) -> int:
    """The number of segments of `orders` that are in the bucket and on no bookie."""
    return sum(json.loads(line)["tier"] == "object" for line in cluster.esker("segment", "list", "orders", "--json").splitlines())


class Copy:
    """A standalone broker restored from production's bucket. Its key may only get and list objects."""

    def __init__(self, production: Cluster, store: Store, key: str) -> None:
        self.production, drill = production, production.drill
        credentials = store.read_only(COPY_USER)
        settings = {f"gateway.objects.{name}": value for name, value in EAGER_DELETION.items()} | SCRAM
        self.broker = launcher.Cluster(drill.esker, drill.directory / "copy", launcher.STANDALONE, settings, environment=credentials,
                                       wrapper=AS_SERVICE)
        self.broker.bucket_url, data = store.url, self.broker.nodes[0].data
        self.broker.settings |= {"gateway.kafka.cert": data / "tls/gateway.pem", "gateway.kafka.key": data / "tls/gateway.key"}
        production.runbook("restore-read-only", credentials, data=str(data), key=key)
        drill.cleanup.enter_context(self.broker).bootstrap()
        drill.cleanup.callback(self.broker.check_health)
        self.esker("user", "set", USER, "--new-password-file", "password")

    def esker(self, *args: str) -> None:
        self.production.esker(*args, "--server", self.broker.servers, "--ca", str(self.broker.ca))

    def client(self) -> dict[str, object]:
        return {**self.production.client(), "bootstrap.servers": self.broker.bootstrap_servers, "ssl.ca.location": str(self.broker.ca)}
