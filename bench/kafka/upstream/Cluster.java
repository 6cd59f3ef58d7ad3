import java.lang.reflect.*;
import java.util.*;
import java.util.stream.Collectors;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.test.api.ClusterConfig;

/** Implements Kafka's ClusterInstance with an Esker server. */
record Cluster(Server server, ClusterConfig config) implements InvocationHandler {
    /** What the running test needs and only Kafka's in-process cluster has. It makes a failure inapplicable. */
    static volatile String missing;

    /** What the configuration needs that the server lacks, or null. */
    static String unavailable(ClusterConfig config) {
        if (!config.brokerSecurityProtocol().name.equals("PLAINTEXT")) return "the test cluster's credentials";
        for (var each : config.serverProperties().entrySet()) {
            String name = each.getKey(), value = each.getValue();
            boolean isPlugin = name.matches(".*(class\\.name|callback\\.class|reporters)") && !name.contains("persister");
            boolean isPolicy = name.endsWith("migration.policy") && !value.equalsIgnoreCase("bidirectional");
            if (isPlugin || isPolicy || name.endsWith("rebalance.protocols") && value.equals("classic")) return name + "=" + value;
        }
        for (var each : config.features().entrySet()) {
            String name = each.getKey().featureName();
            if (each.getValue() < (name.startsWith("transaction") ? 2 : 1)) return name + "=" + each.getValue();
        }
        return null;
    }

    static Error lacks(String what) {
        missing = what;
        return new Error("needs " + what);
    }

    public Object invoke(Object self, Method method, Object[] args) throws Throwable {
        return switch (method.getName()) {
            case "bootstrapServers", "toString" -> server.address;
            case "config" -> config;
            case "setClientSslConfig" -> args[0];
            case "type" -> org.apache.kafka.common.test.api.Type.KRAFT;
            case "clientListener" -> config.brokerListenerName();
            case "clusterId" -> server.admin.describeCluster().clusterId().get();
            case "supportedGroupProtocols" -> Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER);
            case "controllers" -> Map.of();
            case "controllerBoundPorts" -> throw lacks("a controller listener");
            case "started" -> true;
            case "waitForReadyBrokers", "ensureConsistentMetadata", "start" -> null;
            case "brokerBoundPorts" -> List.of(server.port);
            case "brokers", "aliveBrokers" ->
                server.admin.describeCluster().nodes().get().stream().collect(Collectors.toMap(Node::id, this::broker));
            case "waitTopicCreation" -> server.awaitTopic((String) args[0], (Integer) args[1]);
            case "waitTopicDeletion" -> server.awaitTopic((String) args[0], 0);
            default -> {
                if (!method.isDefault()) throw lacks("ClusterInstance." + method.getName());
                yield InvocationHandler.invokeDefault(self, method, args);
            }
        };
    }

    KafkaBroker broker(Node node) {
        return Reflection.proxy(KafkaBroker.class, (self, method, args) -> switch (method.getName()) {
            case "socketServer" -> null;
            case "isShutdown" -> false;
            case "boundPort" -> node.port();
            case "config" -> {
                Properties properties = new Properties();
                properties.putAll(Map.of("process.roles", "broker", "node.id", node.idString(), "broker.id", node.idString(),
                    "controller.listener.names", "C", "controller.quorum.bootstrap.servers", server.address));
                yield KafkaConfig.fromProps(properties, false);
            }
            default -> throw lacks("KafkaBroker." + method.getName());
        });
    }
}
