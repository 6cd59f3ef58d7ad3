"""What 50,000 rules cost those who write and read: two brokers side by side, one with them and one with the four that allow everything, by
turns with librdkafka's performance client. By hand, on a machine that does nothing else:

    bench/performance/run rules target/release/esker
"""

import argparse
import statistics
import time
from typing import Any

from harness.launcher import ENFORCE_ACLS, running
from speed import performance

SIZE, PARTITIONS = 1024, 4


def add_rules(broker: Any, count: int) -> None:
    """Of as many users, on topics, groups and prefixes that are nobody's."""
    from confluent_kafka import admin
    kinds = [(admin.ResourceType.TOPIC, admin.ResourcePatternType.LITERAL), (admin.ResourceType.GROUP, admin.ResourcePatternType.LITERAL),
             (admin.ResourceType.TOPIC, admin.ResourcePatternType.PREFIXED)]

    def rule(number: int) -> Any:
        kind, pattern = kinds[number % len(kinds)]
        return admin.AclBinding(kind, f"team-{number % 5000}-{number}", pattern, f"User:user-{number % 9000}", "*",
                                admin.AclOperation.READ, admin.AclPermissionType.ALLOW)

    client = admin.AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    for start in range(0, count, 2_000):
        made = client.create_acls([rule(number) for number in range(start, min(start + 2_000, count))], request_timeout=60)
        for outcome in made.values():
            outcome.result()


def busy(broker: Any) -> float:
    """Seconds of a core that the broker has used. Its clock is that of clock_getcpuclockid(3), which Python does not have."""
    return time.clock_gettime((~broker.nodes[0].pid << 3) | 2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("--library", required=True, help="librdkafka's folder")
    parser.add_argument("--rules", type=int, default=50_000)
    parser.add_argument("--pairs", type=int, default=10)
    parser.add_argument("--bytes", type=int, default=300_000_000, help="of values, written and read in each run")
    arguments = parser.parse_args()
    seen: dict[tuple[str, str], list[float]] = {}
    with running(arguments.esker, settings=ENFORCE_ACLS) as first, running(arguments.esker, settings=ENFORCE_ACLS) as second:
        brokers = {"few": first, "many": second}
        for broker in brokers.values():
            broker.allow_everyone()
        add_rules(brokers["many"], arguments.rules - 4)
        count = arguments.bytes // SIZE
        for number in range(arguments.pairs):
            for which in ("few", "many") if number % 2 else ("many", "few"):
                broker, topic = brokers[which], f"t-{number}"
                broker.require("topic", "create", topic, "--partitions", str(PARTITIONS))
                before = busy(broker)
                options = ["-t", topic, "-c", str(count)]
                _, wrote = performance(arguments, broker, "-P", *options, "-s", str(SIZE), "-a", "-1", "-X", "linger.ms=5")
                partitions = [word for partition in range(PARTITIONS) for word in ("-p", str(partition))]
                _, read = performance(arguments, broker, "-C", *options, *partitions, "-o", "beginning")
                found = {"produce MB/s": wrote, "consume MB/s": read, "broker's CPU s": busy(broker) - before}
                for what, value in found.items():
                    seen.setdefault((what, which), []).append(value)
                broker.require("topic", "delete", topic)
        for what in dict.fromkeys(what for what, _ in seen):
            few, many = seen[what, "few"], seen[what, "many"]
            ratios = sorted(one / other for one, other in zip(many, few, strict=True))
            print(f"{what}: {statistics.median(few):.2f} with 4 rules, {statistics.median(many):.2f} with {arguments.rules:,}; pairs "
                  f"{ratios[0]:.3f} to {ratios[-1]:.3f}, median {statistics.median(ratios):.3f}")


if __name__ == "__main__":
    main()
