package weir.compat;

import static weir.compat.Samples.utf8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** The topic whose files are moved from one broker to another: filled with everything, and read back whole. */
final class Transplant {
    static final int PARTITIONS = 3;

    /** Small segments, so that there are several; nothing expires. */
    private static final Map<String, String> CONFIGS = Map.of("segment.bytes", "1048576", "retention.ms", "-1");

    /** The timestamps of the first partitions begin here. */
    private static final long START = 1_700_000_000_000L;

    /** The plain ones, and those of one long transaction and of 14 short ones. */
    private static final int COMMITTED_RECORDS = 12_000 + 10 * 400 + 14 * 300;

    /** Look-ups by time for each partition. */
    private static final int LOOK_UPS = 50;

    private static final Map<String, String> COMMITTED = Map.of("isolation.level", "read_committed");

    private final Cluster cluster;
    private int number = 0;

    Transplant(Cluster cluster) {
        this.cluster = cluster;
    }

    void create(String topic) throws Exception {
        cluster.admin.createTopics(List.of(
                new NewTopic(topic, Optional.of(PARTITIONS), Optional.empty()).configs(CONFIGS))).all().get();
        cluster.awaitPartitions(topic, PARTITIONS);
    }

    /** Every codec, idempotent and plain producers, nulls, headers, old timestamps, several segments; transactions. */
    void write(String topic) throws Exception {
        create(topic);
        Random random = new Random(17);
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            for (boolean idempotent : new boolean[] {true, false}) {
                Map<String, Object> configs = Map.of("compression.type", codec, "enable.idempotence", idempotent,
                        "linger.ms", 10, "acks", "all", "max.in.flight.requests.per.connection", 1);
                try (KafkaProducer<byte[], byte[]> producer = cluster.producer(configs)) {
                    for (int i = 0; i < 1200; i++) {
                        producer.send(record(topic, number++, random));
                    }
                }
            }
        }
        writeTransactions(topic, random);
    }

    /** Short ones that commit or abort, inside two that span segments; one with offsets; the last stays open. */
    private void writeTransactions(String topic, Random random) throws Exception {
        try (Transactor outer = new Transactor(cluster, topic + "-outer");
                Transactor inner = new Transactor(cluster, topic + "-inner", Map.of("compression.type", "lz4"))) {
            for (boolean outerCommits : new boolean[] {false, true}) {
                for (int round = 0; round < 10; round++) {
                    outer.send(next(topic, 400, random));
                    inner.send(next(topic, 300, random));
                    if (round % 3 == 1) {
                        inner.abort();
                    } else {
                        inner.commit();
                    }
                }
                outer.producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(7)),
                        groupMetadata(topic));
                if (outerCommits) {
                    outer.commit();
                } else {
                    outer.abort();
                }
            }
            // Markers are written after the answer. Nothing lies behind the open one, so its time-out would change nothing.
            Expect.eventually("all markers are written", () -> stableEnd(topic) == cluster.count(topic));
            inner.send(next(topic, 30, random));
        }
    }

    /** Has the coordinators of share groups write each kind of their records. */
    void writeShares() throws Exception {
        String topic = ToolTopics.fill(cluster, ShareMember.topic(cluster, "files-share", 1, Map.of()), 1);
        try (ShareMember member = new ShareMember(cluster, topic)) {
            member.accept(ToolTopics.RECORDS);
        }
    }

    private ConsumerGroupMetadata groupMetadata(String group) {
        try (KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(Map.of("group.id", group))) {
            return consumer.groupMetadata();
        }
    }

    private long stableEnd(String topic) {
        try (KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(COMMITTED)) {
            return consumer.endOffsets(IntStream.range(0, PARTITIONS).mapToObj(number -> new TopicPartition(topic, number))
                    .toList()).values().stream().mapToLong(end -> end).sum();
        }
    }

    private List<ProducerRecord<byte[], byte[]>> next(String topic, int count, Random random) {
        return Stream.generate(() -> record(topic, number++, random)).limit(count).toList();
    }

    private static ProducerRecord<byte[], byte[]> record(String topic, int number, Random random) {
        byte[] key = number % 11 == 0 ? null : utf8(number % 13 == 0 ? "" : "key " + random.nextInt(500));
        byte[] value = number % 17 == 0 ? null : number % 19 == 0 ? new byte[0]
                : Samples.noise(random.nextInt(1200), number);
        // Mostly rising, some going back.
        long timestamp = START + 100L * number - (number % 29 == 0 ? 50_000 : 0);
        ProducerRecord<byte[], byte[]> record = new ProducerRecord<>(topic, number % PARTITIONS, timestamp, key, value);
        if (number % 5 == 0) {
            record.headers().add("number", utf8("" + number)).add("null", null).add("number", utf8("again"));
        }
        return record;
    }

    /** Writes each record as a line to a file, with its kind of timestamp; then the committed ones, and what look-ups by time find. */
    void read(String topic, Path file) throws IOException {
        List<String> lines = new ArrayList<>();
        for (ConsumerRecord<byte[], byte[]> record : cluster.readAll(topic, Map.of())) {
            lines.add(Lines.got(record) + " " + record.timestampType());
        }
        int all = lines.size();
        cluster.readAll(topic, COMMITTED).forEach(record -> lines.add("committed " + Lines.got(record)));
        int committed = lines.size() - all;
        try (KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(Map.of())) {
            for (int partition = 0; partition < PARTITIONS; partition++) {
                TopicPartition where = new TopicPartition(topic, partition);
                for (int i = 0; i <= LOOK_UPS; i++) {
                    long when = START + i * 100L * 12_000 / LOOK_UPS - 7;
                    OffsetAndTimestamp found = consumer.offsetsForTimes(Map.of(where, when)).get(where);
                    lines.add("p" + partition + " from " + when + ": "
                            + (found == null ? "nothing" : found.offset() + " at " + found.timestamp()));
                }
            }
        }
        Expect.equal(COMMITTED_RECORDS, committed, "committed records");
        Files.write(file, lines);
        System.out.println(committed + " of " + all + " records committed, " + lines.size() + " lines "
                + Lines.digest(lines).substring(0, 12));
    }
}
