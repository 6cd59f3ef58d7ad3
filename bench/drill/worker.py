"""Consumers of the subscription `orders/shipping` and of the share group `packing`. Each must receive every order at least once."""

import json
import subprocess
from collections.abc import Mapping

from bank import Bank
from cluster import Cluster
from drill import TIMEOUT, Drill, Failed, wait
from jobs import SHARE_CONFIGS, ShareGroup, configure_group

CONSUME = ["consume", "orders", "--subscription", "shipping", "--format", "json"]


class Worker:
    def __init__(self, drill: Drill, cluster: Cluster) -> None:
        """Creates the subscription and the share group, and consumes until `stop`."""
        self.drill, self.output = drill, drill.directory / "shipped.json"
        cluster.esker("subscription", "create", "orders/shipping", "--from", "earliest", "--mode", "failover")
        with self.output.open("w") as out, (drill.directory / "worker.log").open("w") as log:
            self.process = subprocess.Popen(["esker", *CONSUME], stdout=out, stderr=log, env=drill.environment | cluster.environment())
        drill.cleanup.callback(self.process.kill)
        cluster.allow("read,alter-configs", "group:packing")
        configure_group(cluster.client(), "packing", SHARE_CONFIGS)
        self.group = ShareGroup(drill, cluster.client(), "packing", "orders")

    def wait_for_orders(self) -> None:
        size, received = self.output.stat().st_size, len(self.group.received)
        wait("the subscription to deliver an order", lambda: self.output.stat().st_size > size)
        wait("the share group to deliver an order", lambda: len(self.group.received) > received)

    def wait_for_exit(self) -> str:
        """Returns the error of the subscription's consumer."""
        self.process.wait(TIMEOUT)
        return (self.drill.directory / "worker.log").read_text()

    def stop(self) -> None:
        if self.process.returncode is None and self.process.poll() is not None:
            raise Failed(f"the subscription's consumer exited: {self.wait_for_exit()[-600:]}")
        self.process.terminate()
        self.process.wait(TIMEOUT)
        self.group.stop()

    def check(self, when: str, bank: Bank, expected_errors: Mapping[str, str] | None = None) -> None:
        """Consumes the backlog on the bank's cluster. Its clients must be stopped."""
        self.stop()
        lines = self.output.read_text().splitlines() + bank.cluster.esker(*CONSUME, "--to-end").splitlines()
        shipped = {json.loads(line)["value"] for line in lines}
        orders = [ack for ack in bank.acks if ack.topic == "orders"]
        self.drill.none(f"{when}: orders that the subscription skipped", [ack for ack in orders if ack.value not in shipped], len(orders))
        rest = ShareGroup(self.drill, bank.cluster.client(), "packing", "orders")
        unpacked = rest.missing({ack.value for ack in orders} - set(self.group.received))
        rest.stop()
        self.drill.errors(f"{when}: share group's errors", self.group.errors + rest.errors, expected_errors)
        self.drill.none(f"{when}: orders that the share group skipped", unpacked, len(orders))
