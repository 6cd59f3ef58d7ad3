import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.*;
import org.apache.kafka.common.record.internal.*;

/** Writes a log segment with every message format, codec and timestamp type, and with gaps. Prints the number of records. */
public class OldLog {
    public static void main(String[] args) throws Exception {
        long offset = 0, count = 0, now = System.currentTimeMillis();
        try (var file = FileChannel.open(Path.of(args[0]), StandardOpenOption.WRITE)) {
            for (byte format : new byte[] {0, 1, 2, 1}) {
                for (var codec : List.of("none", "gzip", "snappy", "lz4")) {
                    for (var type : List.of(TimestampType.CREATE_TIME, TimestampType.LOG_APPEND_TIME)) {
                        var builder = MemoryRecords.builder(ByteBuffer.allocate(1 << 20), format, Compression.of(codec).build(),
                            format == 0 ? TimestampType.NO_TIMESTAMP_TYPE : type, offset, now);
                        for (int i = 0; i < 50; i++, count++, offset += 1 + i % 2) {
                            byte[] value = i % 7 == 3 ? null : (codec + offset).repeat(10 * i).getBytes();
                            builder.appendWithOffset(offset, now - i, ("key " + offset).getBytes(), value);
                        }
                        builder.build().writeFullyTo(file);
                    }
                }
            }
        }
        System.out.println(count);
    }
}
