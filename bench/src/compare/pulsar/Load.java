import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.*;

/**
 * Produces to a new partitioned topic, then drains it through a shared subscription, and prints both rates.
 * Arguments: service URL, admin URL, topic, partitions, record size, records, consumers. A first pass warms up this JVM.
 */
public class Load {
    public static void main(String[] args) throws Exception {
        int partitions = Integer.parseInt(args[3]), size = Integer.parseInt(args[4]), records = Integer.parseInt(args[5]);
        try (PulsarAdmin admin = PulsarAdmin.builder().serviceHttpUrl(args[1]).build();
             PulsarClient client = PulsarClient.builder().serviceUrl(args[0]).listenerThreads(2).build()) {
            // The broker listens before it has created its default namespace.
            while (!admin.tenants().getTenants().contains("public") || admin.namespaces().getNamespaces("public").isEmpty()) {
                Thread.sleep(200);
            }
            String rates = "";
            for (int count : new int[] {Math.min(records, 100_000), records}) {
                admin.topics().createPartitionedTopic(args[2], partitions);
                admin.topics().createSubscription(args[2], "shared", MessageId.earliest);
                rates = produce(client, args[2], size, count) + " " + consume(client, args[2], Integer.parseInt(args[6]), count);
                admin.topics().deletePartitionedTopic(args[2], true);
            }
            System.out.println("records per second: " + rates);
        }
    }

    static double produce(PulsarClient client, String topic, int size, int records) throws Exception {
        byte[] value = new byte[size];
        ThreadLocalRandom.current().nextBytes(value);
        try (Producer<byte[]> producer = client.newProducer().topic(topic).blockIfQueueFull(true).sendTimeout(0, TimeUnit.SECONDS)
                .batchingMaxPublishDelay(5, TimeUnit.MILLISECONDS).batchingMaxBytes(262_144).batchingMaxMessages(1_000_000).create()) {
            CountDownLatch acked = new CountDownLatch(records);
            long began = System.nanoTime();
            for (int sent = 0; sent < records; sent++) {
                producer.sendAsync(value).whenComplete((id, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                    acked.countDown();
                });
            }
            acked.await();
            return records * 1e9 / (System.nanoTime() - began);
        }
    }

    static double consume(PulsarClient client, String topic, int count, int records) throws Exception {
        CountDownLatch received = new CountDownLatch(records);
        List<Consumer<byte[]>> consumers = new ArrayList<>();
        for (int number = 0; number < count; number++) {
            consumers.add(client.newConsumer().topic(topic).subscriptionName("shared").subscriptionType(SubscriptionType.Shared)
                    .startPaused(true).messageListener((consumer, message) -> {
                        consumer.acknowledgeAsync(message);
                        received.countDown();
                    }).subscribe());
        }
        long began = System.nanoTime();
        consumers.forEach(Consumer::resume);
        received.await();
        double rate = records * 1e9 / (System.nanoTime() - began);
        for (Consumer<byte[]> consumer : consumers) consumer.close();
        return rate;
    }
}
