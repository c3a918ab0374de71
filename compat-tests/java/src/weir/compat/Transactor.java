package weir.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;

/** A producer with a transactional id. A transaction begins with the first record after the last one's end. */
final class Transactor implements AutoCloseable {
    /** Longer than any run of the checks. */
    static final int LONG_TIMEOUT_MS = 900_000;

    final KafkaProducer<byte[], byte[]> producer;
    private boolean isOpen;

    Transactor(Cluster cluster, String id) {
        this(cluster, id, Map.of());
    }

    Transactor(Cluster cluster, String id, Map<String, ?> extra) {
        Map<String, Object> configs = new HashMap<>(Map.of("transactional.id", id, "enable.idempotence", true,
                "transaction.timeout.ms", LONG_TIMEOUT_MS, "max.block.ms", Expect.PATIENCE.toMillis(), "linger.ms", 5));
        configs.putAll(extra);
        producer = cluster.producer(configs);
        producer.initTransactions();
    }

    /** Waits for the answers, and returns the lines that are in the log now. */
    List<String> send(List<ProducerRecord<byte[], byte[]>> records) throws Exception {
        if (!isOpen) {
            producer.beginTransaction();
            isOpen = true;
        }
        return sendAll(producer, records);
    }

    /** The same with any producer. */
    static List<String> sendAll(KafkaProducer<byte[], byte[]> producer, List<ProducerRecord<byte[], byte[]>> records)
            throws Exception {
        List<Future<RecordMetadata>> answers = records.stream().map(producer::send).toList();
        List<String> lines = new ArrayList<>();
        for (int i = 0; i < records.size(); i++) {
            RecordMetadata answer = answers.get(i).get();
            lines.add(Lines.sent(records.get(i), answer.partition(), answer.offset(), records.get(i).timestamp()));
        }
        return lines;
    }

    void commit() {
        isOpen = false;
        producer.commitTransaction();
    }

    void abort() {
        isOpen = false;
        producer.abortTransaction();
    }

    /** Goes without a word: what is open stays so. */
    @Override
    public void close() {
        producer.close(Duration.ZERO);
    }
}
