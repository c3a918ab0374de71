package weir.compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;

/** kafka-clients logs in over TLS. harness/logins.py says what a check is. */
final class LoginChecks {
    private LoginChecks() {}

    static void run(Path file, List<String> filters) throws Exception {
        Checks checks = new Checks(System.out);
        for (String line : Files.readAllLines(file)) {
            String[] fields = line.split("\t");
            Login login = Login.of(fields[1], fields[5], fields[2], fields[3], fields[4]);
            checks.add(fields[0], () -> fields[7].equals("refused") ? refused(login, fields[6]) : accepted(login, fields[6]));
        }
        checks.run(Main.THREADS, filters);
    }

    /** It counts as the user, whose ACLs are for one topic. */
    private static String accepted(Login login, String topic) throws Exception {
        Expect.error(TopicAuthorizationException.class, () -> login.look(topic + "-of-others"));
        return login.roundTrip(topic);
    }

    private static String refused(Login login, String topic) {
        return Expect.error(SaslAuthenticationException.class, () -> login.look(topic)).getMessage();
    }
}
