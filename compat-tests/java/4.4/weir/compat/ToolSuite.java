package weir.compat;

import java.nio.file.Files;
import java.nio.file.Path;

/** What the scenes of all tools share: the broker, its folder of partitions, and the book of answers. */
final class ToolSuite {
    /** What a check does with tools. */
    interface Body {
        void run(ToolScene scene) throws Exception;
    }

    final Cluster cluster;
    final Path data;
    private final ToolMarker marker;
    private final Checks checks;
    private final ToolBook book;

    ToolSuite(Cluster cluster, Path data, Checks checks, ToolBook book) {
        this.cluster = cluster;
        this.marker = new ToolMarker(cluster);
        this.data = data;
        this.checks = checks;
        this.book = book;
    }

    /** Adds a check of this name (after "tools."). */
    void scene(String name, Body body) {
        checks.add("tools." + name, () -> {
            Path files = Files.createTempDirectory("weir-tools-");
            try {
                ToolMask mask = new ToolMask(cluster.bootstrap, cluster.suffix(), data, files);
                ToolScene scene = new ToolScene(cluster, marker, mask, files);
                body.run(scene);
                return book.settle(name, scene);
            } finally {
                Child.remove(files);
            }
        });
    }

    /** The same for one that changes, or shows, what is the whole broker's: one of them runs at a time. */
    void brokerScene(String name, Body body) {
        scene(name, scene -> {
            synchronized (this) {
                body.run(scene);
            }
        });
    }

    /** Adds the scenes of every tool. */
    void register() {
        // The slowest first.
        new ToolGroupScenes(this).register();
        new ToolTransactionScenes(this).register();
        new ToolShareScenes(this).register();
        new ToolStreamsScenes(this).register();
        new ToolClientScenes(this).register();
        new ToolTopicScenes(this).register();
        new ToolConfigScenes(this).register();
        new ToolOffsetScenes(this).register();
        new ToolClusterScenes(this).register();
        new ToolPlacementScenes(this).register();
        new ToolLaterScenes(this).register();
    }
}
