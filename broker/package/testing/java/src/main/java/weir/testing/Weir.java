package weir.testing;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Kafka-compatible broker for a test, on a free port of the loopback. It keeps its data in memory, and stops when it is
 * closed, or with this process, however that ends.
 *
 * <pre>{@code
 * try (Weir weir = Weir.start()) {
 *     properties.put("bootstrap.servers", weir.bootstrapServers());
 * }
 * }</pre>
 */
public final class Weir implements AutoCloseable {
    private static final Duration START_TIMEOUT = Duration.ofSeconds(30);
    private static final Duration STOP_TIMEOUT = Duration.ofSeconds(10);
    private static final Pattern READY = Pattern.compile("(?m)^weir ready kafka=(\\S+) admin=(\\S+) .*\\n");

    // It stops when its standard input closes, of which this process holds the other end.
    private final Process process;
    private final Log log;
    private final String bootstrapServers;
    private final String adminUrl;

    private Weir(Process process, Log log, Matcher ready) {
        this.process = process;
        this.log = log;
        this.bootstrapServers = ready.group(1);
        this.adminUrl = "http://" + ready.group(2);
    }

    /** Starts a broker; it serves when this returns. */
    public static Weir start() {
        return start(Map.of());
    }

    /** As {@link #start()}, with settings by Kafka's names: {@code Map.of("num.partitions", 3)}. */
    public static Weir start(Map<String, ?> settings) {
        return start(settings, null);
    }

    /**
     * As {@link #start(Map)}, with the path of the broker's binary. Where it is null, the binary is the one that the
     * environment variable {@code WEIR_BIN} names, the one in this jar, or the one on {@code PATH}.
     */
    public static Weir start(Map<String, ?> settings, Path binary) {
        List<String> arguments = new ArrayList<>(List.of("serve", "--ephemeral", "--stop-with-stdin"));
        settings.forEach((name, value) -> arguments.addAll(List.of("--set", name + "=" + value)));
        try {
            Path file = Files.createTempFile("weir-log-", null);
            Log log = new Log(FileChannel.open(file, StandardOpenOption.READ));
            Process process;
            try {
                process = launch(binary, arguments, file);
            } catch (IOException | RuntimeException e) {
                log.close();
                throw e;
            } finally {
                // It lives as long as it is open.
                Files.delete(file);
            }
            return awaitReady(process, log);
        } catch (IOException e) {
            throw new UncheckedIOException("cannot start the broker: " + e.getMessage(), e);
        }
    }

    // One at a time: a process that begins while another thread unpacks the binary would keep that from being started.
    private static synchronized Process launch(Path binary, List<String> arguments, Path output) throws IOException {
        List<String> command = new ArrayList<>(List.of(Binary.find(binary).toString()));
        command.addAll(arguments);
        return new ProcessBuilder(command)
            .redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(output.toFile()))
            .start();
    }

    private static Weir awaitReady(Process process, Log log) {
        long deadline = System.nanoTime() + START_TIMEOUT.toNanos();
        boolean isReady = false;
        try {
            while (true) {
                boolean hasEnded = !process.isAlive();
                String text = log.read();
                Matcher ready = READY.matcher(text);
                if (ready.find()) {
                    isReady = true;
                    return new Weir(process, log, ready);
                }
                if (hasEnded) {
                    throw new IllegalStateException(
                        "weir exited with status " + process.exitValue() + " during startup:\n" + text);
                }
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException("weir is not ready after " + START_TIMEOUT + ":\n" + text);
                }
                Thread.sleep(1);
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("interrupted while weir was starting", e);
        } finally {
            if (!isReady) {
                process.destroyForcibly();
                log.close();
            }
        }
    }

    /** What clients take as {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** Where {@code /readyz} and {@code /metrics} are. */
    public String adminUrl() {
        return adminUrl;
    }

    /** The number of its process. */
    public long pid() {
        return process.pid();
    }

    /** Everything that the broker has printed so far. */
    public String log() {
        return log.read();
    }

    /** Stops the broker and removes its data; nothing happens where it has ended. */
    @Override
    public void close() {
        process.destroy();
        try {
            if (!process.waitFor(STOP_TIMEOUT.toMillis(), TimeUnit.MILLISECONDS)) {
                process.destroyForcibly();
            }
        } catch (InterruptedException e) {
            process.destroyForcibly();
            Thread.currentThread().interrupt();
        }
        log.close();
    }

    /** What the broker prints: a file without a name. */
    private static final class Log {
        private final FileChannel file;
        private String last = "";

        Log(FileChannel file) {
            this.file = file;
        }

        synchronized String read() {
            if (!file.isOpen()) {
                return last;
            }
            try {
                ByteBuffer content = ByteBuffer.allocate(Math.toIntExact(file.size()));
                file.read(content, 0);
                return new String(content.array(), 0, content.position(), StandardCharsets.UTF_8);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }

        synchronized void close() {
            last = read();
            try {
                file.close();
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }
}
