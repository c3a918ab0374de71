package weir.compat;

import static weir.compat.Tool.STREAMS_GROUPS;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;

/** kafka-streams-groups.sh, on an application that counts the records of a topic: while it runs, and when it has stopped. */
final class ToolStreamsScenes {
    private static final int PARTITIONS = 2;

    private final ToolSuite suite;
    private final Cluster cluster;

    ToolStreamsScenes(ToolSuite suite) {
        this.suite = suite;
        cluster = suite.cluster;
    }

    void register() {
        suite.scene("streams_groups", this::groups);
    }

    private void groups(ToolScene scene) throws Exception {
        scene.run(STREAMS_GROUPS, "--describe", "--group", "none").says("xist|rror");
        scene.run(STREAMS_GROUPS, "--delete", "--group", "none").says("rror|xist");
        String topic = ToolTopics.filled(cluster, "s-input", PARTITIONS);
        String group = cluster.name("s-counter");
        cluster.admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(
                new AlterConfigOp(new ConfigEntry("streams.initial.rebalance.delay.ms", "0"), AlterConfigOp.OpType.SET)))).all().get();
        Path state = Files.createTempDirectory("weir-streams");
        try (KafkaStreams streams = counter(group, topic, state)) {
            streams.start();
            Expect.eventually("the application has read everything", () -> PARTITIONS == cluster.admin
                    .listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().values().stream()
                    .filter(committed -> committed.offset() == ToolTopics.RECORDS).count());
            scene.run(STREAMS_GROUPS, "--list", "--state").only("s-counter").says("Stable");
            scene.run(STREAMS_GROUPS, "--describe", "--group", group, "--state").says("Stable 1");
            scene.run(STREAMS_GROUPS, "--describe", "--group", group, "--members").mask("(?<= )[\\w-]{22}(?= <uuid>)", "<member>")
                    .says("ACTIVE: 0:\\[0,1\\]");
            scene.run(STREAMS_GROUPS, "--describe", "--group", group, "--offsets").unordered().says("s-input\\S+ 1 0");
            scene.run(STREAMS_GROUPS, "--delete", "--group", group).says("not EMPTY|NotEmpty");
        } finally {
            Child.remove(state);
        }
        Expect.eventually("the application has left", () -> GroupState.EMPTY == cluster.admin
                .describeStreamsGroups(List.of(group)).all().get().get(group).groupState());
        scene.run(STREAMS_GROUPS, "--reset-offsets", "--group", group, "--input-topic", topic, "--to-offset", "3", "--execute")
                .unordered().says("1 3");
        scene.run(STREAMS_GROUPS, "--delete-offsets", "--group", group, "--input-topic", topic).unordered().says("Successful");
        scene.run(STREAMS_GROUPS, "--delete", "--group", group, "--delete-all-internal-topics").says("successful");
        scene.run(STREAMS_GROUPS, "--list").only("s-counter").saysNothing();
    }

    private KafkaStreams counter(String group, String topic, Path state) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())).groupByKey().count(Materialized.as("counts"));
        Properties configs = new Properties();
        configs.putAll(Map.of("application.id", group, "bootstrap.servers", cluster.bootstrap, "group.protocol", "streams",
                "state.dir", state.toString(), "commit.interval.ms", 200, "default.dsl.store", "in_memory"));
        return new KafkaStreams(builder.build(), configs);
    }
}
