import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Copies one topic to another, each record exactly once: `Transfer BOOTSTRAP FROM TO`. Every third transaction is taken back, and
 * done again. Ends when FROM gives nothing more for a while.
 */
public final class Transfer {
    private static final Duration POLL = Duration.ofMillis(200);
    /** Polls without a record, behind the last one, until it is done. */
    private static final int IDLE = 25;

    private final String bootstrap;
    private final String from;
    private final String to;
    private int transactions;
    private int idle;

    private Transfer(String bootstrap, String from, String to) {
        this.bootstrap = bootstrap;
        this.from = from;
        this.to = to;
    }

    public static void main(String[] args) {
        var transfer = new Transfer(args[0], args[1], args[2]);
        while (transfer.idle < IDLE) {
            try {
                transfer.run();
            } catch (KafkaException error) {
                // Another life goes on where the last transaction that counts ended.
                System.err.println("again: " + error);
            }
        }
    }

    private void run() {
        Properties config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        config.put("transactional.id", "transfer-" + to);
        config.put("group.id", "transfer-" + to);
        config.put("isolation.level", "read_committed");
        config.put("enable.auto.commit", "false");
        config.put("auto.offset.reset", "earliest");
        config.put("max.poll.records", "20");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of(from));
            while (idle < IDLE) {
                var records = consumer.poll(POLL);
                if (records.isEmpty()) {
                    idle++;
                    continue;
                }
                idle = 0;
                producer.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> read = new HashMap<>();
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    producer.send(new ProducerRecord<>(to, record.partition(), record.key(), record.value()));
                    read.put(new TopicPartition(from, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
                producer.sendOffsetsToTransaction(read, consumer.groupMetadata());
                if (transactions++ % 3 == 2) {
                    producer.abortTransaction();
                    var first = records.partitions().stream()
                            .collect(Collectors.toMap(place -> place, place -> records.records(place).get(0).offset()));
                    first.forEach(consumer::seek);
                } else {
                    producer.commitTransaction();
                }
            }
        }
    }
}
