import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;

/** Runs Kafka's tools repeatedly in one JVM. Each input line is a class name and its arguments, separated by tabs. */
public class WarmTools {
    public static void main(String[] unused) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split("\t");
            Object arguments = Arrays.copyOfRange(words, 1, words.length);
            Class.forName(words[0]).getMethod("main", String[].class).invoke(null, arguments);
            System.out.println("WarmTools: done");
        }
    }
}
