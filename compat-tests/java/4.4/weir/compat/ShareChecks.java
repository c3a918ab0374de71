package weir.compat;

import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;
import static weir.compat.Samples.records;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.InvalidRecordStateException;

/** Share groups: what becomes of a record that is released, rejected, kept too long, or in a transaction. */
final class ShareChecks {
    private static final int SHORTEST_LOCK_MS = 1_000;
    private static final int LONGEST_LOCK_MS = 16_000;
    private static final int LIMIT = 3;
    private static final int RECORDS = 9;
    /** What is done with records, in turn by their offsets. */
    private static final List<AcknowledgeType> FATES = List.of(ACCEPT, REJECT, RELEASE);

    private final Cluster cluster;

    ShareChecks(Cluster cluster) {
        this.cluster = cluster;
    }

    void register(Checks checks) throws Exception {
        checks.add("share.queue", () -> new ShareQueueCheck(cluster).run());
        // A leader's death ends locks, and may lose a count of deliveries.
        if (Checks.WITH_KILLS) {
            return;
        }
        checks.add("share.release", this::release);
        checks.add("share.lock", () -> lock(SHORTEST_LOCK_MS));
        checks.add("share.renew", () -> renew(SHORTEST_LOCK_MS));
        checks.add("share.read_committed", this::readCommitted);
        if (Control.ADDRESS == null && cluster.isWeir()) {
            checks.add("share.dead_letters", this::deadLetters);
        }
    }

    /** What is accepted or rejected comes once; what is released, as often as the group allows. */
    private String release() throws Exception {
        String topic = judged("share-release", Map.of());
        List<String> last;
        try (KafkaProducer<byte[], byte[]> producer = cluster.producer(Map.of())) {
            last = Transactor.sendAll(producer, records(topic, 1, 1, 2));
        }
        try (ShareMember next = new ShareMember(cluster, topic)) {
            Expect.sameLines(last, next.accept(1));
        }
        return RECORDS + " records, a third of them " + LIMIT + " times";
    }

    /** A record whose lock has run out goes to another consumer, and the first can no longer accept it. */
    private String lock(int ms) throws Exception {
        String topic = locking("share-lock", ms);
        List<String> sent = RoundTrip.send(cluster, Map.of(), records(topic, 1, 1, 1));
        try (ShareMember slow = new ShareMember(cluster, topic)) {
            ConsumerRecord<byte[], byte[]> held = slow.take().get(0);
            try (ShareMember other = new ShareMember(cluster, topic)) {
                ConsumerRecord<byte[], byte[]> again = other.take().get(0);
                Expect.sameLines(sent, List.of(Lines.got(again)));
                Expect.that(countOf(again) > countOf(held), "delivery " + countOf(again) + " after " + countOf(held));
                slow.acknowledge(held, ACCEPT);
                Optional<KafkaException> problem = slow.commit();
                if (problem.isPresent() || ms == LONGEST_LOCK_MS) {
                    Expect.equal(Optional.of(InvalidRecordStateException.class), problem.map(Object::getClass),
                            "the error of a late acknowledgement");
                    return "delivery " + countOf(again) + " went to another, with locks of " + ms + " ms";
                }
            }
        }
        // On a busy machine the other's lock runs out too, and a fetch of the first gets the record back.
        return lock(2 * ms);
    }

    /** A record that is renewed can be accepted after twice the time of its lock. */
    private String renew(int ms) throws Exception {
        String topic = locking("share-renew", ms);
        RoundTrip.send(cluster, Map.of(), records(topic, 1, 1, 1));
        try (ShareMember member = new ShareMember(cluster, topic)) {
            ConsumerRecord<byte[], byte[]> held = member.take().get(0);
            // The library hands out again what it has renewed.
            for (long end = millis() + 2L * ms; countOf(held) == 1; held = member.take().get(0)) {
                AcknowledgeType type = millis() < end ? RENEW : ACCEPT;
                member.acknowledge(held, type);
                if (member.commit().isPresent()) {
                    break;
                }
                if (type == ACCEPT) {
                    return "held for twice " + ms + " ms";
                }
                Thread.sleep(100);
            }
        }
        // On a busy machine a renewal comes too late.
        Expect.that(ms < LONGEST_LOCK_MS, "a record that was renewed is taken away, with locks of " + ms + " ms");
        return renew(2 * ms);
    }

