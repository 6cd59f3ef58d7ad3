"""Stops and kills each gateway in turn, under Streams and Connect with exactly-once, transactions and a share group."""

from applications import Applications
from bank import GATEWAY_KILLED, Bank
from cluster import Cluster
from drill import Drill, wait
from store import Store
from worker import Worker

RESTARTED = GATEWAY_KILLED | {
    "SASL .* handshake failed: Local: Broker transport failure": "a connection closed during authentication, and was reopened",
}


def run(drill: Drill) -> None:
    applications, cluster = Applications(drill), Cluster(drill, Store(drill))
    cluster.bootstrap()
    bank = Bank(cluster)
    bank.create_topics()
    applications.prepare(cluster)
    worker = Worker(drill, cluster)
    applications.start(cluster)
    applications.create_connector()

    def wait_for_counts() -> None:
        word = applications.lines[-1].split()[-1]
        wait("Streams to count", lambda: applications.output(cluster)[1][word], interval=2)

    wait_for_counts()
    bank.start()
    for end in (cluster.stop, cluster.kill):
        for gateway in cluster.gateways:
            drill.step(f"{end.__name__} and start {gateway.name}")
            end([gateway])
            cluster.start([gateway])
            bank.wait_for_writes()
            wait_for_counts()
    applications.check(cluster)
    bank.stop()
    worker.check("after the restarts", bank, GATEWAY_KILLED)
    bank.check("after the restarts", RESTARTED)
