import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import javax.security.sasl.Sasl;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java side of the suite `kerberos`: `rules TABLE`, `produce PROPERTIES` or `raw PORT OPENING…`. */
public class Kerberos {
    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "rules" -> rules(Files.readAllLines(Path.of(args[1])));
            case "produce" -> produce(Path.of(args[1]));
            default -> {
                for (String opening : List.of(args).subList(2, args.length)) {
                    raw(Integer.parseInt(args[1]), opening.equals("v0"), true);
                    raw(Integer.parseInt(args[1]), opening.equals("v0"), false);
                }
            }
        }
    }

    /** Prints the table with Kafka's results. It has a column for each principal and a row for each list of rules. */
    static void rules(List<String> table) {
        List<String> header = List.of(table.get(0).split("\t"));
        System.out.println(table.get(0));
        for (String row : table.subList(1, table.size())) {
            String rules = row.split("\t")[0];
            try {
                var namer = KerberosShortNamer.fromUnparsedRules("A.COM", List.of(rules.split("\\s*,\\s*")));
                System.out.println(rules + "\t" + String.join("\t", header.stream().skip(1).map(it -> name(namer, it)).toList()));
            } catch (IllegalArgumentException invalid) {
                System.out.println(rules + "\tinvalid");
            }
        }
    }

    static String name(KerberosShortNamer namer, String principal) {
        try {
            return namer.shortName(KerberosName.parse(principal));
        } catch (IOException | RuntimeException refused) {
            return "-";
        }
    }

    /** Produces until the connection has re-authenticated twice. */
    static void produce(Path file) throws Exception {
        var properties = new Properties();
        properties.load(Files.newBufferedReader(file));
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            do {
                producer.send(new ProducerRecord<>("orders", "java")).get();
                Thread.sleep(200);
            } while (producer.metrics().values().stream().noneMatch(
                it -> it.metricName().name().equals("successful-reauthentication-total") && (double) it.metricValue() >= 2));
        }
    }

    /** Logs in with tokens that have no request header, using the default ticket cache, and then sends a Metadata request. */
    static void raw(int port, boolean hasHandshake, boolean isMutual) throws Exception {
        System.setProperty("javax.security.auth.useSubjectCredsOnly", "false");
        var options = Map.of(Sasl.SERVER_AUTH, String.valueOf(isMutual));
        var sasl = Sasl.createSaslClient(new String[] {"GSSAPI"}, null, "kafka", "localhost", options, null);
        try (var socket = new Socket("127.0.0.1", port)) {
            if (hasHandshake) {
                send(socket, header(17, 8).putShort((short) 6).put("GSSAPI".getBytes()).array());
                receive(socket);
            }
            send(socket, sasl.evaluateChallenge(new byte[0]));
            while (!sasl.isComplete()) {
                send(socket, sasl.evaluateChallenge(receive(socket)));
            }
            send(socket, header(3, 4).array());
            System.out.println("response " + ByteBuffer.wrap(receive(socket)).getInt());
        }
    }

    /** A request of version 0, whose correlation id is its API key. */
    static ByteBuffer header(int api, int bodyBytes) {
        return ByteBuffer.allocate(10 + bodyBytes).putShort((short) api).putShort((short) 0).putInt(api).putShort((short) 0);
    }

    static void send(Socket socket, byte[] frame) throws IOException {
        byte[] bytes = frame == null ? new byte[0] : frame;
        socket.getOutputStream().write(ByteBuffer.allocate(4 + bytes.length).putInt(bytes.length).put(bytes).array());
    }

    static byte[] receive(Socket socket) throws IOException {
        var input = new DataInputStream(socket.getInputStream());
        return input.readNBytes(input.readInt());
    }
}
