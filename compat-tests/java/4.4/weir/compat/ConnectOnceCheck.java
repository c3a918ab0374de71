package weir.compat;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.storage.StringConverter;

/**
 * A worker of Kafka Connect with exactly-once sources copies a growing file to a topic. The broker restarts and is killed, and
 * then the worker, in the middle of a transaction. A read_committed consumer gets every line once, in order.
 */
final class ConnectOnceCheck {
    private static final int LINES = 300;

    private final Cluster cluster;
    private final HttpClient http = HttpClient.newBuilder().proxy(HttpClient.Builder.NO_PROXY).build();
    private final List<String> written = new ArrayList<>();
    private final List<String> read = new ArrayList<>();
    private String address;
    private String topic;
    private Path source;

    ConnectOnceCheck(Cluster cluster) {
        this.cluster = cluster;
    }

    void register(Checks checks) {
        checks.add(Checks.RESTART + "exactly_once_source", this::run);
    }

    private String run() throws Exception {
        topic = cluster.topic("connect-once", 1);
        Path folder = Files.createTempDirectory("weir-connect");
        source = Files.createFile(folder.resolve("source.txt"));
        try (KafkaConsumer<byte[], byte[]> committed = cluster.consumer(
                Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"))) {
            committed.assign(List.of(new TopicPartition(topic, 0)));
            try (Child worker = start(folder)) {
                configure(worker, "poll");
                append();
                awaitLines(worker, committed, "at first");
                for (String command : List.of("restart", "kill")) {
                    // These are on their way while the broker goes.
                    append();
                    Control.ask(command);
                    awaitLines(worker, committed, "after " + command);
                }
                // From now on its transactions last minutes.
                configure(worker, "interval");
                Expect.eventually("a transaction stays open", () -> {
                    worker.expectAlive();
                    append();
                    Thread.sleep(1500);
                    return hasOpenTransaction(committed);
                });
            }
            try (Child worker = start(folder)) {
                configure(worker, "poll");
                append();
                awaitLines(worker, committed, "after the worker was killed");
            }
        } finally {
            Child.remove(folder);
        }
        int aborted = cluster.readAll(topic, Map.of()).size() - read.size();
        return read.size() + " lines, each once; " + aborted + " more were aborted";
    }

    private Child start(Path folder) throws IOException {
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            address = "http://127.0.0.1:" + free.getLocalPort();
        }
        Map<String, String> worker = new TreeMap<>();
        worker.put("bootstrap.servers", cluster.bootstrap);
        worker.put("group.id", cluster.name("connect-once"));
        worker.put("exactly.once.source.support", "enabled");
        worker.put("key.converter", StringConverter.class.getName());
        worker.put("value.converter", StringConverter.class.getName());
        for (String store : List.of("config", "offset", "status")) {
            worker.put(store + ".storage.topic", cluster.name("connect-" + store));
            worker.put(store + ".storage.replication.factor", "1");
        }
        worker.put("offset.storage.partitions", "2");
        worker.put("status.storage.partitions", "1");
        worker.put("listeners", address);
        worker.put("plugin.discovery", "service_load");
        worker.put("session.timeout.ms", "6000");
        worker.put("heartbeat.interval.ms", "500");
        worker.put("scheduled.rebalance.max.delay.ms", "0");
        // A transaction outlasts a restart of the broker.
        worker.put("producer.transaction.timeout.ms", Integer.toString(Transactor.LONG_TIMEOUT_MS));
        return Child.start(ConnectDistributed.class, Child.properties(folder.resolve("worker.properties"), worker));
    }

    /** Makes or changes the connector, as soon as the worker takes that. */
    private void configure(Child worker, String boundary) throws Exception {
        String config = """
                {"connector.class": "%s", "tasks.max": "1", "topic": "%s", "file": "%s", "exactly.once.support": "required",
                 "transaction.boundary": "%s", "transaction.boundary.interval.ms": "%d"}
                """.formatted("org.apache.kafka.connect.file.FileStreamSourceConnector", topic, source, boundary, Control.ANSWER_MS);
        HttpRequest request = HttpRequest.newBuilder(URI.create(address + "/connectors/source/config"))
                .header("Content-Type", "application/json").PUT(HttpRequest.BodyPublishers.ofString(config)).build();
        Expect.eventually("the worker takes the connector", () -> {
            worker.expectAlive();
            Thread.sleep(200);
            try {
                HttpResponse<String> answer = http.send(request, HttpResponse.BodyHandlers.ofString());
                Expect.that(answer.statusCode() != 400, "the connector is refused: " + answer.body());
                return answer.statusCode() / 100 == 2;
            } catch (IOException notYet) {
                return false;
            }
        });
    }

    private boolean hasOpenTransaction(KafkaConsumer<byte[], byte[]> committed) {
        long end = cluster.count(topic);
        return committed.endOffsets(committed.assignment()).get(new TopicPartition(topic, 0)) < end;
    }

    private void awaitLines(Child worker, KafkaConsumer<byte[], byte[]> committed, String when) throws Exception {
        Expect.eventually("all lines are copied " + when, () -> {
            worker.expectAlive();
            committed.poll(Duration.ofMillis(200)).forEach(record -> read.add(new String(record.value(), StandardCharsets.UTF_8)));
            return read.size() >= written.size();
        });
        Expect.sameLines(written, read);
    }

    private void append() throws IOException {
        int before = written.size();
        for (int i = 0; i < LINES; i++) {
            written.add("line %06d".formatted(before + i));
        }
        Files.write(source, written.subList(before, written.size()), StandardOpenOption.APPEND);
    }
}
