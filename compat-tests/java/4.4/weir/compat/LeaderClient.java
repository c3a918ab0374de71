package weir.compat;

import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;

/** Single requests to whoever leads the first partition of a topic. Where leaders are killed it follows the lead. */
final class LeaderClient implements AutoCloseable {
    private final Cluster cluster;
    private final String topic;
    private RawClient connection;

    LeaderClient(Cluster cluster, String topic) {
        this.cluster = cluster;
        this.topic = topic;
    }

    /** The leader's answer. */
    AbstractResponse ask(AbstractRequest request) throws Exception {
        return Expect.awaited("an answer of the leader of " + topic, () -> attempt(request), answer -> answer != null);
    }

    /** Null if the leader is gone. */
    private AbstractResponse attempt(AbstractRequest request) throws Exception {
        try {
            if (connection == null) {
                cluster.awaitPartitions(topic, 1);
                Node leader = Client.describeTopics(cluster.admin, List.of(topic)).get(topic).partitions().get(0).leader();
                if (leader == null || leader.isEmpty()) {
                    return null;
                }
                connection = new RawClient(leader.host() + ":" + leader.port());
            }
            AbstractResponse answer = connection.ask(request);
            if (!Checks.WITH_KILLS || !answer.errorCounts().containsKey(Errors.NOT_LEADER_OR_FOLLOWER)) {
                return answer;
            }
        } catch (IOException problem) {
            if (!Checks.WITH_KILLS) {
                throw problem;
            }
        }
        close();
        return null;
    }

    @Override
    public void close() throws IOException {
        if (connection != null) {
            connection.close();
            connection = null;
        }
    }
}