    /** Nothing of an aborted transaction comes, and nothing from behind an open one. */
    private String readCommitted() throws Exception {
        String topic = ShareMember.topic(cluster, "share-committed", 1, Map.of("share.isolation.level", "read_committed"));
        try (Transactor a = new Transactor(cluster, topic + "-a"); Transactor b = new Transactor(cluster, topic + "-b");
                ShareMember member = new ShareMember(cluster, topic)) {
            a.send(records(topic, 1, 10, 1));
            List<String> before = b.send(records(topic, 1, 10, 2));
            a.abort();
            b.commit();
            a.send(records(topic, 1, 10, 3));
            List<String> held = b.send(records(topic, 1, 10, 4));
            b.commit();
            Expect.sameLines(before, member.accept(before.size()));
            Expect.equal(0, member.poll().size() + member.poll().size(), "records behind an open transaction");
            a.abort();
            return Expect.sameLines(held, member.accept(held.size()));
        }
    }

    /** What is rejected, or has used up its deliveries, is copied to the group's topic of dead letters. */
    private String deadLetters() throws Exception {
        String letters = cluster.topic("share-dead-letters", 1);
        String topic = judged("share-dead", Map.of("errors.deadletterqueue.topic.name", letters,
                "errors.deadletterqueue.copy.record.enable", "true"));
        List<ConsumerRecord<byte[], byte[]>> originals = cluster.readAll(topic, Map.of());
        RoundTrip.awaitEnd(cluster, letters, 2 * RECORDS / FATES.size());
        List<Integer> offsets = new ArrayList<>();
        for (ConsumerRecord<byte[], byte[]> letter : cluster.readAll(letters, Map.of())) {
            int offset = Integer.parseInt(header(letter, "offset"));
            Expect.equal(List.of(topic, topic, "0", fateOf(offset) == RELEASE ? "" + LIMIT : "1"),
                    List.of(header(letter, "group"), header(letter, "topic"), header(letter, "partition"),
                            header(letter, "delivery.count")), "where the letter of " + offset + " is from");
            Expect.that(Arrays.equals(originals.get(offset).key(), letter.key())
                    && Arrays.equals(originals.get(offset).value(), letter.value()), "the letter of " + offset + " is no copy");
            offsets.add(offset);
        }
        Expect.equal(List.of(1, 2, 4, 5, 7, 8), offsets.stream().sorted().toList(), "offsets of dead letters");
        return offsets.size() + " of " + RECORDS + " records";
    }

    /** A topic whose records have met their fates, each as often as it must. */
    private String judged(String what, Map<String, String> ofGroup) throws Exception {
        Map<String, String> settings = new HashMap<>(ofGroup);
        settings.put("share.delivery.count.limit", "" + LIMIT);
        String topic = ShareMember.topic(cluster, what, 1, settings);
        List<String> sent = RoundTrip.send(cluster, Map.of(), records(topic, 1, RECORDS, 1));
        Map<Integer, Integer> counts = new TreeMap<>();
        try (ShareMember member = new ShareMember(cluster, topic)) {
            for (int due = RECORDS / FATES.size() * (2 + LIMIT); due > 0; member.confirm()) {
                for (ConsumerRecord<byte[], byte[]> record : member.take()) {
                    int offset = (int) record.offset();
                    Expect.equal(sent.get(offset), Lines.got(record), "record");
                    Expect.equal(counts.merge(offset, 1, Integer::sum), countOf(record), "the count of deliveries of " + offset);
                    Expect.that(countOf(record) <= (fateOf(offset) == RELEASE ? LIMIT : 1), offset + " came too often: " + counts);
                    member.acknowledge(record, fateOf(offset));
                    due--;
                }
            }
        }
        return topic;
    }

    private String locking(String what, int ms) throws Exception {
        return ShareMember.topic(cluster, what + "-" + ms, 1,
                Map.of("share.record.lock.duration.ms", "" + ms, "share.delivery.count.limit", "10"));
    }

    private static AcknowledgeType fateOf(int offset) {
        return FATES.get(offset % FATES.size());
    }

    private static int countOf(ConsumerRecord<byte[], byte[]> record) {
        return record.deliveryCount().orElseThrow();
    }

    private static String header(ConsumerRecord<byte[], byte[]> letter, String name) {
        var header = letter.headers().lastHeader("__dlq.errors." + name);
        Expect.that(header != null, "a dead letter lacks " + name + ": " + letter.headers());
        return new String(header.value(), StandardCharsets.UTF_8);
    }

    private static long millis() {
        return System.nanoTime() / 1_000_000;
    }
}
