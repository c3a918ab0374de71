package weir.compat;

import static weir.compat.Tool.CONFIGS;
import static weir.compat.Tool.CONSOLE_CONSUMER;
import static weir.compat.Tool.FEATURES;
import static weir.compat.Tool.PRODUCER_PERF_TEST;
import static weir.compat.Tool.TRANSACTIONS;

import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ProduceRequestData;
import org.apache.kafka.common.message.ProduceRequestData.PartitionProduceData;
import org.apache.kafka.common.message.ProduceRequestData.TopicProduceData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.requests.ProduceRequest;
import org.apache.kafka.common.requests.ProduceResponse;

/** kafka-transactions, and the other tools where they meet transactions. Epochs depend on the broker's transaction.version. */
final class ToolTransactionScenes {
    private static final String VERIFICATION = "transaction.partition.verification.enable";
    /** An id that no producer was given. */
    private static final long STRANGER = 987_654_321;
    /** The last version of Produce that adds no partition to a transaction. */
    private static final short PRODUCE_VERSION = 11;

    private final ToolSuite suite;
    private final Cluster cluster;

    ToolTransactionScenes(ToolSuite suite) {
        this.suite = suite;
        cluster = suite.cluster;
    }

    void register() {
        suite.scene("transactions_producers", this::producers);
        suite.brokerScene("transactions_list", this::list);
        suite.brokerScene("transactions_terminate", this::terminate);
        suite.brokerScene("transactions_hanging", this::hanging);
        suite.brokerScene("transactions_perf_test", this::perfTest);
        suite.brokerScene("transactions_version", this::version);
    }

    private void producers(ToolScene scene) throws Exception {
        String topic = cluster.topic("x-producers", 1);
        scene.run(TRANSACTIONS, "describe-producers", "--topic", topic, "--partition", "0").says("ProducerId");
        RoundTrip.check(cluster, topic, Map.of("enable.idempotence", true), Samples.records(topic, 1, 1, 1));
        scene.run(TRANSACTIONS, "describe-producers", "--topic", topic, "--partition", "0").mask("^\\d+ ", "<id> ")
                .says("<id> 0");
        scene.run(TRANSACTIONS, "describe-producers", "--topic", topic, "--partition", "0", "--broker-id", "1")
                .mask("^\\d+ ", "<id> ").says("<id> 0");
        scene.run(TRANSACTIONS, "--command-config", scene.impatient(), "describe-producers", "--topic", topic,
                "--partition", "7").says("Failed to describe producers");
        scene.run(TRANSACTIONS, "--command-config", scene.impatient(), "describe-producers", "--topic", "no-such-topic",
                "--partition", "0").says("Failed to describe producers");
        scene.run(TRANSACTIONS, "find-hanging", "--topic", topic, "--partition", "0").says("Topic Partition|^$");
        scene.run(TRANSACTIONS, "find-hanging", "--broker-id", "1", "--topic", topic).says("Topic Partition|^$");
    }

    /** An id before its first transaction, in one, after a commit and after an abort. */
    private void list(ToolScene scene) throws Exception {
        String topic = cluster.topic("x-list", 1);
        scene.run(TRANSACTIONS, "describe", "--transactional-id", "none").says("ID could not be found");
        try (Transactor transactor = new Transactor(cluster, topic)) {
            show(scene, topic, "Empty");
            transactor.send(Samples.records(topic, 1, 5, 1));
            show(scene, topic, "Ongoing").says(topic.replace(cluster.suffix(), "-<run>-0"));
            listed(scene, topic, "--duration-filter", "0").says("Ongoing");
            listed(scene, topic, "--duration-filter", "3600000").says("TransactionalId");
            listed(scene, topic, "--transactional-id-pattern", ".*x-list.*").says("Ongoing");
            listed(scene, topic, "--transactional-id-pattern", "other.*").says("TransactionalId");
            producersOf(scene, topic).says("<id> 0 -1 4 <time> 0");
            // It is old enough, and does not hang: its coordinator knows it.
            scene.run(TRANSACTIONS, "find-hanging", "--topic", topic, "--max-transaction-timeout", "0").says("Topic Partition");
            transactor.commit();
            show(scene, topic, "CompleteCommit");
            transactor.send(Samples.records(topic, 1, 5, 2));
            transactor.abort();
            show(scene, topic, "CompleteAbort");
            producersOf(scene, topic).says("None$");
        }
        consume(scene, topic, "read_committed", 5);
        consume(scene, topic, "read_uncommitted", 10);
    }

    private void terminate(ToolScene scene) throws Exception {
        String topic = cluster.topic("x-terminate", 1);
        try (Transactor transactor = new Transactor(cluster, topic)) {
            transactor.send(Samples.records(topic, 1, 5, 1));
            scene.run(TRANSACTIONS, "forceTerminateTransaction", "--transactionalId", topic).saysNothing();
            show(scene, topic, "Empty");
            producersOf(scene, topic).says("None$");
        }
        RoundTrip.awaitEnd(cluster, topic, 6);
    }

