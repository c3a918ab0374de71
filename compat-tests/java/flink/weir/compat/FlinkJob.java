package weir.compat;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Flink copies what is committed to an exactly-once sink. The job fails with a transaction open, and goes on from its checkpoint. */
public final class FlinkJob {
    /** The job runs in this process. It fails at this record of the second filling, once. */
    private static final int FAILS_AT = 150;
    private static final AtomicInteger SEEN = new AtomicInteger();
    private static final AtomicBoolean HAS_FAILED = new AtomicBoolean();

    private FlinkJob() {}

    public static void main(String[] args) throws Exception {
        Engine.main(args, "flink.exactly_once", FlinkJob::run);
    }

    private static String run(Cluster cluster) throws Exception {
        String from = cluster.topic("flink-from", Engine.PARTITIONS);
        String to = cluster.topic("flink-to", Engine.PARTITIONS);
        List<String> expected = Engine.fill(cluster, from, "first");
        JobClient job = start(cluster, from, to);
        awaitCopy(cluster, job, to, expected);
        expected.addAll(Engine.fill(cluster, from, "second"));
        String detail = awaitCopy(cluster, job, to, expected);
        job.cancel().get();
        Expect.that(HAS_FAILED.get(), "the job has not failed");
        return detail + "; " + (Engine.values(cluster, to, "read_uncommitted").size() - expected.size()) + " more were aborted";
    }

    private static JobClient start(Cluster cluster, String from, String to) throws Exception {
        Configuration settings = new Configuration();
        for (String name : List.of("rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host")) {
            settings.setString(name, "127.0.0.1");
        }
        settings.setString("restart-strategy.type", "fixed-delay");
        settings.setString("restart-strategy.fixed-delay.attempts", "1");
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(1, settings);
        flink.enableCheckpointing(Duration.ofSeconds(1).toMillis());
        KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(cluster.bootstrap).setTopics(from)
                .setGroupId(to).setStartingOffsets(OffsetsInitializer.earliest()).setProperty("isolation.level", "read_committed")
                .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        // Flink's own time-out of an hour is more than brokers allow by default.
        KafkaSink<String> sink = KafkaSink.<String>builder().setBootstrapServers(cluster.bootstrap)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(to)
                .setProperty("transaction.timeout.ms", Integer.toString(Transactor.LONG_TIMEOUT_MS))
                .setRecordSerializer(KafkaRecordSerializationSchema.builder().setTopic(to)
                        .setValueSerializationSchema(new SimpleStringSchema()).build()).build();
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "source").map(FlinkJob::failOnce).sinkTo(sink);
        return flink.executeAsync();
    }

    private static String failOnce(String value) throws InterruptedException {
        if (value.startsWith("second") && SEEN.incrementAndGet() == FAILS_AT) {
            // Meanwhile the sink sends what it has.
            Thread.sleep(500);
            HAS_FAILED.set(true);
            throw new IllegalStateException("the job fails on purpose");
        }
        return value;
    }

    private static String awaitCopy(Cluster cluster, JobClient job, String to, List<String> expected) throws Exception {
        return Expect.sameLines(expected, Expect.awaited("all is copied", () -> {
            Expect.that(!job.getJobExecutionResult().isDone(), "the job has ended");
            Thread.sleep(500);
            return Engine.values(cluster, to, "read_committed");
        }, found -> found.containsAll(expected)));
    }
}
