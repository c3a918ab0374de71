package weir.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/**
 * Spark streams what is committed into files, exactly once, and goes on from its checkpoint in a second query. Its Kafka sink has no
 * transactions; it writes the files back to a topic.
 */
public final class SparkJob {
    private SparkJob() {}

    public static void main(String[] args) throws Exception {
        Engine.main(args, "spark.exactly_once", SparkJob::run);
    }

    private static String run(Cluster cluster) throws Exception {
        String from = cluster.topic("spark-from", Engine.PARTITIONS);
        String to = cluster.topic("spark-to", Engine.PARTITIONS);
        Path folder = Files.createTempDirectory(Path.of(System.getenv("WEIR_COMPAT_DIRECTORY")), "spark-");
        String files = folder.resolve("files").toString();
        SparkSession spark = SparkSession.builder().master("local[2]").config("spark.ui.enabled", false)
                .config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1")
                .config("spark.sql.warehouse.dir", folder.resolve("warehouse").toString()).getOrCreate();
        List<String> expected = new ArrayList<>();
        for (String prefix : List.of("first", "second")) {
            expected.addAll(Engine.fill(cluster, from, prefix));
            spark.readStream().format("kafka").option("kafka.bootstrap.servers", cluster.bootstrap).option("subscribe", from)
                    .option("startingOffsets", "earliest").option("kafka.isolation.level", "read_committed")
                    .option("maxOffsetsPerTrigger", 250).load().selectExpr("CAST(value AS STRING)")
                    .writeStream().format("text").option("checkpointLocation", folder.resolve("checkpoint").toString())
                    .trigger(Trigger.AvailableNow()).start(files).awaitTermination();
        }
        spark.read().text(files).write().format("kafka").option("kafka.bootstrap.servers", cluster.bootstrap)
                .option("topic", to).save();
        spark.stop();
        return Expect.sameLines(expected, Engine.values(cluster, to, "read_committed"));
    }
}
