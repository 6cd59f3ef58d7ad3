import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.server.log.remote.storage.*;

/** Kafka's remote storage in a directory. It reads 5 MB/s, and takes a second longer while the file `blocked` exists. */
public class DirectoryTier implements RemoteStorageManager {
    private Path directory;

    public void configure(Map<String, ?> configs) {
        directory = Path.of(configs.get("directory").toString());
    }

    private Path path(RemoteLogSegmentMetadata segment, Object part) {
        return directory.resolve(segment.remoteLogSegmentId().id() + "-" + part);
    }

    private byte[] load(RemoteLogSegmentMetadata segment, Object part) throws RemoteStorageException {
        try {
            return Files.readAllBytes(path(segment, part));
        } catch (IOException error) {
            throw new RemoteResourceNotFoundException(error);
        }
    }

    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data)
            throws RemoteStorageException {
        // Only a follower would need the other indexes.
        var parts = Map.of("records", data.logSegment(), IndexType.OFFSET, data.offsetIndex(), IndexType.TIMESTAMP, data.timeIndex());
        try {
            for (var part : parts.entrySet()) {
                Files.copy(part.getValue(), path(segment, part.getKey()));
            }
        } catch (IOException error) {
            throw new RemoteStorageException(error);
        }
        return Optional.empty();
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) throws RemoteStorageException {
        if (Files.exists(directory.resolve("blocked"))) {
            pause(1_000_000_000L);
        }
        byte[] bytes = load(segment, "records");
        return new ByteArrayInputStream(bytes, start, bytes.length - start) {
            public synchronized int read(byte[] buffer, int offset, int length) {
                int count = super.read(buffer, offset, length);
                pause(200L * count);
                return count;
            }
        };
    }

    private static void pause(long nanos) {
        long end = System.nanoTime() + nanos;
        while (System.nanoTime() < end && !Thread.currentThread().isInterrupted()) {
            LockSupport.parkNanos(end - System.nanoTime());
        }
    }

    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end) throws RemoteStorageException {
        return fetchLogSegment(segment, start);
    }

    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
        return new ByteArrayInputStream(load(segment, type));
    }

    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {}

    public void close() {}
}
