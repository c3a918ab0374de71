package weir.compat;

import static weir.compat.Tool.ACLS;
import static weir.compat.Tool.DELEGATION_TOKENS;
import static weir.compat.Tool.STREAMS_RESET;

/** Tools of features that a broker may not offer: what they say then is to be clear, not a hang or a crash. */
final class ToolLaterScenes {
    private final ToolSuite suite;
    private final Cluster cluster;

    ToolLaterScenes(ToolSuite suite) {
        this.suite = suite;
        cluster = suite.cluster;
    }

    void register() {
        suite.scene("streams_application_reset", this::streamsReset);
        suite.scene("acls", this::acls);
        suite.scene("delegation_tokens", this::tokens);
    }

    private void streamsReset(ToolScene scene) throws Exception {
        String topic = ToolTopics.filled(cluster, "x-reset", 2);
        String group = ToolTopics.group(cluster, "x-reset", topic, 4, 5);
        cluster.admin.createTopics(java.util.List.of(new org.apache.kafka.clients.admin.NewTopic(
                group + "-store-changelog", 1, (short) 1))).all().get();
        cluster.awaitPartitions(group + "-store-changelog", 1);
        scene.run(STREAMS_RESET, "--application-id", group, "--input-topics", topic, "--dry-run").unordered()
                .says("store-changelog");
        scene.run(STREAMS_RESET, "--application-id", group, "--input-topics", topic, "--to-offset", "2").unordered()
                .says("store-changelog");
        scene.run(Tool.CONSUMER_GROUPS, "--describe", "--group", group).unordered().says("1 2 10 8");
    }

    private void acls(ToolScene scene) throws Exception {
        scene.run(ACLS, "--list").says("xception");
        scene.run(ACLS, "--add", "--allow-principal", "User:x", "--operation", "Read", "--topic", "x")
                .says("xception");
    }

    private void tokens(ToolScene scene) throws Exception {
        String config = scene.file("empty.properties", "");
        scene.run(DELEGATION_TOKENS, "--describe", "--command-config", config).says("xception");
        scene.run(DELEGATION_TOKENS, "--create", "--max-life-time-period", "-1", "--command-config", config)
                .says("xception");
    }
}
