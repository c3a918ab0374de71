package weir.compat;

import java.io.PrintStream;
import java.io.Writer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.X509Certificate;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.SslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;

/** What an operator does with Kafka's tools over SASL_SSL, and what clients see of it. Names are those of harness/secured.py. */
final class OperatorChecks {
    private static final String USER = "app";
    private static final String OPERATOR = "other";
    private static final String PASSWORD = "app-secret";
    private static final String TOPIC = "clients-records";
    private static final String SCRAM = "SCRAM-SHA-256";

    private final Map<String, String> listeners;
    private final Path keys;
    private final Login operator;

    private OperatorChecks(String listeners, Path keys) {
        this.listeners = Arrays.stream(listeners.split(",")).map(each -> each.split("="))
                .collect(Collectors.toMap(each -> each[0], each -> each[1]));
        this.keys = keys;
        operator = login("SASL_SSL", "PLAIN", OPERATOR, PASSWORD);
    }

    /** The listeners are NAME=ADDRESS, with commas between them. */
    static void run(String listeners, Path keys, List<String> filters) throws Exception {
        PrintStream out = System.out;
        ToolRun.install();
        OperatorChecks own = new OperatorChecks(listeners, keys);
        Checks checks = new Checks(out);
        checks.add("operator.reauthentication", own::reauthentication);
        checks.add("operator.users_and_acls", own::usersAndAcls);
        checks.add("operator.delegation_token", own::delegationToken);
        checks.add("operator.throttling", own::throttling);
        checks.add("operator.key_store", own::keyStore);
        checks.add("operator.unknown_certificate", own::unknownCertificate);
        checks.run(Main.THREADS, filters);
    }

    /** A producer outlasts its session twice. */
    private String reauthentication() throws Exception {
        String mark = UUID.randomUUID().toString();
        List<String> values = new ArrayList<>();
        Login brief = login("BRIEF", SCRAM, USER, PASSWORD);
        try (KafkaProducer<String, String> producer = brief.producer()) {
            Expect.eventually("it has logged in again, twice", () -> {
                values.add(mark + " " + values.size());
                producer.send(new ProducerRecord<>(TOPIC, values.get(values.size() - 1))).get();
                return metric(producer.metrics(), "successful-reauthentication-total") >= 2;
            });
            Expect.equal(0.0, metric(producer.metrics(), "failed-reauthentication-total"), "logins that failed");
        }
        return brief.read(TOPIC, mark, values);
    }

    /** A user comes, gets the rights of a producer and a consumer, loses them, and goes. */
    private String usersAndAcls() throws Exception {
        String name = "clients-" + UUID.randomUUID();
        Login user = login("SASL_SSL", "SCRAM-SHA-512", name, "first");
        tool(operator, Tool.TOPICS, "Created", "--create", "--topic", name);
        configs("Completed", "--alter", "--user", name, "--add-config", "SCRAM-SHA-512=[iterations=8192,password=first]");
        awaitOutcome(TopicAuthorizationException.class, () -> user.look(name));
        configs("SCRAM-SHA-512=iterations=8192", "--describe", "--user", name);
        String principal = "User:" + name;
        tool(operator, Tool.ACLS, "Adding ACLs", "--add", "--allow-principal", principal, "--consumer", "--group", name, "--producer",
                "--topic", name, "--resource-pattern-type", "prefixed");
        awaitOutcome(null, () -> user.look(name));
        awaitOutcome(null, () -> user.roundTrip(name));
        String listed = tool(operator, Tool.ACLS, "Current ACLs", "--list", "--principal", principal);
        Expect.equal(List.of("CREATE", "DESCRIBE", "READ", "READ", "WRITE"),
                Pattern.compile("operation=(\\w+)").matcher(listed).results().map(found -> found.group(1)).sorted().toList(), listed);
        tool(operator, Tool.ACLS, "", "--remove", "--force", "--topic", name, "--resource-pattern-type", "prefixed");
        awaitOutcome(TopicAuthorizationException.class, () -> user.look(name));
        configs("Completed", "--alter", "--user", name, "--delete-config", "SCRAM-SHA-512");
        return awaitOutcome(SaslAuthenticationException.class, () -> user.look(name));
    }

