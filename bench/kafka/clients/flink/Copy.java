import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * Copies one topic into another exactly once, until it is killed: `Copy BOOTSTRAP FROM TO NAMING CHECKPOINTS [CHECKPOINT]`.
 * It goes on from CHECKPOINT; without one it halts once it has made its first, before it commits what belongs to it.
 * With `-Dsavepoint=FILE` it does not halt: it stops with a savepoint at the end of stdin, and writes its path to FILE.
 * With `-Dsink=UID` the sink has that uid, and the state of the earlier sink is dropped.
 */
public final class Copy {
    private Copy() {}

    public static void main(String[] args) throws Exception {
        boolean goesOn = args.length > 5;
        String savepoint = System.getProperty("savepoint");
        String uid = System.getProperty("sink");
        boolean halts = !goesOn && savepoint == null;
        // The first checkpoint comes when some of it has been copied.
        String pause = halts ? "3 s" : "500 ms";
        Map<String, String> config = new HashMap<>();
        config.put("parallelism.default", "2");
        config.put("execution.checkpointing.interval", pause);
        config.put("execution.checkpointing.min-pause", pause);
        config.put("execution.checkpointing.storage", "filesystem");
        config.put("execution.checkpointing.dir", "file://" + args[4]);
        config.put("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        if (goesOn) {
            config.put("execution.state-recovery.path", "file://" + args[5]);
            config.put("execution.state-recovery.ignore-unclaimed-state", String.valueOf(uid != null));
        }
        KafkaSource<String> source = KafkaSource.<String>builder()
                .setBootstrapServers(args[0])
                .setTopics(args[1])
                .setGroupId("copy-" + args[2])
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("copy-" + args[2])
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[3]))
                .setProperty("transaction.timeout.ms", "600000")
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                        .setTopic(args[2])
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build();
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.getExecutionEnvironment(Configuration.fromMap(config));
        DataStream<String> lines = flink.fromSource(source, WatermarkStrategy.noWatermarks(), "source");
        // Of two branches the first one hears first that a checkpoint is made. The sink commits when it hears of it.
        lines.map(new Slowly(halts)).sinkTo(new DiscardingSink<>());
        lines.sinkTo(sink).uid(uid == null ? "sink" : uid);
        if (savepoint == null) {
            flink.execute();
            return;
        }
        JobClient job = flink.executeAsync();
        System.in.readAllBytes();
        String path = job.stopWithSavepoint(false, "file://" + args[4], SavepointFormatType.CANONICAL).get();
        Files.writeString(Path.of(savepoint), path.substring("file:".length()));
        System.exit(0);
    }

    /** Takes its time, so that there are many transactions. */
    private record Slowly(boolean halts) implements MapFunction<String, String>, CheckpointListener {
        @Override
        public String map(String line) throws InterruptedException {
            Thread.sleep(2);
            return line;
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            if (halts) {
                Runtime.getRuntime().halt(3);
            }
        }
    }
}
