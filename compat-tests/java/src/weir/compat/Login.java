package weir.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A way into the secured broker, as a client's settings. */
record Login(Map<String, Object> settings) {
    /** Of every key store, as in harness/keys.py. */
    static final String STORE_PASSWORD = "store-secret";

    private static final int RECORDS = 20;
    private static final String SECURITY = "org.apache.kafka.common.security.";

    /** Over TLS with a password or a token; without a mechanism the secret is a key store, less ".p12". */
    static Login of(String address, String authority, String mechanism, String user, String secret) {
        Login tls = new Login(Map.of("bootstrap.servers", address, "ssl.truststore.type", "PEM", "ssl.truststore.location", authority));
        Login sasl = tls.with("security.protocol", "SASL_SSL", "sasl.mechanism", mechanism);
        String password = " required username=\"" + user + "\" password=\"" + secret + "\";";
        return switch (mechanism) {
            case "" -> tls.with("security.protocol", "SSL", "ssl.keystore.type", "PKCS12", "ssl.keystore.location", secret + ".p12",
                    "ssl.keystore.password", STORE_PASSWORD);
            case "PLAIN" -> sasl.with("sasl.jaas.config", SECURITY + "plain.PlainLoginModule" + password);
            case "OAUTHBEARER" -> sasl.with("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule" + password,
                    "sasl.login.callback.handler.class", GivenToken.class.getName());
            default -> sasl.with("sasl.jaas.config", SECURITY + "scram.ScramLoginModule" + password);
        };
    }

    /** The same with more settings: name, value, name, value. */
    Login with(String... more) {
        Map<String, Object> all = new HashMap<>(settings);
        for (int i = 0; i < more.length; i += 2) {
            all.put(more[i], more[i + 1]);
        }
        return new Login(all);
    }

    KafkaProducer<String, String> producer() {
        Login patient = with("max.block.ms", Long.toString(Expect.PATIENCE.toMillis()));
        return new KafkaProducer<>(patient.settings, new StringSerializer(), new StringSerializer());
    }

    /** A member of a new group, whose name begins like the topic's, that reads it from its beginning. */
    KafkaConsumer<String, String> consumer(String topic) {
        Login member = with("group.id", topic + "-" + UUID.randomUUID(), "auto.offset.reset", "earliest", "fetch.max.wait.ms", "100");
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(member.settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Connects, and asks about a topic. */
    Object look(String topic) {
        try (KafkaProducer<String, String> producer = with("enable.idempotence", "false").producer()) {
            return producer.partitionsFor(topic);
        }
    }

    /** Writes records, and reads them in a group. */
    String roundTrip(String topic) throws Exception {
        String mark = UUID.randomUUID().toString();
        List<String> values = IntStream.range(0, RECORDS).mapToObj(number -> mark + " " + number).toList();
        try (KafkaProducer<String, String> producer = producer()) {
            for (Future<?> answer : values.stream().map(value -> producer.send(new ProducerRecord<>(topic, value))).toList()) {
                answer.get();
            }
        }
        return read(topic, mark, values);
    }

    /** Of the values that begin with the mark, a group finds these. */
    String read(String topic, String mark, List<String> values) throws Exception {
        List<String> found = new ArrayList<>();
        try (KafkaConsumer<String, String> consumer = consumer(topic)) {
            Expect.eventually("all records are read", () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> found.add(record.value()));
                found.removeIf(value -> !value.startsWith(mark));
                return found.size() >= values.size();
            });
            consumer.commitSync();
        }
        return Expect.sameLines(values, found);
    }
}
