"""Copies one topic to another with librdkafka, each record exactly once: `transfer.py BOOTSTRAP FROM TO`. Every third transaction is
taken back, and done again. Ends when FROM gives nothing more for a while."""

import sys

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

# Polls without a record, behind the last one, until it is done.
IDLE = 25


def run(bootstrap: str, source: str, target: str) -> None:
    """Until it is done, or something can't be gone on with."""
    name = f"transfer-{target}"
    consumer = Consumer({
        "bootstrap.servers": bootstrap, "group.id": name, "isolation.level": "read_committed",
        "enable.auto.commit": False, "auto.offset.reset": "earliest",
    })  # fmt: skip
    # Without the last one librdkafka 2.12 forgets its only broker when that restarts, and waits for ever with offsets for it.
    producer = Producer({
        "bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": 20_000,
        "metadata.recovery.strategy": "none",
    })  # fmt: skip
    try:
        producer.init_transactions(30)
        consumer.subscribe([source])
        idle = transactions = 0
        while idle < IDLE:
            records: list[Message] = [record for record in consumer.consume(20, 0.2) if not record.error()]
            if not records:
                idle += 1
                continue
            idle = 0
            producer.begin_transaction()
            first: dict[int, int] = {}
            for record in records:
                partition, offset = record.partition() or 0, record.offset() or 0
                first.setdefault(partition, offset)
                producer.produce(target, record.value(), record.key(), partition)
            producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 30)
            transactions += 1
            if transactions % 3 == 0:
                producer.abort_transaction(30)
                for partition, offset in first.items():
                    consumer.seek(TopicPartition(source, partition, offset))
            else:
                producer.commit_transaction(30)
    finally:
        consumer.close()


def main() -> None:
    while True:
        try:
            return run(*sys.argv[1:4])
        except KafkaException as error:
            # Another life goes on where the last transaction that counts ended.
            print(f"again: {error}", file=sys.stderr)


if __name__ == "__main__":
    main()
