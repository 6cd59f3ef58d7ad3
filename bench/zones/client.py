"""librdkafka for traffic.py: `client.py produce|consume BOOTSTRAP ZONE GROUP RECORDS SECONDS`. Zones.java and go/zones do the same.

It prints `ready`, and at the end the sum of the CRC-32 of its values. A producer starts when its standard input ends."""

import os
import sys
import time
import zlib
from typing import Any

from confluent_kafka import Consumer, Producer

TOPIC, KEY_BYTES, RECORD_BYTES = "zones", 8, 1000


def produce(bootstrap: str, zone: str, _group: str, records: int, seconds: int) -> int:
    producer, checksums = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 500}), []
    producer.list_topics(TOPIC)
    print("ready", flush=True)
    sys.stdin.read()
    began = time.monotonic()

    def delivered(error: Any, message: Any) -> None:
        if error:
            sys.exit(f"a record failed: {error}")
        checksums.append(zlib.crc32(message.value()))

    for number in range(records):
        producer.produce(TOPIC, os.urandom(RECORD_BYTES - KEY_BYTES), f"{zone}{number:06}", on_delivery=delivered)
        if number % 10 == 0:
            producer.poll(0)
            time.sleep(max(0, began + seconds * number / records - time.monotonic()))
    producer.flush()
    return sum(checksums)


def consume(bootstrap: str, zone: str, group: str, records: int, _seconds: int) -> int:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "client.rack": zone, "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC], on_assign=lambda *_: print("ready", flush=True))
    checksums: list[int] = []
    while len(checksums) < records:
        checksums += [zlib.crc32(message.value() or b"") for message in consumer.consume(500, 0.2)]
    consumer.close()
    return sum(checksums)


if __name__ == "__main__":
    role, bootstrap, zone, group, records, seconds = sys.argv[1:]
    print({"produce": produce, "consume": consume}[role](bootstrap, zone, group, int(records), int(seconds)))
