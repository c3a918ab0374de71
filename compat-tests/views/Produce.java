import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces records with the default settings, except for the codec: Produce BOOTSTRAP TOPIC.
 * Each input line is a codec, a key and a value, separated by tabs. An empty value is a tombstone.
 */
public final class Produce {
    public static void main(String[] args) throws Exception {
        Map<String, List<String[]>> byCodec = new BufferedReader(new InputStreamReader(System.in)).lines()
                .map(line -> line.split("\t", -1)).collect(Collectors.groupingBy(fields -> fields[0]));
        for (String codec : byCodec.keySet()) {
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "compression.type", codec);
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                List<Future<?>> results = new ArrayList<>();
                for (String[] fields : byCodec.get(codec)) {
                    results.add(producer.send(new ProducerRecord<>(args[1], fields[1], fields[2].isEmpty() ? null : fields[2])));
                }
                for (Future<?> result : results) {
                    result.get();
                }
            }
        }
    }
}
