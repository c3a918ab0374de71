import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.ParsedSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;

/** Java's client of a registry, whose address is the argument. It ends badly where an answer is not the one that is expected. */
public final class Program {
    private static final String SUBJECT = "java/users-value";

    private interface Call {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        // The second has nothing of the first in its cache.
        SchemaRegistryClient writer = new CachedSchemaRegistryClient(arguments[0], 100);
        SchemaRegistryClient reader = new CachedSchemaRegistryClient(arguments[0], 100);
        AvroSchema first = user("");
        AvroSchema second = user(",{'name':'age','type':'int','default':0}");
        AvroSchema breaking = user(",{'name':'city','type':'string'}");

        int id = writer.register(SUBJECT, first);
        same(first, reader.getSchemaById(id));
        same(id, reader.getId(SUBJECT, first, true));
        same(true, writer.testCompatibility(SUBJECT, second));
        same(1, writer.testCompatibilityVerbose(SUBJECT, breaking).size());
        refused(409, () -> writer.register(SUBJECT, breaking));
        int next = writer.register(SUBJECT, second);
        same(next, reader.getLatestSchemaMetadata(SUBJECT).getId());
        same(2, reader.getVersion(SUBJECT, second));
        same(List.of(1, 2), reader.getAllVersions(SUBJECT));
        same(true, reader.getAllSubjects().contains(SUBJECT));
        same(List.of(SUBJECT), List.copyOf(reader.getAllSubjectsById(id)));
        same(2, reader.getSchemas("java/", false, false).size());

        // The client reprints what it fetches before it looks that up.
        String spelled = "// A comment\n{'type':'record','name':'x.R','aliases':[],'fields':[{'name':'a','order':'ascending',"
                + "'type':{'type':'double','doc':'dropped'},'z':1e10,'b':2,'default':'1.5','aliases':['q','q']}]}";
        int raw = new RestService(arguments[0]).registerSchema(spelled.replace('\'', '"'), "java-spelled");
        ParsedSchema fetched = reader.getSchemaById(raw);
        same(fetched.canonicalString(), reader.getLatestSchemaMetadata("java-spelled").getSchema());
        same(raw, reader.getId("java-spelled", fetched));
        same(raw, writer.getId("java-spelled", fetched, true));
        same(raw, writer.register("java-spelled", fetched));
        AvroSchema invalid = user(",{'name':'city','type':'string','default':null}");
        refused(42201, () -> writer.register("java-invalid", invalid, true));

        refused(40408, () -> reader.getCompatibility(SUBJECT));
        same("NONE", writer.updateCompatibility(SUBJECT, "NONE"));
        same("NONE", reader.getCompatibility(SUBJECT));

        List<SchemaReference> references = List.of(new SchemaReference("shop.User", SUBJECT, 1));
        AvroSchema list = new AvroSchema("{\"type\":\"array\",\"items\":\"shop.User\"}", references,
                Map.of("shop.User", first.canonicalString()), null);
        int outer = writer.register("java-lists", list);
        same(list.rawSchema(), reader.getSchemaById(outer).rawSchema());
        same(outer, reader.getId("java-lists", new AvroSchema(list.rawSchema())));
        refused(42206, () -> writer.deleteSubject(SUBJECT));
        same(2, writer.deleteSchemaVersion(SUBJECT, "2"));
        same(List.of(1), writer.deleteSubject("java-lists"));
        same(List.of(1), writer.deleteSubject("java-lists", true));
        refused(40401, () -> reader.getAllVersions("java-lists"));

        same("IMPORT", writer.setMode("IMPORT", "java-imported"));
        same(70_000, writer.register("java-imported", breaking, 7, 70_000));
        same(70_000, reader.getSchemaMetadata("java-imported", 7).getId());
        same("READWRITE", reader.getMode());
    }

    private static AvroSchema user(String more) {
        String text = "{'type':'record','name':'shop.User','fields':[{'name':'name','type':'string'}" + more + "]}";
        return new AvroSchema(text.replace('\'', '"'));
    }

    private static void same(Object expected, Object found) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    private static void refused(int code, Call call) throws Exception {
        try {
            call.run();
        } catch (RestClientException refusal) {
            same(code, refusal.getErrorCode());
            return;
        }
        throw new AssertionError("it was not refused with " + code);
    }
}
