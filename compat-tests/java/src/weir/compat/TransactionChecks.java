package weir.compat;

import static weir.compat.Samples.records;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/** Transactions. Each check ends with one that commits on all partitions, so a record too many is read before its end. */
final class TransactionChecks {
    private static final String COMMITTED = "read_committed";
    private static final String UNCOMMITTED = "read_uncommitted";
    private static final Set<String> FENCED = Set.of("ProducerFencedException", "InvalidProducerEpochException");
    private static final int SHORTEST_TIMEOUT_MS = 2_000;
    private static final int LONGEST_TIMEOUT_MS = 64_000;
    /** Records of one transaction of the copy loop. */
    private static final int COPIED = 30;

    private final Cluster cluster;

    TransactionChecks(Cluster cluster) {
        this.cluster = cluster;
    }

    void register(Checks checks) {
        checks.add("transaction.timeout", () -> timeout(SHORTEST_TIMEOUT_MS));
        checks.add("transaction.copy", this::copy);
        checks.add("transaction.commit_abort", this::commitAbort);
        checks.add("transaction.open", this::open);
        checks.add("transaction.fencing", this::fencing);
    }

    /** Two producers write among each other to three partitions; each commits once and aborts once. */
    private String commitAbort() throws Exception {
        String topic = cluster.topic("commit-abort", 3);
        List<String> kept = new ArrayList<>();
        List<String> all = new ArrayList<>();
        try (Transactor a = new Transactor(cluster, topic + "-a"); Transactor b = new Transactor(cluster, topic + "-b")) {
            kept.addAll(a.send(records(topic, 3, 30, 1)));
            all.addAll(b.send(records(topic, 3, 30, 2)));
            kept.addAll(a.send(records(topic, 3, 30, 3)));
            a.commit();
            b.abort();
            all.addAll(a.send(records(topic, 3, 30, 4)));
            kept.addAll(b.send(records(topic, 3, 30, 5)));
            a.abort();
            b.commit();
        }
        all.addAll(kept);
        expect(topic, 3, UNCOMMITTED, all);
        return expect(topic, 3, COMMITTED, kept);
    }

    /** What is committed behind an open transaction waits for it. */
    private String open() throws Exception {
        String topic = cluster.topic("open", 1);
        TopicPartition only = new TopicPartition(topic, 0);
        try (Transactor a = new Transactor(cluster, topic + "-a"); Transactor b = new Transactor(cluster, topic + "-b");
                KafkaConsumer<byte[], byte[]> reader = reader(topic, 1, COMMITTED)) {
            List<String> all = b.send(records(topic, 1, 10, 1));
            b.commit();
            List<String> held = a.send(records(topic, 1, 10, 2));
            held.addAll(b.send(records(topic, 1, 10, 3)));
            b.commit();
            Expect.sameLines(all, lines(take(reader, all.size())));
            all.addAll(held);
            expect(topic, 1, UNCOMMITTED, all);
            Expect.equal(0, reader.poll(Duration.ofMillis(500)).count(), "records behind an open transaction");
            Expect.equal(offsetOf(held.get(0)), reader.endOffsets(List.of(only)).get(only), "last stable offset");
            a.commit();
            return Expect.sameLines(held, lines(take(reader, held.size())));
        }
    }

    /** A second producer with the id aborts what the first has open, and the first can do no more. */
    private String fencing() throws Exception {
        String topic = cluster.topic("fencing", 2);
        try (Transactor old = new Transactor(cluster, topic)) {
            old.send(records(topic, 2, 10, 1));
            try (Transactor next = new Transactor(cluster, topic)) {
                List<String> kept = next.send(records(topic, 2, 10, 2));
                String error = refusal(old);
                Expect.that(FENCED.contains(error), "the old producer's commit failed with " + error);
                next.commit();
                return expect(topic, 2, COMMITTED, kept) + ", " + error;
            }
        }
    }

