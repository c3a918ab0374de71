import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** {@code Start KIND IMAGE} starts a container, prints its bootstrap address and waits. */
@SuppressWarnings("deprecation")
public class Start {
    public static void main(String[] args) throws InterruptedException {
        var apache = DockerImageName.parse(args[1]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = DockerImageName.parse(args[1]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (args[0]) {
            case "apache" -> run(new KafkaContainer(apache), KafkaContainer::getBootstrapServers);
            case "customized" -> run(new KafkaContainer(apache)
                .withListener("kafka:19092")
                .withEnv("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT")
                .withEnv("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN")
                .withEnv("KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG",
                    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ana=\"pw\";"),
                KafkaContainer::getBootstrapServers);
            case "confluent" -> run(new ConfluentKafkaContainer(confluent), ConfluentKafkaContainer::getBootstrapServers);
            case "deprecated", "deprecated-kraft" -> {
                var kafka = new org.testcontainers.containers.KafkaContainer(confluent);
                run(args[0].endsWith("kraft") ? kafka.withKraft() : kafka, it -> it.getBootstrapServers());
            }
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    static <T extends GenericContainer<T>> void run(T kafka, Function<T, String> bootstrap) throws InterruptedException {
        kafka.start();
        System.out.println("bootstrap " + bootstrap.apply(kafka));
        Thread.currentThread().join();
    }
}
