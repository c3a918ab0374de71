package weir.compat;

import static weir.compat.Tool.CONSOLE_SHARE_CONSUMER;
import static weir.compat.Tool.GROUPS;
import static weir.compat.Tool.SHARE_GROUPS;
import static weir.compat.Tool.VERIFIABLE_SHARE_CONSUMER;

import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.common.GroupState;

/** kafka-share-groups, and the tools that consume in a share group. A group has its topic's name. */
final class ToolShareScenes {
    private final ToolSuite suite;
    private final Cluster cluster;

    ToolShareScenes(ToolSuite suite) {
        this.suite = suite;
        cluster = suite.cluster;
    }

    void register() {
        suite.scene("share_groups_active", this::active);
        suite.scene("share_groups_reset", this::reset);
        suite.scene("share_groups_delete", this::delete);
        suite.scene("share_groups_unknown", this::unknown);
        suite.scene("share_console_consumer", this::console);
        suite.scene("share_verifiable_consumer", this::verifiable);
    }

    private void active(ToolScene scene) throws Exception {
        String group = filled("s-active", 2);
        try (ShareMember member = new ShareMember(cluster, group)) {
            member.accept(2 * ToolTopics.RECORDS);
            await(group, GroupState.STABLE);
            lag(scene, group).says(" 0 <start> 0$", " 1 <start> 0$");
            // Kafka counts leader epochs from 0, Weir from 1.
            of(scene, group, "--describe", "--offsets", "--verbose").mask("(?<=-<run> \\d )\\d+ \\d+(?= 0$)", "<epoch> <start>")
                    .unordered().says(" 1 <epoch> <start> 0$");
            members(scene, group).says("/127.0.0.1 reader 2 .*:0,1");
            members(scene, group, "--verbose").says("MEMBER-EPOCH");
            of(scene, group, "--describe", "--state").says("Stable 1$");
            of(scene, group, "--describe", "--state", "--verbose").mask("Stable \\d+ \\d+", "Stable <epoch> <epoch>").says("<epoch> 1$");
            scene.run(SHARE_GROUPS, "--list").only("s-active").says("s-active");
            scene.run(SHARE_GROUPS, "--list", "--state", "stable").only("s-active").says("Stable");
            scene.run(SHARE_GROUPS, "--list", "--state", "empty").only("s-active").saysNothing();
            scene.run(GROUPS, "--list", "--share").only("s-active").says("Share share");
            of(scene, group, "--reset-offsets", "--topic", group, "--to-earliest", "--execute").says("not empty");
            of(scene, group, "--delete-offsets", "--topic", group).mask("Error: .*", "Error: <message>").says("Error");
            of(scene, group, "--delete").says("not EMPTY|GroupNotEmpty");
        }
        await(group, GroupState.EMPTY);
        of(scene, group, "--describe", "--state").says("Empty 0$");
    }

    private void reset(ToolScene scene) throws Exception {
        String group = consumed("s-reset");
        of(scene, group, "--reset-offsets", "--topic", group, "--to-earliest", "--dry-run").says(" 0 0$");
        lag(scene, group).says(" 0 <start> 0$");
        of(scene, group, "--reset-offsets", "--all-topics", "--to-earliest", "--execute").says(" 0 0$");
        offsets(scene, group).says(" 0 0 10$");
        of(scene, group, "--reset-offsets", "--topic", group, "--to-latest", "--execute").says(" 0 10$");
        // Between the times of the records 6 and 7.
        of(scene, group, "--reset-offsets", "--topic", group, "--to-datetime", "2023-11-14T22:20:00.000Z", "--execute").says(" 0 7$");
        offsets(scene, group).says(" 0 7 3$");
        consume(scene, group, 3).says("Offset:7 Delivery:1 value 7", "Offset:9 ");
    }

    private void delete(ToolScene scene) throws Exception {
        String group = consumed("s-delete");
        of(scene, group, "--delete-offsets", "--topic", group, "--topic", "no-such-topic").mask("Error: .*", "Error: <message>")
                .unordered().says("Successful", "no-such-topic Error");
        offsets(scene, group).says("no offset");
        of(scene, group, "--delete").says("successful");
        scene.run(SHARE_GROUPS, "--list").only("s-delete").saysNothing();
    }

