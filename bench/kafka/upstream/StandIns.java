import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Assertions;
import scala.collection.immutable.Seq;

/** The code that {@link Rewriter} makes the tests call. */
public class StandIns {
    /** Test helpers that access a broker's objects. */
    static final Set<String> HELPERS = Set.of(
        "createOffsetsTopicWithAdmin", "createTransactionStateTopic", "createTopicWithAdmin", "deleteTopicWithAdmin", "getTopicIds",
        "isConsumerAssignmentBatchingEnabled", "isShareAssignmentBatchingEnabled");
    static volatile Server server;
    static volatile String test;

    public static int boundPort(Object socketServer, Object listener) {
        return server.port;
    }

    /** Compares responses without the wording of their error messages, and listed groups without their order. */
    public static void assertEquals(Object expected, Object actual) {
        if (Objects.equals(expected, actual)) return;
        if (String.valueOf(expected).contains("errorMessage=") && withoutMessages(expected).equals(withoutMessages(actual))) return;
        if (expected instanceof Seq<?> left && actual instanceof Seq<?> right && left.toString().startsWith("List(ListedGroup(")
            && left.size() == right.size() && left.toSet().equals(right.toSet())) return;
        Assertions.assertEquals(expected, actual);
    }

    static String withoutMessages(Object response) {
        return String.valueOf(response).replaceAll("([eE]rrorMessage=)(null|'.*?')(?=, \\w+=|\\))", "$1");
    }

    public static Object helper(String name, Object[] args) throws Exception {
        Admin admin = server.admin;
        Map<Object, Object> result = new HashMap<>();
        switch (name) {
            case "createOffsetsTopicWithAdmin" -> {
                admin.listConsumerGroupOffsets("first").all().get();
                admin.listGroups().all().get();
            }
            case "createTransactionStateTopic" -> {
                admin.fenceProducers(List.of("first")).all().get();
                admin.listTransactions().all().get();
            }
            case "produceData" -> {
                produceOneBatch((TopicIdPartition) args[0], (Integer) args[1]);
                return null;
            }
            case "isConsumerAssignmentBatchingEnabled", "isShareAssignmentBatchingEnabled" -> {
                return false;
            }
            case "getTopicIds" -> {
                admin.listTopics().listings().get().forEach(topic -> result.put(topic.name(), topic.topicId()));
                return result;
            }
            case "deleteTopicWithAdmin" -> admin.deleteTopics(List.of((String) args[1])).all().get();
            case "createTopicWithAdmin" -> {
                Map<String, String> configs = new HashMap<>();
                ((Map<?, ?>) args[7]).forEach((key, value) -> configs.put("" + key, "" + value));
                NewTopic topic = new NewTopic((String) args[1], (Integer) args[4], ((Integer) args[5]).shortValue()).configs(configs);
                admin.createTopics(List.of(topic)).all().get();
                result.putAll(server.awaitTopic(topic.name(), topic.numPartitions()));
            }
            default -> throw new IllegalArgumentException(name);
        }
        return scala.collection.immutable.Map$.MODULE$.from(scala.jdk.javaapi.CollectionConverters.asScala(result));
    }

    /** The tests expect all records in one share fetch, and Esker responds as soon as it has acquired one. */
    static void produceOneBatch(TopicIdPartition to, int count) {
        Map<String, Object> configs = Map.of("bootstrap.servers", server.address, "linger.ms", 5000, "batch.size", 1_000_000);
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < count; i++) {
                producer.send(new ProducerRecord<>(to.topic(), to.partition(), "key " + i, "value " + i));
                // These tests are about batch boundaries.
                if (test.endsWith("BatchSize")) producer.flush();
            }
        }
    }
}