    /** The broker aborts a transaction whose time is up, which lets readers go on. */
    private String timeout(int ms) throws Exception {
        String topic = cluster.topic("timeout-" + ms, 1);
        try (Transactor slow = new Transactor(cluster, topic + "-slow", Map.of("transaction.timeout.ms", ms))) {
            try {
                slow.send(records(topic, 1, 10, 1));
            } catch (ExecutionException problem) {
                // On a busy machine the time is up before the records are written.
                Expect.that(ms < LONGEST_TIMEOUT_MS, "nothing is written: " + problem);
                return timeout(2 * ms);
            }
            try (Transactor other = new Transactor(cluster, topic + "-other")) {
                List<String> kept = other.send(records(topic, 1, 10, 2));
                other.commit();
                String detail = expect(topic, 1, COMMITTED, kept);
                String error = refusal(slow);
                Expect.that(FENCED.contains(error) || error.equals("InvalidTxnStateException"),
                        "the late commit failed with " + error);
                return detail + " after " + ms + " ms, " + error;
            }
        }
    }

    /** Offsets move with their transaction: the next member reads again what an aborted one had read. */
    private String copy() throws Exception {
        String from = cluster.topic("copy-from", 1);
        String to = cluster.topic("copy-to", 1);
        TopicPartition source = new TopicPartition(from, 0);
        RoundTrip.check(cluster, from, Map.of(), records(from, 1, 3 * COPIED, 1));
        Map<String, Object> member = Map.of("group.id", to, "isolation.level", COMMITTED, "auto.offset.reset", "earliest",
                "max.poll.records", 1);
        List<String> kept = new ArrayList<>();
        try (Transactor copier = new Transactor(cluster, to)) {
            for (boolean commits : List.of(true, false, true, true)) {
                try (KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(member)) {
                    consumer.subscribe(List.of(from));
                    List<ConsumerRecord<byte[], byte[]>> read = take(consumer, COPIED);
                    Expect.equal((long) kept.size(), read.get(0).offset(), "where the group goes on");
                    List<String> written = copier.send(read.stream().map(record -> new ProducerRecord<>(to, 0,
                            record.timestamp(), record.key(), record.value(), record.headers())).toList());
                    copier.producer.sendOffsetsToTransaction(
                            Map.of(source, new OffsetAndMetadata(kept.size() + COPIED)), consumer.groupMetadata());
                    if (commits) {
                        copier.commit();
                        kept.addAll(written);
                    } else {
                        copier.abort();
                    }
                    // This waits for offsets that are pending.
                    Expect.equal((long) kept.size(), consumer.committed(Set.of(source)).get(source).offset(), "committed");
                }
            }
        }
        return expect(to, 1, COMMITTED, kept);
    }

    /** The name of the error that its commit ends with. */
    private static String refusal(Transactor transactor) {
        Throwable problem = Expect.error(KafkaException.class, () -> {
            transactor.commit();
            return "a commit";
        });
        return (problem.getCause() == null ? problem : problem.getCause()).getClass().getSimpleName();
    }

    /** A reader finds these lines first. */
    private String expect(String topic, int partitions, String isolation, List<String> lines) {
        List<String> expected = new ArrayList<>(lines);
        expected.sort(Comparator.comparing((String line) -> line.split(" ")[0]).thenComparing(TransactionChecks::offsetOf));
        try (KafkaConsumer<byte[], byte[]> reader = reader(topic, partitions, isolation)) {
            return Expect.sameLines(expected, lines(take(reader, expected.size())));
        }
    }

    private KafkaConsumer<byte[], byte[]> reader(String topic, int partitions, String isolation) {
        KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(
                Map.of("isolation.level", isolation, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
        consumer.assign(IntStream.range(0, partitions).mapToObj(number -> new TopicPartition(topic, number)).toList());
        return consumer;
    }

    /** At least so many records. */
    private static List<ConsumerRecord<byte[], byte[]>> take(KafkaConsumer<byte[], byte[]> consumer, int count) {
        List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
        long end = System.nanoTime() + Expect.PATIENCE.toNanos();
        while (records.size() < count) {
            Expect.that(System.nanoTime() < end, records.size() + " of " + count + " records came");
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
        }
        return records;
    }

    private static List<String> lines(List<ConsumerRecord<byte[], byte[]>> records) {
        return records.stream().sorted(Comparator.comparingInt(ConsumerRecord::partition)).map(Lines::got).toList();
    }

    private static long offsetOf(String line) {
        return Long.parseLong(line.split(" ")[1].substring(1));
    }
}
