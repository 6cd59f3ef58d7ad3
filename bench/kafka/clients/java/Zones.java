import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Java's clients for bench/zones/traffic.py. bench/zones/client.py describes the arguments and the output. */
public class Zones {
    static final String TOPIC = "zones";
    static long checksum;

    public static void main(String[] args) throws Exception {
        int records = Integer.parseInt(args[4]);
        if (args[0].equals("produce")) produce(args[1], args[2], records, Long.parseLong(args[5]));
        else consume(args[1], args[2], args[3], records);
        System.out.println(checksum);
    }

    static void count(byte[] value) {
        var crc = new CRC32();
        crc.update(value);
        checksum += crc.getValue();
    }

    static void produce(String bootstrap, String zone, int records, long seconds) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "linger.ms", 500, "batch.size", 65536);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(TOPIC);
            System.out.println("ready");
            System.in.readAllBytes();
            long began = System.currentTimeMillis();
            var random = new Random();
            for (int number = 0; number < records; number++) {
                var value = new byte[992];
                random.nextBytes(value);
                count(value);
                producer.send(new ProducerRecord<>(TOPIC, String.format("%s%06d", zone, number).getBytes(), value));
                if (number % 10 == 0) Thread.sleep(Math.max(0, began + 1000 * seconds * number / records - System.currentTimeMillis()));
            }
        }
    }

    static void consume(String bootstrap, String zone, String group, int records) {
        Map<String, Object> config =
            Map.of("bootstrap.servers", bootstrap, "group.id", group, "client.rack", zone, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            for (boolean isReady = false; records > 0; ) {
                var polled = consumer.poll(Duration.ofMillis(200));
                polled.forEach(record -> count(record.value()));
                records -= polled.count();
                if (!isReady && (isReady = !consumer.assignment().isEmpty())) System.out.println("ready");
            }
        }
    }
}
