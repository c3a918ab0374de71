package weir.compat;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;

/** Several brokers learn of a change one after the other, and Admin chooses whom it asks. This asks each of them. */
final class Known {
    private static final short METADATA = 3;

    private Known() {}

    /** Waits until all list so many partitions of the topic. One that was killed learns before it serves again. */
    static void await(Cluster cluster, String topic, int partitions) throws Exception {
        if (cluster.replicas == 1) {
            return;
        }
        for (String address : cluster.bootstrap.split(",")) {
            try {
                Expect.eventually(address + " knows " + topic, () -> partitions(address, topic) == partitions);
            } catch (IOException problem) {
                if (!Checks.WITH_KILLS) {
                    throw problem;
                }
            }
        }
    }

    private static int partitions(String address, String topic) throws IOException {
        byte[] name = Samples.utf8(topic);
        // Length, key, version, correlation id, no client id, one topic.
        ByteBuffer request = ByteBuffer.allocate(20 + name.length).putInt(16 + name.length).putShort(METADATA)
                .putShort((short) 0).putInt(0).putShort((short) -1).putInt(1).putShort((short) name.length).put(name);
        int colon = address.lastIndexOf(':');
        try (Socket socket = new Socket(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)))) {
            socket.setSoTimeout((int) Expect.PATIENCE.toMillis());
            socket.getOutputStream().write(request.array());
            DataInputStream answer = new DataInputStream(socket.getInputStream());
            // Length and correlation id; id, host and port of each broker; count of topics, error and name.
            answer.skipNBytes(8);
            for (int brokers = answer.readInt(); brokers > 0; brokers--) {
                answer.skipNBytes(4);
                answer.skipNBytes(answer.readShort() + 4);
            }
            answer.skipNBytes(4 + 2 + 2 + name.length);
            return answer.readInt();
        }
    }
}
