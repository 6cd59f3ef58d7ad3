import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.test.api.ClusterConfig;

/** A new `esker standalone` for one test, with the test's broker configs where Esker has an equivalent. */
class Server implements AutoCloseable {
    static final Map<String, String> KEYS = Map.of(
        "group.min.session.timeout.ms", "groups.session-timeout-min",
        "group.max.session.timeout.ms", "groups.session-timeout-max",
        "group.initial.rebalance.delay.ms", "groups.initial-rebalance-delay",
        "group.consumer.heartbeat.interval.ms", "groups.consumer-heartbeat-interval",
        "group.consumer.session.timeout.ms", "groups.consumer-session-timeout",
        "group.max.size", "groups.members-max",
        "group.share.max.size", "groups.members-max",
        "transaction.max.timeout.ms", "transactions.timeout-max");

    final Path directory = Files.createTempDirectory("esker-");
    final int port;
    final String address;
    final Process process;
    final Admin admin;

    Server(String esker, ClusterConfig config) throws Exception {
        String http;
        InetAddress loopback = InetAddress.getLoopbackAddress();
        try (var first = new ServerSocket(0, 1, loopback); var second = new ServerSocket(0, 1, loopback)) {
            port = first.getLocalPort();
            http = "127.0.0.1:" + second.getLocalPort();
        }
        address = "localhost:" + port;
        String listen = "127.0.0.1:" + port;
        List<String> command = new ArrayList<>(List.of(esker, "standalone", "--data", directory + "/data", "--kafka", listen,
            "--quic", listen, "--http", http, "--bookies", config.numBrokers() > 1 ? "3" : "1", "--set", "gateway.kafka.advertised=" + address,
            "--set", "bookie.journal.prepare-bytes=1MiB", "--set", "gateway.kafka.first-request-timeout=10m"));
        Map<String, String> configs = new HashMap<>(Map.of("group.initial.rebalance.delay.ms", "0", "auto.create.topics.enable", "true"));
        configs.putAll(config.serverProperties());
        if (configs.get("auto.create.topics.enable").equals("true")) command.add("--auto-create-topics");
        command.add("--default-partitions=" + configs.getOrDefault("num.partitions", "1"));
        configs.forEach((name, value) -> {
            if (KEYS.containsKey(name)) command.add("--set=gateway." + KEYS.get(name) + "=" + value + (name.endsWith(".ms") ? "ms" : ""));
        });
        process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(directory.resolve("log").toFile()).start();
        try {
            awaitReady(http);
            limitVersions();
            admin = Admin.create(Map.of("bootstrap.servers", address));
            setShareConfigs(configs);
        } catch (Exception e) {
            process.destroyForcibly();
            throw e;
        }
    }

    /** Esker has these only as group configs. The share tests name their group "group". */
    void setShareConfigs(Map<String, String> configs) throws Exception {
        for (String name : List.of("share.delivery.count.limit", "share.record.lock.duration.ms")) {
            if (!configs.containsKey("group." + name)) continue;
            AlterConfigOp change = new AlterConfigOp(new ConfigEntry(name, configs.get("group." + name)), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "group"), List.of(change))).all().get();
        }
    }

    void awaitReady(String http) throws Exception {
        for (int attempt = 0; attempt < 2000 && process.isAlive(); attempt++) {
            try {
                URI.create("http://" + http + "/readyz").toURL().openStream().close();
                return;
            } catch (IOException notReady) {
                Thread.sleep(30);
            }
        }
        throw new IllegalStateException("Esker does not start: " + log());
    }

    /** Request tests iterate over all versions that Kafka knows. This makes them stop at the last one that Esker advertises. */
    void limitVersions() throws Exception {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.getOutputStream().write(new byte[] {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0});
            DataInputStream in = new DataInputStream(socket.getInputStream());
            in.readNBytes(10);
            for (int count = in.readInt(); count > 0; count--) {
                ApiMessageType api = ApiMessageType.fromApiKey(in.readShort());
                in.readShort();
                short last = in.readShort();
                if (last >= api.highestSupportedVersion(true)) continue;
                Reflection.field(api, "highestSupportedVersion").setShort(api, last);
                Reflection.field(api, "latestVersionUnstable").setBoolean(api, false);
            }
        }
    }

    /** Returns the leader of each partition. With 0 partitions, waits until the topic is deleted. */
    Map<Object, Object> awaitTopic(String topic, int partitions) throws Exception {
        for (int attempt = 0; attempt < 30; attempt++, Thread.sleep(50L * attempt)) {
            Map<Object, Object> leaders = new HashMap<>();
            try {
                for (var partition : admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions())
                    if (partition.leader() != null) leaders.put(partition.partition(), partition.leader().id());
            } catch (ExecutionException unknownTopic) {
                leaders.clear();
            }
            if (leaders.size() == partitions) return leaders;
        }
        throw new AssertionError(topic + " does not get " + partitions + " partitions");
    }

    String log() throws IOException {
        return Files.readString(directory.resolve("log"));
    }

    boolean hasCrashed() throws IOException {
        return !process.isAlive() || log().contains("panicked");
    }

    public void close() throws Exception {
        admin.close(Duration.ZERO);
        process.destroyForcibly().waitFor();
        try (var files = Files.walk(directory)) {
            files.sorted(Comparator.reverseOrder()).forEach(file -> file.toFile().delete());
        }
    }
}
