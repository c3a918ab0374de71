package weir.compat;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes rows into a table with a producer as it is. Each line that is read is a key, a tab and a value, empty to delete the row. It is
 * printed once it is answered, with another tab and partition:offset or the error.
 */
final class RowWriter {
    private RowWriter() {}

    static void run(String bootstrap, String topic) throws IOException {
        Map<String, Object> configs = Map.of("bootstrap.servers", bootstrap);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (KafkaProducer<String, String> producer =
                new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String row = line;
                int tab = row.indexOf('\t');
                String value = row.substring(tab + 1);
                producer.send(new ProducerRecord<>(topic, row.substring(0, tab), value.isEmpty() ? null : value),
                        (place, problem) -> System.out.println(row + "\t"
                                + (problem == null ? place.partition() + ":" + place.offset() : problem)));
            }
        }
    }
}
