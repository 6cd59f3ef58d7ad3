import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Calls of Kafka's Java client that need recent API versions. Prints one result per line.
 *
 * <pre>
 * Recent BOOTSTRAP quorum                        the leader of the metadata quorum, then its voters
 * Recent BOOTSTRAP transactions PATTERN ID...    registers the transactional ids, then lists those that match
 * Recent BOOTSTRAP pending-upload TOPIC          the earliest offset of partition 0 that is not uploaded
 * Recent BOOTSTRAP subscribe PATTERN COUNT       reads COUNT records, then lists the assigned partitions
 * </pre>
 */
public final class Recent {
    private static final Duration PATIENCE = Duration.ofSeconds(60);

    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0]);
        try (var admin = Admin.create(config)) {
            switch (args[1]) {
                case "quorum" -> {
                    var quorum = admin.describeMetadataQuorum().quorumInfo().get();
                    System.out.println(quorum.leaderId());
                    quorum.voters().forEach(voter -> System.out.println(voter.replicaId()));
                }
                case "transactions" -> transactions(admin, config, args[2], Arrays.asList(args).subList(3, args.length));
                case "pending-upload" -> {
                    var partition = new TopicPartition(args[2], 0);
                    var found = admin.listOffsets(Map.of(partition, OffsetSpec.earliestPendingUpload()));
                    System.out.println(found.partitionResult(partition).get().offset());
                }
                case "subscribe" -> subscribe(config, args[2], Integer.parseInt(args[3]));
                default -> throw new IllegalArgumentException(args[1]);
            }
        }
    }

    private static void transactions(Admin admin, Map<String, Object> common, String pattern, List<String> ids) throws Exception {
        for (String id : ids) {
            var config = new HashMap<>(common);
            config.put("transactional.id", id);
            try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
                producer.initTransactions();
            }
        }
        var options = new ListTransactionsOptions().filterOnTransactionalIdPattern(pattern);
        admin.listTransactions(options).all().get().forEach(listed -> System.out.println(listed.transactionalId()));
    }

    private static void subscribe(Map<String, Object> common, String pattern, int count) {
        var config = new HashMap<>(common);
        config.putAll(Map.of("group.id", "by-pattern", "group.protocol", "consumer", "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(new SubscriptionPattern(pattern));
            Instant deadline = Instant.now().plus(PATIENCE);
            for (int read = 0; read < count; read += consumer.poll(Duration.ofMillis(200)).count()) {
                if (Instant.now().isAfter(deadline)) {
                    throw new IllegalStateException(read + " of " + count + " records were read from " + consumer.assignment());
                }
            }
            consumer.assignment().forEach(System.out::println);
        }
    }
}
