package weir.compat;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * One consumer, then three on two partitions, then one: each record is delivered once.
 *
 * <p>Where a leader dies a record may come again, but not to a consumer that was made after its acknowledgement was confirmed. An
 * older one may have fetched it before.
 */
final class ShareQueueCheck {
    private static final int PARTITIONS = 2;
    private static final int TURNS = 3;

    private final Cluster cluster;
    private final Set<String> sent = new HashSet<>();
    private final Set<String> seen = new HashSet<>();
    private final Set<String> confirmed = new HashSet<>();
    private Set<String> confirmedBefore;
    private String topic;
    private int repeats;

    ShareQueueCheck(Cluster cluster) {
        this.cluster = cluster;
    }

    String run() throws Exception {
        topic = ShareMember.topic(cluster, "share-queue", PARTITIONS, Map.of());
        try (KafkaProducer<byte[], byte[]> producer = cluster.producer(Map.of())) {
            wave(producer, 1, 1);
            wave(producer, 3, TURNS);
            wave(producer, 1, 1);
        }
        return sent.size() + " records, " + repeats + " came again";
    }

    /** In each turn records are sent until every consumer has got some. */
    private void wave(KafkaProducer<byte[], byte[]> producer, int size, int turns) throws Exception {
        confirmedBefore = Set.copyOf(confirmed);
        List<ShareMember> members = new ArrayList<>();
        try {
            while (members.size() < size) {
                members.add(new ShareMember(cluster, topic));
            }
            for (int turn = 0; turn < turns * size; turn++) {
                ShareMember member = members.get(turn % size);
                Expect.eventually("a consumer gets records", () -> {
                    send(producer);
                    return work(member);
                });
            }
            Expect.eventually("all records have come", () -> {
                members.forEach(this::work);
                return seen.equals(sent);
            });
        } finally {
            members.forEach(ShareMember::close);
        }
    }

    private void send(KafkaProducer<byte[], byte[]> producer) throws Exception {
        List<ProducerRecord<byte[], byte[]>> records = Samples.records(topic, PARTITIONS, 10, sent.size());
        sent.addAll(Transactor.sendAll(producer, records));
    }

    /** Whether records came. */
    private boolean work(ShareMember member) {
        List<String> lines = new ArrayList<>();
        for (ConsumerRecord<byte[], byte[]> record : member.poll()) {
            String line = Lines.got(record);
            Expect.that(sent.contains(line), "never sent: " + line);
            Expect.that(!confirmedBefore.contains(line), "acknowledged, and delivered again: " + line);
            repeats += seen.add(line) ? 0 : 1;
            Expect.that(Checks.WITH_KILLS || repeats == 0, "delivered twice: " + line);
            member.acknowledge(record, AcknowledgeType.ACCEPT);
            lines.add(line);
        }
        member.commit().ifPresentOrElse(problem -> Expect.that(Checks.WITH_KILLS, "an acknowledgement failed: " + problem),
                () -> confirmed.addAll(lines));
        return !lines.isEmpty();
    }
}
