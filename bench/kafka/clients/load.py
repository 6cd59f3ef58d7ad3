"""Numbered records, written by librdkafka with idempotence, and whether the topic has each of them exactly once."""

import collections
import threading
import time
import uuid

import confluent_kafka as ck
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS = 6
# Gateways are killed on purpose: lost connections are not told.
QUIET = {"log_level": 2}


def wait(what, condition, seconds=90):
    """What the condition gives, as soon as that is something."""
    until = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > until:
            raise TimeoutError(f"{what} takes longer than {seconds} s")
        time.sleep(0.05)
    return found


class Load(threading.Thread):
    """A topic of its own, and numbered records to all partitions in turn until told to stop."""

    def __init__(self, bootstrap, name, rate):
        super().__init__(daemon=True)
        self.bootstrap, self.topic, self.rate = bootstrap, f"{name}-{uuid.uuid4().hex[:6]}", rate
        admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
        admin.create_topics([NewTopic(self.topic, PARTITIONS)])[self.topic].result(30)
        self.producer = ck.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 5, **QUIET})
        self.count, self.failures, self.stopping = 0, [], threading.Event()
        self.acknowledged = collections.Counter()  # by partition

    def run(self):
        while not self.stopping.is_set():
            for _ in range(50):
                self.producer.produce(self.topic, b"%d" % self.count, partition=self.count % PARTITIONS,
                                      on_delivery=self.delivered)
                self.count += 1
            self.producer.poll(0)
            time.sleep(50 / self.rate)
            # While nobody takes records, the producer's queue must not overflow.
            while len(self.producer) > 50_000:
                self.producer.poll(0.1)
        self.producer.flush(60)

    def delivered(self, error, message):
        if error:
            self.failures.append(error)
        else:
            self.acknowledged[message.partition()] += 1

    def stop(self):
        """Ends when all is acknowledged. Then every partition has its numbers, in order, each once."""
        self.stopping.set()
        self.join(90)
        assert not self.failures, f"{len(self.failures)} records were refused, the first: {self.failures[0]}"
        acknowledged = sum(self.acknowledged.values())
        assert acknowledged == self.count, f"{acknowledged} records of {self.count} are acknowledged"
        for partition, found in self.read_back().items():
            wanted = list(range(partition, self.count, PARTITIONS))
            again, lost = len(found) - len(set(found)), len(set(wanted) - set(found))
            assert not again and not lost, f"partition {partition}: {again} records are there twice, {lost} are lost"
            assert found == wanted, f"partition {partition}: the records are out of order"

    def read_back(self):
        consumer = ck.Consumer({"bootstrap.servers": self.bootstrap, "group.id": "unused", "enable.auto.commit": False,
                                "enable.partition.eof": True, **QUIET})
        consumer.assign([ck.TopicPartition(self.topic, partition, 0) for partition in range(PARTITIONS)])
        found, ended, until = {partition: [] for partition in range(PARTITIONS)}, set(), time.monotonic() + 60
        while len(ended) < PARTITIONS:
            assert time.monotonic() < until, f"the ends of partitions are not reached, but of {ended}"
            for message in consumer.consume(1000, 0.2):
                if not message.error():
                    found[message.partition()].append(int(message.value()))
                elif message.error().code() == ck.KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
        consumer.close()
        return found


def write_through_kills(ring):
    """Again and again the owner of a partition is killed while it is written."""
    load = Load(ring.kafka_addresses(), "kills", 5000)
    load.start()
    try:
        for _ in range(5):
            wait("records on all partitions", progress(load))
            owner = ring.gateway_at(wait("an owner", lambda: owner_port(load)))
            ring.kill_gateway(owner)
            wait("the next owner", progress(load))
            ring.restart_gateway(owner)
    finally:
        load.stopping.set()
    load.stop()


def owner_port(load):
    """Of the first partition. None: nobody has it, or the broker asked does not know yet."""
    shown = load.producer.list_topics(load.topic, 30)
    owner = shown.brokers.get(shown.topics[load.topic].partitions[0].leader)
    return owner and owner.port


def progress(load):
    """Whether every partition has got on since now, by more than could be on its way."""
    before = load.acknowledged.copy()
    return lambda: all(load.acknowledged[partition] > before[partition] + 500 for partition in range(PARTITIONS))