    private void unknown(ToolScene scene) throws Exception {
        String classic = ToolTopics.group(cluster, "s-classic", cluster.topic("s-classic", 1), 0);
        for (String group : List.of(cluster.name("s-none"), classic)) {
            of(scene, group, "--describe").says("xist|rror");
            of(scene, group, "--delete").says("rror|xist");
        }
    }

    /** What is released comes again; what is rejected does not. */
    private void console(ToolScene scene) throws Exception {
        String group = filled("s-console", 1);
        consume(scene, group, ToolTopics.RECORDS, "--reject").says("Offset:0 Delivery:1 value 0", "Processed a total of 10");
        await(group, GroupState.EMPTY);
        lag(scene, group).says(" 0 <start> 0$");
        String other = ShareMember.topic(cluster, "s-release", 1, Map.of());
        RoundTrip.send(cluster, Map.of(), Samples.records(other, 1, 1, 1));
        consume(scene, other, 2, "--release").says("Offset:0 Delivery:1 ", "Offset:0 Delivery:2 ");
    }

    private void verifiable(ToolScene scene) throws Exception {
        String group = ToolTopics.filled(cluster, "s-verifiable", 1);
        // How many records come at once is the broker's choice.
        scene.run(VERIFIABLE_SHARE_CONSUMER, "--topic", group, "--group-id", group, "--max-messages", "10", "--verbose",
                "--offset-reset-strategy", "earliest", "--acknowledgement-mode", "sync")
                .without("\"name\":\"records_consumed\"|\"name\":\"offsets_acknowledged\".*\"success\":true")
                .says("startup_complete", "value 9 of 0", "shutdown_complete");
        await(group, GroupState.EMPTY);
        lag(scene, group).says(" 0 <start> 0$");
    }

    private String filled(String what, int partitions) throws Exception {
        return ToolTopics.fill(cluster, ShareMember.topic(cluster, what, partitions, Map.of()), partitions);
    }

    /** A group without members that has accepted all of one partition. */
    private String consumed(String what) throws Exception {
        String group = filled(what, 1);
        try (ShareMember member = new ShareMember(cluster, group)) {
            member.accept(ToolTopics.RECORDS);
        }
        await(group, GroupState.EMPTY);
        return group;
    }

    /** Waits until the group is in this state, and has no lag. */
    private void await(String group, GroupState state) throws Exception {
        Expect.eventually(group + " is " + state + " without lag", () ->
                cluster.admin.describeShareGroups(List.of(group)).all().get().get(group).groupState() == state
                && cluster.admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group)
                        .values().stream().allMatch(found -> found != null && found.lag().orElse(-1L) == 0));
    }

    private static ToolStep of(ToolScene scene, String group, String... arguments) throws Exception {
        return scene.run(SHARE_GROUPS, with(arguments, "--group", group));
    }

    private static ToolStep offsets(ToolScene scene, String group) throws Exception {
        return of(scene, group, "--describe", "--offsets").unordered();
    }

    /** Kafka stores a start offset only with the next acknowledgement, so it depends on how many there were. */
    private static ToolStep lag(ToolScene scene, String group) throws Exception {
        return offsets(scene, group).mask("(?<=-<run> \\d )\\d+(?= \\d+$)", "<start>");
    }

    /** A member chooses its id. Its epoch depends on whether it asked before the partitions' state was made. */
    private static ToolStep members(ToolScene scene, String group, String... more) throws Exception {
        return of(scene, group, with(more, "--describe", "--members")).mask("\\S{22}(?= /127)", "<member>")
                .mask("(?<=reader 2 )\\d+ ", "<epoch> ");
    }

    private static ToolStep consume(ToolScene scene, String group, int count, String... more) throws Exception {
        return scene.run(CONSOLE_SHARE_CONSUMER, with(more, "--topic", group, "--group", group, "--max-messages", "" + count,
                "--formatter-property", "print.offset=true", "--formatter-property", "print.delivery=true"));
    }

    private static String[] with(String[] first, String... more) {
        return Stream.concat(Stream.of(first), Stream.of(more)).toArray(String[]::new);
    }
}
