import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** KafkaShareConsumer for share_clients.py, which describes the commands. The command `speed` is the load of share_speed.py. */
public class Share {
    static final Map<String, KafkaShareConsumer<byte[], byte[]>> consumers = new HashMap<>();
    static final Map<String, List<ConsumerRecord<byte[], byte[]>>> polled = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println("ok" + run(line.split(" ")));
            } catch (RuntimeException error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
    }

    static KafkaShareConsumer<byte[], byte[]> open(String bootstrap, String group, String topic, String recordsMax, String mode) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", group, "max.poll.records", recordsMax,
                "share.acknowledgement.mode", mode, "enable.metrics.push", false);
        var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    static String run(String[] words) throws InterruptedException {
        var consumer = consumers.get(words[1]);
        var result = new StringBuilder();
        switch (words[0]) {
            case "open" -> consumers.put(words[1], open(words[2], words[3], words[4], words[5], "explicit"));
            case "poll" -> {
                var records = new ArrayList<ConsumerRecord<byte[], byte[]>>();
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    records.add(record);
                    result.append(" " + record.partition() + ":" + record.offset() + ":" + record.deliveryCount().orElseThrow() + ":");
                    result.append(record.value() == null ? "" : HexFormat.of().formatHex(record.value()));
                }
                polled.put(words[1], records);
            }
            case "ack" -> {
                var records = polled.get(words[1]);
                for (int index = 0; index < records.size(); index++) {
                    consumer.acknowledge(records.get(index), AcknowledgeType.forId((byte) (words[2].charAt(index) - '0')));
                }
                consumer.commitSync().values().forEach(outcome -> outcome.ifPresent(error -> { throw error; }));
            }
            case "close" -> consumers.remove(words[1]).close();
            case "speed" -> result.append(speed(words[1], words[2], words[3], words[4], Integer.parseInt(words[5]), Long.parseLong(words[6])));
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return result.toString();
    }

    /** Consumes `count` records with implicit acknowledgement. Returns records per second after the first tenth, and redeliveries. */
    static String speed(String bootstrap, String group, String topic, String recordsMax, int members, long count)
            throws InterruptedException {
        AtomicLong seen = new AtomicLong(), again = new AtomicLong(), began = new AtomicLong(), before = new AtomicLong();
        AtomicLong ended = new AtomicLong();
        long deadline = System.nanoTime() + Duration.ofMinutes(5).toNanos();
        var threads = new ArrayList<Thread>();
        for (int member = 0; member < members; member++) {
            threads.add(new Thread(() -> {
                try (var consumer = open(bootstrap, group, topic, recordsMax, "implicit")) {
                    while (ended.get() == 0 && System.nanoTime() < deadline) {
                        long first = 0;
                        for (var record : consumer.poll(Duration.ofMillis(100))) {
                            if (record.deliveryCount().orElseThrow() == 1) {
                                first++;
                            } else {
                                again.incrementAndGet();
                            }
                        }
                        long total = seen.addAndGet(first);
                        if (total >= count / 10 && began.compareAndSet(0, System.nanoTime())) {
                            before.set(total);
                        }
                        if (total >= count) {
                            ended.compareAndSet(0, System.nanoTime());
                        }
                    }
                }
            }));
        }
        threads.forEach(Thread::start);
        for (var thread : threads) {
            thread.join();
        }
        if (seen.get() != count) {
            throw new IllegalStateException(seen + " of " + count + " records arrived");
        }
        return " " + (count - before.get()) * 1e9 / (ended.get() - began.get()) + " " + again;
    }
}
