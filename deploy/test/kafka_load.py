"""An idempotent librdkafka producer and a consumer group, over SASL_SSL: kafka_load.py TOPIC PARTITIONS

Prints "running" once records flow on every partition, runs until stdin is closed, then prints its measurements as JSON.
"""

import json
import sys
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer

RATE = 200
CATCH_UP_SECONDS = 120


def main() -> None:
    topic, partitions = sys.argv[1], int(sys.argv[2])
    config: dict[str, Any] = {
        "bootstrap.servers": "esker:9092", "security.protocol": "SASL_SSL", "ssl.ca.location": "tls/ca.pem",
        "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann", "sasl.password": Path("ann.txt").read_text().strip(),
    }
    producer = Producer(config | {"enable.idempotence": True})
    consumer = Consumer(config | {"group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    sent: list[float] = []
    received: Counter[int] = Counter()
    errors: list[str] = []
    slowest = {"ack": 0.0, "read": 0.0}

    def note(kind: str, error: Any, message: Any) -> None:
        if error:
            errors.append(f"{kind}: {error}")
            return
        number = int(message.value())
        if kind == "read":
            received[number] += 1
        # The first records also wait for the clients to start.
        if number >= partitions:
            slowest[kind] = max(slowest[kind], time.monotonic() - sent[number])

    def produce() -> None:
        sent.append(time.monotonic())
        number = len(sent) - 1
        producer.produce(topic, str(number), partition=number % partitions, on_delivery=lambda *result: note("ack", *result))

    def poll() -> None:
        producer.poll(0)
        for message in consumer.consume(1000, 0.02):
            note("read", message.error(), message)

    def catch_up() -> None:
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while (len(producer) or len(received) < len(sent)) and time.monotonic() < deadline:
            poll()

    for _ in range(partitions):
        produce()
    catch_up()
    print("running", flush=True)
    waiting = threading.Thread(target=sys.stdin.read)
    waiting.start()
    started = time.monotonic()
    while waiting.is_alive():
        while len(sent) < (time.monotonic() - started) * RATE:
            produce()
        poll()
    catch_up()
    consumer.close()
    counts = {"sent": len(sent), "lost": len(sent) - len(received), "duplicated": received.total() - len(received)}
    print(json.dumps({**counts, "errors": errors, **slowest}))


if __name__ == "__main__":
    main()
