package weir.compat;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** What the jobs of Flink and Spark share: their one check, an input with aborted transactions, and what they wrote. */
final class Engine {
    static final int PARTITIONS = 2;
    private static final int TRANSACTIONS = 6;
    private static final int RECORDS = 100;

    /** A job, and what must hold of it. */
    interface Job {
        String run(Cluster cluster) throws Exception;
    }

    private Engine() {}

    /** The program of a suite: BOOTSTRAP [FILTER]… */
    static void main(String[] args, String check, Job job) throws Exception {
        try (Cluster cluster = new Cluster(args[0])) {
            Checks checks = new Checks(System.out);
            checks.add(check, () -> job.run(cluster));
            checks.run(1, List.of(args).subList(1, args.length));
        }
        System.exit(0);
    }

    /** Writes transactions, of which every third aborts, and returns the values that were committed, sorted. */
    static List<String> fill(Cluster cluster, String topic, String prefix) throws Exception {
        List<String> committed = new ArrayList<>();
        try (Transactor transactor = new Transactor(cluster, topic)) {
            for (int round = 0; round < TRANSACTIONS; round++) {
                List<String> values = new ArrayList<>();
                List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
                for (int i = 0; i < RECORDS; i++) {
                    values.add("%s %d %03d".formatted(prefix, round, i));
                    records.add(new ProducerRecord<>(topic, i % PARTITIONS, System.currentTimeMillis(), null,
                            Samples.utf8(values.get(i))));
                }
                transactor.send(records);
                if (round % 3 == 1) {
                    transactor.abort();
                } else {
                    transactor.commit();
                    committed.addAll(values);
                }
            }
        }
        // Markers are written after the answer.
        Expect.eventually("all is committed", () -> values(cluster, topic, "read_committed").containsAll(committed));
        return committed;
    }

    /** The values of a topic, sorted. */
    static List<String> values(Cluster cluster, String topic, String isolation) {
        return cluster.readAll(topic, Map.of("isolation.level", isolation)).stream()
                .map(record -> new String(record.value(), StandardCharsets.UTF_8)).sorted().toList();
    }
}
