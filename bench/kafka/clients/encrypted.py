"""The Kafka door with TLS: a standalone of its own, with a certificate of Esker's own authority."""

import os
import subprocess
import tempfile

import clients
from harness.addresses import loopback_host
from harness.launcher import running

COUNT = 1000


def checks(ring, present):
    """Pairs of a name and what to do."""
    def work():
        with tempfile.TemporaryDirectory(prefix="esker-tls-") as folder:
            for command in [["init"], ["issue", "--role", "gateway", "--name", "door", "--san", loopback_host()]]:
                subprocess.run([ring.esker, "tls", *command, "--dir", folder], check=True, capture_output=True)
            file = lambda name: os.path.join(folder, name)
            settings = {"gateway.kafka.cert": file("door.pem"), "gateway.kafka.key": file("door.key")}
            with running(ring.esker, settings=settings, options=["--auto-create-topics"]) as broker:
                write_and_read(broker.bootstrap_servers, file("ca.pem"))

    return [("librdkafka writes and reads over TLS", work)]


def write_and_read(bootstrap, authority):
    import confluent_kafka
    common = {"bootstrap.servers": bootstrap, "security.protocol": "ssl", "ssl.ca.location": authority}
    producer, failures = confluent_kafka.Producer({**common, "enable.idempotence": True}), []
    written = [b"%d " % number + b"x" * 1000 for number in range(COUNT)]
    for value in written:
        producer.produce("encrypted", value, partition=0, on_delivery=lambda error, _: failures.append(error) if error else None)
    left = producer.flush(clients.PATIENCE)
    assert not failures and left == 0, f"{failures[:3]}, {left} not delivered"
    consumer = confluent_kafka.Consumer({**common, "group.id": "encrypted", "auto.offset.reset": "earliest"})
    consumer.assign([confluent_kafka.TopicPartition("encrypted", 0, 0)])
    found = [message.value() for message in consumer.consume(COUNT, clients.PATIENCE)]
    consumer.close()
    assert found == written, f"{len(found)} records of {COUNT}, or others"