    /** A token does for its owner until it is ended. */
    private String delegationToken() throws Exception {
        Login owner = login("SASL_SSL", SCRAM, USER, PASSWORD);
        String made = tool(owner, Tool.DELEGATION_TOKENS, "Created delegation token", "--create", "--max-life-time-period", "-1",
                "--renewer-principal", "User:" + OPERATOR);
        Matcher row = Pattern.compile("(?m)^(\\S+) +(\\S+) +User:" + USER + " ").matcher(made);
        Expect.that(row.find(), "no token in " + made);
        Login bearer = login("SASL_SSL", SCRAM, row.group(1), row.group(2) + "\" tokenauth=\"true");
        awaitOutcome(null, () -> bearer.look(TOPIC));
        bearer.roundTrip(TOPIC);
        Expect.error(TopicAuthorizationException.class, () -> bearer.look(TOPIC + "-of-others"));
        tool(owner, Tool.DELEGATION_TOKENS, row.group(1), "--describe", "--owner-principal", "User:" + USER);
        tool(operator, Tool.DELEGATION_TOKENS, "Completed renew", "--renew", "--renew-time-period", "-1", "--hmac", row.group(2));
        tool(owner, Tool.DELEGATION_TOKENS, "Completed expire", "--expire", "--expiry-time-period", "-1", "--hmac", row.group(2));
        return awaitOutcome(SaslAuthenticationException.class, () -> bearer.look(TOPIC));
    }

    /** A producer and a consumer that are over their quotas are told to wait, and lose nothing. */
    private String throttling() throws Exception {
        String client = "clients-" + UUID.randomUUID();
        Login slow = login("SASL_SSL", "PLAIN", USER, PASSWORD).with("client.id", client);
        configs("Completed", "--alter", "--user", USER, "--client", client, "--add-config", "producer_byte_rate=1000,consumer_byte_rate=1000");
        Expect.eventually("the quotas are described",
                () -> configs("", "--describe", "--user", USER, "--client", client).contains("consumer_byte_rate=1000"));
        List<String> values = new ArrayList<>();
        double waited;
        try (KafkaProducer<String, String> producer = slow.producer()) {
            waited = Expect.awaited("the producer is throttled", () -> {
                values.add(client + " " + values.size() + "x".repeat(1000));
                producer.send(new ProducerRecord<>(TOPIC, values.get(values.size() - 1))).get();
                return metric(producer.metrics(), "produce-throttle-time-max");
            }, millis -> millis > 0);
        }
        try (KafkaConsumer<String, String> consumer = slow.consumer(TOPIC)) {
            Expect.eventually("the consumer is throttled", () -> {
                consumer.poll(Duration.ofMillis(50));
                return metric(consumer.metrics(), "fetch-throttle-time-max") > 0;
            });
            configs("Completed", "--alter", "--user", USER, "--client", client, "--delete-config", "producer_byte_rate,consumer_byte_rate");
            // Its fetches are still held back.
            consumer.close(CloseOptions.timeout(Duration.ZERO));
        }
        return slow.read(TOPIC, client, values) + "; the producer was to wait " + waited + " ms";
    }

