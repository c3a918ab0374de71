package weir.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** A consumer in the share group that has its topic's name. It acknowledges each record by itself. */
final class ShareMember implements AutoCloseable {
    private final KafkaShareConsumer<byte[], byte[]> consumer;

    ShareMember(Cluster cluster, String topic) {
        consumer = new KafkaShareConsumer<>(Map.<String, Object>of("bootstrap.servers", cluster.bootstrap, "group.id", topic,
                "client.id", "reader", "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 100),
                new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
    }

    /** Makes a topic whose share group reads from the beginning. A broker that knows the topic knows the group's settings. */
    static String topic(Cluster cluster, String what, int partitions, Map<String, String> ofGroup) throws Exception {
        Map<String, String> settings = new HashMap<>(ofGroup);
        settings.put("share.auto.offset.reset", "earliest");
        List<AlterConfigOp> changes = settings.entrySet().stream().map(setting ->
                new AlterConfigOp(new ConfigEntry(setting.getKey(), setting.getValue()), AlterConfigOp.OpType.SET)).toList();
        cluster.admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, cluster.name(what)), changes))
                .all().get();
        return cluster.topic(what, partitions, ToolTopics.KEPT);
    }

    /** What comes soon. */
    List<ConsumerRecord<byte[], byte[]>> poll() {
        List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
        consumer.poll(Duration.ofMillis(200)).forEach(records::add);
        return records;
    }

    /** At least one record. */
    List<ConsumerRecord<byte[], byte[]>> take() throws Exception {
        return Expect.awaited("records come", this::poll, records -> !records.isEmpty());
    }

    /** Accepts at least so many records, and returns their lines. */
    List<String> accept(int count) throws Exception {
        List<String> lines = new ArrayList<>();
        while (lines.size() < count) {
            for (ConsumerRecord<byte[], byte[]> record : take()) {
                lines.add(Lines.got(record));
                acknowledge(record, AcknowledgeType.ACCEPT);
            }
            confirm();
        }
        return lines;
    }

    void acknowledge(ConsumerRecord<byte[], byte[]> record, AcknowledgeType type) {
        consumer.acknowledge(record, type);
    }

    /** Sends the acknowledgements; why some were not taken, if so. */
    Optional<KafkaException> commit() {
        return consumer.commitSync(Expect.PATIENCE).values().stream().flatMap(Optional::stream).findFirst();
    }

    /** Sends the acknowledgements, which the broker must take. */
    void confirm() {
        Expect.equal(Optional.empty(), commit(), "the error of an acknowledgement");
    }

    @Override
    public void close() {
        consumer.close();
    }
}