    /** A batch that no coordinator knows of is refused; without verification it hangs, is found, and aborted. */
    private void hanging(ToolScene scene) throws Exception {
        String topic = cluster.topic("x-hanging", 1);
        // It has the coordinators' topic made.
        new Transactor(cluster, topic).close();
        Expect.equal(Errors.INVALID_PRODUCER_ID_MAPPING, Expect.awaited("a coordinator answers", () -> produceAsStranger(topic),
                error -> error != Errors.NOT_ENOUGH_REPLICAS), "a batch of no transaction");
        String[] broker = {"--entity-type", "brokers", "--entity-name", "1", "--alter"};
        scene.run(CONFIGS, with(broker, "--add-config", VERIFICATION + "=false")).says("Completed");
        try {
            Expect.eventually("the batch is taken", () -> produceAsStranger(topic) == Errors.NONE);
        } finally {
            scene.run(CONFIGS, with(broker, "--delete-config", VERIFICATION)).says("Completed");
        }
        scene.run(TRANSACTIONS, "find-hanging", "--topic", topic, "--max-transaction-timeout", "0")
                .mask("<time> \\d+$", "<time> <minutes>").says(" 0 " + STRANGER + " 0 -1 0 ");
        scene.run(TRANSACTIONS, "abort", "--topic", topic, "--partition", "0", "--start-offset", "1").says("Could not find");
        scene.run(TRANSACTIONS, "abort", "--topic", topic, "--partition", "0", "--start-offset", "0").saysNothing();
        scene.run(TRANSACTIONS, "find-hanging", "--topic", topic, "--max-transaction-timeout", "0").says("Topic Partition");
        producersOf(scene, topic).says("None$");
        try (Transactor transactor = new Transactor(cluster, topic)) {
            transactor.send(Samples.records(topic, 1, 2, 1));
            transactor.commit();
        }
        consume(scene, topic, "read_committed", 2);
    }

    private void perfTest(ToolScene scene) throws Exception {
        String topic = cluster.topic("x-perf", 2);
        scene.run(PRODUCER_PERF_TEST, "--topic", topic, "--num-records", "500", "--throughput", "1000", "--record-size", "100",
                "--transactional-id", topic, "--transaction-duration-ms", "100").only("99th").figures().says("records sent");
        Expect.eventually("all records are committed",
                () -> cluster.readAll(topic, Map.of("isolation.level", "read_committed")).size() == 500);
        awaitState(topic, "CompleteCommit");
        listed(scene, topic).says("CompleteCommit");
    }

    /** With version 1 the end of a transaction leaves the producer's epoch as it is; with 2 it raises it. */
    private void version(ToolScene scene) throws Exception {
        for (int level = 1; level <= 2; level++) {
            scene.run(FEATURES, level == 1 ? "downgrade" : "upgrade", "--feature", "transaction.version=" + level)
                    .says("transaction.version was");
            scene.run(FEATURES, "describe").only("transaction.version").mask("Epoch: \\d+", "Epoch: <n>")
                    .says("FinalizedVersionLevel: " + level);
            String topic = cluster.topic("x-version-" + level, 1);
            try (Transactor transactor = new Transactor(cluster, topic)) {
                transactor.send(Samples.records(topic, 1, 5, 1));
                transactor.commit();
            }
            show(scene, topic, "CompleteCommit").says("<id> " + (level - 1) + " CompleteCommit");
        }
    }

    /** Lists and describes an id once it is in this state. */
    private ToolStep show(ToolScene scene, String id, String state) throws Exception {
        awaitState(id, state);
        listed(scene, id).says(" 1 <id> " + state);
        return scene.run(TRANSACTIONS, "describe", "--transactional-id", id).mask("(?<=-<run> )\\d+", "<id>")
                .mask("<time> \\d+", "<time> <ms>").says(state);
    }

    private ToolStep listed(ToolScene scene, String id, String... filters) throws Exception {
        return scene.run(TRANSACTIONS, with(new String[] {"list"}, filters))
                .only("^TransactionalId|" + id.replace(cluster.suffix(), "-<run>")).mask("(?<=-<run> 1 )\\d+", "<id>");
    }

    /** Kafka counts a coordinator's epochs from 0, Weir from 1. */
    private ToolStep producersOf(ToolScene scene, String topic) throws Exception {
        return scene.run(TRANSACTIONS, "describe-producers", "--topic", topic, "--partition", "0")
                .mask("^\\d+ ", "<id> ").mask("(?<=^<id> \\d )\\d+", "<epoch>");
    }

    private void consume(ToolScene scene, String topic, String isolation, int count) throws Exception {
        scene.run(CONSOLE_CONSUMER, "--topic", topic, "--partition", "0", "--offset", "earliest", "--isolation-level", isolation,
                "--max-messages", Integer.toString(count), "--formatter-property", "print.offset=true")
                .only("^Offset:").says("Offset:");
    }

    private void awaitState(String id, String state) throws Exception {
        Expect.eventually(id + " is " + state, () -> cluster.admin.describeTransactions(List.of(id)).description(id).get()
                .state().toString().equals(state));
    }

    private Errors produceAsStranger(String topic) throws Exception {
        MemoryRecords records = MemoryRecords.withTransactionalRecords(Compression.NONE, STRANGER, (short) 0, 0,
                new SimpleRecord(System.currentTimeMillis(), Samples.utf8("hangs")));
        ProduceRequestData data = new ProduceRequestData().setTransactionalId(topic + "-stranger").setAcks((short) -1)
                .setTimeoutMs(30_000);
        data.topicData().add(new TopicProduceData().setName(topic)
                .setPartitionData(List.of(new PartitionProduceData().setIndex(0).setRecords(records))));
        try (RawClient client = new RawClient(cluster.bootstrap)) {
            ProduceResponse answer = (ProduceResponse) client.ask(
                    new ProduceRequest.Builder(PRODUCE_VERSION, PRODUCE_VERSION, data).build(PRODUCE_VERSION));
            return Errors.forCode(answer.data().responses().iterator().next().partitionResponses().get(0).errorCode());
        }
    }

    private static String[] with(String[] first, String... more) {
        return Stream.concat(Stream.of(first), Stream.of(more)).toArray(String[]::new);
    }
}
