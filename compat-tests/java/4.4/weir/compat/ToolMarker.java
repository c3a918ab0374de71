package weir.compat;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.config.ConfigResource;

/**
 * A change that is made after others: Kafka answers a change before all of it knows of it, and tells of changes in order. So
 * whoever sees this one would see all before it.
 */
final class ToolMarker {
    private static final String SETTING = "segment.ms";
    /** More than any broker's default. */
    private static final long FIRST = 1_000_000_000_000L;

    private final Cluster cluster;
    private ConfigResource topic;
    private long last = FIRST;

    ToolMarker(Cluster cluster) {
        this.cluster = cluster;
    }

    /** Waits until the broker shows all that was changed before. */
    void await() throws Exception {
        long mark = set();
        Expect.eventually("changes are seen", () -> Long.parseLong(
                cluster.admin.describeConfigs(List.of(topic)).all().get().get(topic).get(SETTING).value()) >= mark);
    }

    private synchronized long set() throws Exception {
        if (topic == null) {
            topic = new ConfigResource(ConfigResource.Type.TOPIC, cluster.topic("marker", 1));
        }
        last++;
        AlterConfigOp change = new AlterConfigOp(
                new ConfigEntry(SETTING, Long.toString(last)), AlterConfigOp.OpType.SET);
        cluster.admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
        return last;
    }
}
