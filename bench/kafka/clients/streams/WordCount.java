import java.io.IOException;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/** Counts the words of one topic into another, until it is killed: `WordCount BOOTSTRAP FROM TO GUARANTEE STATE [PROPERTIES]`. */
public final class WordCount {
    private WordCount() {}

    public static void main(String[] args) throws IOException {
        Properties config = new Properties();
        if (args.length > 5) {
            config.load(new StringReader(Files.readString(Path.of(args[5]))));
        }
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", "count-" + args[2]);
        config.put("processing.guarantee", args[3]);
        config.put("state.dir", args[4]);
        config.put("commit.interval.ms", "200");
        config.put("num.stream.threads", "2");
        config.put("default.key.serde", Serdes.String().getClass());
        config.put("default.value.serde", Serdes.String().getClass());
        // Who was killed is missed sooner.
        config.put("session.timeout.ms", "6000");
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(args[1])
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("counts"))
                .toStream()
                .mapValues(String::valueOf)
                .to(args[2], Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
