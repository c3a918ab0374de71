package weir.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;

/** Groups of KIP-848, in which the broker assigns. */
final class ConsumerGroupChecks {
    private static final Map<String, Object> CONSUMER = Map.of("group.protocol", "consumer");
    private static final Map<String, Object> CLASSIC = Map.of("partition.assignment.strategy", RangeAssignor.class.getName());

    private final Cluster cluster;

    ConsumerGroupChecks(Cluster cluster) {
        this.cluster = cluster;
    }

    void register(Checks checks) {
        checks.add("group.consumer", this::members);
        checks.add("group.consumer_regex", this::regex);
        checks.add("group.consumer_static", this::statics);
        checks.add("group.consumer_migration", this::migration);
    }

    /** Only what moves is given up. */
    private String members() throws Exception {
        try (GroupScene scene = new GroupScene(cluster, "group-consumer", Map.of())) {
            scene.join("a", CONSUMER);
            round(scene, "CONSUMER");
            scene.join("b", CONSUMER);
            Map<String, Set<Integer>> two = round(scene, "CONSUMER");
            Set<Integer> given = new TreeSet<>();
            scene.member("a").drainRevoked().forEach(given::addAll);
            Expect.equal(two.get("b"), given, "partitions given up when another joined");
            scene.joinInOwnProcess("c", CONSUMER);
            round(scene, "CONSUMER");
            scene.member("a").drainRevoked();
            scene.leave("b");
            round(scene, "CONSUMER");
            scene.die("c");
            round(scene, "CONSUMER");
            Expect.equal(List.of(), scene.member("a").drainRevoked(), "given up when others went");
        }
        return "5 rounds: one, two, three, one left, one killed";
    }

    /** The topics that fit are read, one that is made later too, and no other. */
    private String regex() throws Exception {
        filled("unfit-regex");
        try (KafkaConsumer<byte[], byte[]> consumer = cluster.consumer(Map.of("group.protocol", "consumer",
                "group.id", cluster.name("group-regex"), "auto.offset.reset", "earliest", "metadata.max.age.ms", 1000))) {
            Set<String> topics = new TreeSet<>();
            for (String what : List.of("regex-1", "regex-2")) {
                List<String> expected = filled(what);
                if (topics.isEmpty()) {
                    Client.subscribe(consumer, cluster.name("regex-[0-9]+"));
                }
                topics.add(cluster.name(what));
                List<String> found = new ArrayList<>();
                Expect.eventually(what + " is read", () -> {
                    consumer.poll(Duration.ofMillis(200)).forEach(record -> found.add(Lines.got(record)));
                    return found.size() >= expected.size();
                });
                Expect.sameLines(expected, found);
                consumer.commitSync();
                Expect.equal(List.copyOf(topics), consumer.assignment().stream().map(part -> part.topic()).sorted().toList(),
                        "assigned");
            }
        }
        return "2 topics of 3";
    }

    /** A static member that comes back disturbs nobody; a second one with its name is refused. */
    private String statics() throws Exception {
        try (GroupScene scene = new GroupScene(cluster, "group-consumer-static", CONSUMER)) {
            for (String name : List.of("a", "b")) {
                scene.join(name, Map.of("group.instance.id", name));
            }
            Map<String, Set<Integer>> shares = round(scene, "CONSUMER");
            scene.member("b").drainRevoked();
            scene.leave("a");
            scene.join("a", Map.of("group.instance.id", "a"));
            Expect.equal(shares, round(scene, "CONSUMER"), "shares after a came back");
            GroupMember second = scene.join("second", Map.of("group.instance.id", "b"));
            Expect.eventually("the second b is refused", () -> second.failure() != null);
            Expect.equal("UnreleasedInstanceIdException", second.failure().getClass().getSimpleName(), "the second b's error");
            scene.leave("second");
            round(scene, "CONSUMER");
            Expect.equal(List.of(), scene.member("b").drainRevoked(), "given up by b");
        }
        return "3 rounds: two, one restart, one refused";
    }

    /** A classic group becomes a consumer group with its first such member, and a classic one again after its last. */
    private String migration() throws Exception {
        try (GroupScene scene = new GroupScene(cluster, "group-migration", Map.of())) {
            scene.join("a", CLASSIC);
            round(scene, "CLASSIC");
            scene.join("b", CONSUMER);
            round(scene, "CONSUMER");
            scene.join("c", CLASSIC);
            round(scene, "CONSUMER");
            scene.leave("b");
            round(scene, "CLASSIC");
        }
        return "4 rounds: classic, mixed, one more classic, classic again";
    }

    private Map<String, Set<Integer>> round(GroupScene scene, String type) throws Exception {
        Map<String, Set<Integer>> shares = scene.settle();
        scene.expectRound(shares);
        // While its coordinator moves a group is not listed.
        Expect.equal(type, Expect.awaited("the group is listed", () -> Client.listedType(cluster.admin, scene.group),
                found -> found != null), "type of the group");
        return shares;
    }

    private List<String> filled(String what) throws Exception {
        String topic = cluster.topic(what, 1);
        RoundTrip.check(cluster, topic, Map.of(), Samples.records(topic, 1, 20, what.hashCode()));
        return cluster.readLines(topic);
    }
}
