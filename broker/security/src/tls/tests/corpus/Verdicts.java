import java.io.ByteArrayInputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Records in cases.tsv what Kafka's default trust manager decides. Run `java Verdicts.java` in this directory. */
public class Verdicts {
    private static final Map<String, String> PEM = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        for (String entry : Files.readString(Path.of("certificates.pem")).split("# ")) {
            String[] parts = entry.split("\n", 2);
            PEM.put(parts[0], parts[parts.length - 1]);
        }
        List<String> lines = new ArrayList<>();
        for (String line : Files.readAllLines(Path.of("cases.tsv"))) {
            String[] columns = line.split("\t");
            if (columns.length > 1) {
                columns[3] = verdict(columns[0], columns[1], true);
                columns[4] = verdict(columns[0], columns[1], false);
            }
            lines.add(String.join("\t", columns));
        }
        Files.write(Path.of("cases.tsv"), lines);
    }

    private static String verdict(String chain, String trusted, boolean ofClient) throws Exception {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        for (X509Certificate certificate : certificates(trusted)) {
            store.setCertificateEntry("entry" + store.size(), certificate);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];
        try {
            // UNKNOWN is the authentication type of TLS 1.3.
            if (ofClient) {
                manager.checkClientTrusted(certificates(chain), "UNKNOWN");
            } else {
                manager.checkServerTrusted(certificates(chain), "UNKNOWN");
            }
            return "ok";
        } catch (CertificateException rejection) {
            return "no";
        }
    }

    private static X509Certificate[] certificates(String names) throws CertificateException {
        List<X509Certificate> certificates = new ArrayList<>();
        for (String name : names.split(" ")) {
            var pem = new ByteArrayInputStream(PEM.get(name).getBytes());
            certificates.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(pem));
        }
        return certificates.toArray(X509Certificate[]::new);
    }
}
