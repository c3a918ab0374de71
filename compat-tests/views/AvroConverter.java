package weir.compat;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/** Writes structs with Apicurio's Avro mapping, in Confluent's wire format. Confluent's converter is not on Maven Central. */
public class AvroConverter implements Converter {
    private final Map<String, Integer> ids = new HashMap<>();
    private String url;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        url = settings.get("registry") + "/subjects/%s-" + (isKey ? "key" : "value") + "/versions";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        // A reused AvroData fails on the first record after a column is added.
        var record = (GenericRecord) new AvroData(100).fromConnectData(schema, value);
        var bytes = new ByteArrayOutputStream();
        try (var out = new DataOutputStream(bytes)) {
            out.writeByte(0);
            out.writeInt(register(topic, record.getSchema().toString()));
            new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(out, null));
        } catch (IOException problem) {
            throw new UncheckedIOException(problem);
        }
        return bytes.toByteArray();
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("this converter is for source connectors");
    }

    private int register(String topic, String schema) throws IOException {
        if (!ids.containsKey(schema)) {
            var json = new ObjectMapper();
            var request = URI.create(url.formatted(topic)).toURL().openConnection();
            request.setDoOutput(true);
            request.setRequestProperty("Content-Type", "application/json");
            json.writeValue(request.getOutputStream(), Map.of("schema", schema));
            ids.put(schema, json.readTree(request.getInputStream()).get("id").asInt());
        }
        return ids.get(schema);
    }
}
