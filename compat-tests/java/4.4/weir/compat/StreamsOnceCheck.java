package weir.compat;

import static weir.compat.Samples.utf8;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Kafka Streams counts words with exactly_once_v2, through a repartition topic and a store. The application is killed in the
 * middle of a transaction; then the broker restarts, and is killed. The committed counts of each word are 1, 2, 3 and so on.
 */
final class StreamsOnceCheck {
    private static final int PARTITIONS = 2;
    private static final int LINES = 300;
    /** It stands in every line. */
    private static final String WORD = "weir";
    /** When the first application has written this count of that word, it does no more. */
    private static final long STUCK_AT = LINES + LINES / 2;

    private final Cluster cluster;
    private final Map<String, Long> sent = new TreeMap<>();
    private final Map<String, Long> counted = new TreeMap<>();
    private int lines = 0;

    StreamsOnceCheck(Cluster cluster) {
        this.cluster = cluster;
    }

    void register(Checks checks) {
        checks.add(Checks.RESTART + "exactly_once_count", this::run);
    }

    /** The child's side. Its arguments: name, input, output, folder of state, the count at which it gets stuck. */
    static void application(String bootstrap, List<String> arguments) throws Exception {
        long stuckAt = Long.parseLong(arguments.get(4));
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, Long> counts = builder.<String, String>stream(arguments.get(1))
                .flatMapValues(line -> Arrays.asList(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.as("by-word"))
                .count(Materialized.as("counts"))
                .toStream();
        counts.to(arguments.get(2), Produced.with(Serdes.String(), Serdes.Long()));
        counts.foreach((word, count) -> {
            if (word.equals(WORD) && count == stuckAt) {
                new Semaphore(0).acquireUninterruptibly();
            }
        });
        Properties configs = new Properties();
        configs.put(StreamsConfig.APPLICATION_ID_CONFIG, arguments.get(0));
        configs.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap);
        configs.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        configs.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        configs.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        configs.put(StreamsConfig.STATE_DIR_CONFIG, arguments.get(3));
        // Every count is written.
        configs.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        // A transaction outlasts a restart of the broker.
        configs.put("transaction.timeout.ms", Control.ANSWER_MS);
        configs.put("max.block.ms", Control.ANSWER_MS);
        configs.put("session.timeout.ms", 6000);
        configs.put("heartbeat.interval.ms", 500);
        KafkaStreams streams = new KafkaStreams(builder.build(), configs);
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
        // It ends when its parent does.
        System.in.readAllBytes();
        Runtime.getRuntime().halt(1);
    }

    private String run() throws Exception {
        String input = cluster.topic("once-words", PARTITIONS);
        String output = cluster.topic("once-counts", PARTITIONS);
        Path state = Files.createTempDirectory("weir-streams");
        long atCrash;
        try (KafkaProducer<byte[], byte[]> producer = cluster.producer(Map.of("enable.idempotence", true,
                        "delivery.timeout.ms", Control.ANSWER_MS, "linger.ms", 5));
                KafkaConsumer<byte[], byte[]> committed = reader(output, "read_committed")) {
            try (Child first = start(input, output, state, STUCK_AT);
                    KafkaConsumer<byte[], byte[]> uncommitted = reader(output, "read_uncommitted")) {
                send(producer, input);
                awaitCounts(first, committed, "at first");
                send(producer, input);
                Expect.eventually("the application is in the middle of a transaction", () -> {
                    first.expectAlive();
                    boolean isStuck = false;
                    for (ConsumerRecord<byte[], byte[]> record : uncommitted.poll(Duration.ofMillis(200))) {
                        isStuck |= word(record).equals(WORD) && count(record) == STUCK_AT;
                    }
                    return isStuck;
                });
                read(committed);
                atCrash = counted.get(WORD);
                Expect.that(atCrash < STUCK_AT, "a count of an open transaction was read");
            }
            try (Child second = start(input, output, state, -1)) {
                awaitCounts(second, committed, "after the crash");
                for (String command : List.of("restart", "kill")) {
                    // These are on their way while the broker goes.
                    send(producer, input);
                    Control.ask(command);
                    send(producer, input);
                    awaitCounts(second, committed, "after " + command);
                }
            }
        } finally {
            Child.remove(state);
        }
        return lines + " lines, " + sent.size() + " words, each counted once; killed at " + STUCK_AT + " with " + atCrash
                + " committed";
    }

    private Child start(String input, String output, Path state, long stuckAt) throws Exception {
        return Child.start(Main.class, "count-words", cluster.bootstrap, cluster.name("streams-once"), input, output,
                state.toString(), Long.toString(stuckAt));
    }

    private KafkaConsumer<byte[], byte[]> reader(String topic, String isolation) {
        KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(
                Map.of("isolation.level", isolation, "auto.offset.reset", "earliest"));
        consumer.assign(List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1)));
        return consumer;
    }

    private void send(KafkaProducer<byte[], byte[]> producer, String input) {
        for (int i = 0; i < LINES; i++) {
            String line = WORD + " word" + lines % 7 + " number" + lines % 40;
            producer.send(new ProducerRecord<>(input, lines % PARTITIONS, null, utf8(line)));
            for (String word : line.split(" ")) {
                sent.merge(word, 1L, Long::sum);
            }
            lines++;
        }
    }

    private void awaitCounts(Child application, KafkaConsumer<byte[], byte[]> committed, String when) throws Exception {
        Expect.eventually("all words are counted " + when, () -> {
            application.expectAlive();
            read(committed);
            return sent.equals(counted);
        });
    }

    private void read(KafkaConsumer<byte[], byte[]> committed) {
        for (ConsumerRecord<byte[], byte[]> record : committed.poll(Duration.ofMillis(200))) {
            String word = word(record);
            Expect.equal(counted.merge(word, 1L, Long::sum), count(record), "the next count of " + word);
            Expect.that(count(record) <= sent.get(word), word + " is counted more often than it was sent");
        }
    }

    private static String word(ConsumerRecord<byte[], byte[]> record) {
        return new String(record.key(), StandardCharsets.UTF_8);
    }

    private static long count(ConsumerRecord<byte[], byte[]> record) {
        return ByteBuffer.wrap(record.value()).getLong();
    }
}
