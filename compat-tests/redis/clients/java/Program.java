import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.params.ScanParams;
import redis.clients.jedis.params.SetParams;

/** Sessions, counters and stock with jedis: `java Program HOST PORT`. */
public class Program {
    // The default of two seconds is too short for a pipeline while replicas move.
    static final int TIMEOUT_MS = 60_000;

    public static void main(String[] args) {
        var address = new HostAndPort(args[0], Integer.parseInt(args[1]));
        var config = DefaultJedisClientConfig.builder().socketTimeoutMillis(TIMEOUT_MS).build();
        try (var db = new Jedis(address, config); var other = new Jedis(address, config)) {
            db.select(23);
            other.select(23);
            say(db.ping(), db.set("session:7", "ana", SetParams.setParams().ex(3600)), db.get("session:7"), db.ttl("session:7") > 3590);
            say(db.set("lock", "a", SetParams.setParams().nx()), db.set("lock", "b", SetParams.setParams().nx()), db.del("lock", "none"));
            say(db.incr("visits"), db.incrBy("visits", 41), db.decr("visits"), db.incrByFloat("price", 2.5));
            say(db.mset("a", "1", "b", "2"), db.mget("a", "b", "none"), db.exists("a", "none"), db.getDel("a"), db.get("a"));
            say(db.get("text".getBytes()) == null, db.append("text", "one"), db.substr("text", 1, 2), db.setrange("text", 1, "N"));

            var pipeline = db.pipelined();
            var answers = new ArrayList<redis.clients.jedis.Response<Long>>();
            for (int number = 0; number < 300; number++) {
                pipeline.set("user:" + number, "x".repeat(number));
                answers.add(pipeline.strlen("user:" + number));
            }
            pipeline.sync();
            say(answers.stream().mapToLong(redis.clients.jedis.Response::get).sum());

            var transaction = db.multi();
            var sum = transaction.incrBy("stock", 5);
            transaction.incr("text");
            transaction.decr("stock");
            List<Object> done = transaction.exec();
            say(done.size(), done.get(0), done.get(1) instanceof JedisDataException error ? error.getMessage() : "no error", sum.get());
            db.watch("stock");
            other.set("stock", "9");
            transaction = db.multi();
            transaction.set("stock", "0");
            say(transaction.exec() == null, db.get("stock"));

            var found = new TreeSet<String>();
            String cursor = ScanParams.SCAN_POINTER_START;
            do {
                var page = db.scan(cursor, new ScanParams().match("user:*").count(50));
                found.addAll(page.getResult());
                cursor = page.getCursor();
            } while (!cursor.equals(ScanParams.SCAN_POINTER_START));
            say(found.size(), found.first(), db.dbSize(), new TreeSet<>(db.keys("user:29?")));
            try {
                db.incr("text");
            } catch (JedisDataException error) {
                say(error.getMessage());
            }
        }
    }

    private static void say(Object... values) {
        System.out.println(List.of(java.util.Arrays.stream(values).map(String::valueOf).toArray()));
    }
}