    /** New connections get the certificate of another key store, and one that is open goes on. */
    private String keyStore() throws Exception {
        String setting = "listener.name.changing.ssl.keystore.location";
        Login certified = login("CHANGING", "", USER, keys.resolve("app").toString());
        try (KafkaProducer<String, String> producer = certified.with("enable.idempotence", "false", "retries", "0").producer()) {
            producer.send(new ProducerRecord<>(TOPIC, "before")).get();
            Expect.equal(1, serialNumber(), "the certificate at first");
            ToolRun.Result refused = call(operator, Tool.CONFIGS, "--alter", "--broker", "1", "--add-config", setting + "=" + keys.resolve("ca.crt"));
            Expect.that(refused.code() != 0, "what is no key store is taken: " + refused.all());
            configs("Completed", "--alter", "--broker", "1", "--add-config", setting + "=" + keys.resolve("second.p12"));
            Expect.eventually("the second certificate is shown", () -> serialNumber() == 2);
            producer.send(new ProducerRecord<>(TOPIC, "after")).get();
            Expect.equal(0.0, metric(producer.metrics(), "record-error-total"), "records that failed");
        }
        String detail = certified.roundTrip(TOPIC);
        configs("Completed", "--alter", "--broker", "1", "--delete-config", setting);
        Expect.eventually("the first certificate is back", () -> serialNumber() == 1);
        return detail;
    }

    private String unknownCertificate() {
        Login stranger = login("SSL", "", USER, keys.resolve("stranger").toString());
        return Expect.error(SslAuthenticationException.class, () -> stranger.look(TOPIC)).getCause().toString();
    }

    private Login login(String listener, String mechanism, String user, String secret) {
        return Login.of(listeners.get(listener), keys.resolve("ca.crt").toString(), mechanism, user, secret);
    }

    private String configs(String says, String... arguments) throws Exception {
        return tool(operator, Tool.CONFIGS, says, arguments);
    }

    /** What a tool prints that ends well and says this. */
    private static String tool(Login login, Tool tool, String says, String... arguments) throws Exception {
        ToolRun.Result result = call(login, tool, arguments);
        Expect.that(result.code() == 0 && result.output().contains(says), tool.script() + " " + String.join(" ", arguments) + ": " + result);
        return result.output();
    }

    private static ToolRun.Result call(Login login, Tool tool, String... arguments) throws Exception {
        Path file = Files.createTempFile("weir-", ".properties");
        try {
            Properties properties = new Properties();
            properties.putAll(login.settings());
            try (Writer writer = Files.newBufferedWriter(file)) {
                properties.store(writer, null);
            }
            List<String> all = new ArrayList<>(List.of(arguments));
            all.addAll(List.of("--command-config", file.toString()));
            String address = properties.getProperty("bootstrap.servers");
            return ToolRun.call(output -> true, tool.main, "", tool.arguments(address, all.toArray(String[]::new)));
        } finally {
            Files.delete(file);
        }
    }

    /** Tries until the action fails in this way, or with null until it succeeds: a broker acts on a change a little after its answer. */
    private static String awaitOutcome(Class<? extends KafkaException> wanted, Callable<?> action) throws Exception {
        Exception last = Expect.awaited("the outcome " + wanted, () -> {
            try {
                action.call();
                return null;
            } catch (KafkaException | ExecutionException problem) {
                return problem;
            }
        }, problem -> wanted == null ? problem == null : wanted.isInstance(problem));
        return String.valueOf(last);
    }

    private static double metric(Map<MetricName, ? extends Metric> metrics, String name) {
        return metrics.entrySet().stream().filter(each -> each.getKey().name().equals(name))
                .mapToDouble(each -> (Double) each.getValue().metricValue()).max().orElseThrow();
    }

    /** Of the certificate that a new connection to the listener CHANGING is shown. */
    private int serialNumber() throws Exception {
        char[] password = Login.STORE_PASSWORD.toCharArray();
        KeyManagerFactory own = KeyManagerFactory.getInstance("PKIX");
        own.init(KeyStore.getInstance(keys.resolve("app.p12").toFile(), password), password);
        TrustManagerFactory trusted = TrustManagerFactory.getInstance("PKIX");
        trusted.init(KeyStore.getInstance(keys.resolve("trust.jks").toFile(), password));
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(own.getKeyManagers(), trusted.getTrustManagers(), null);
        String[] address = listeners.get("CHANGING").split(":");
        try (SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(address[0], Integer.parseInt(address[1]))) {
            socket.startHandshake();
            return ((X509Certificate) socket.getSession().getPeerCertificates()[0]).getSerialNumber().intValue();
        }
    }
}
