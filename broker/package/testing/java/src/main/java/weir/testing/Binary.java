package weir.testing;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.stream.Stream;

/** Finds the broker's binary. */
final class Binary {
    /** Put into the jar when it is made for one platform, and beside it the name that its copy gets. */
    private static final String CARRIED = "binary/weir";
    private static final String NAME = "binary/name";

    private Binary() {}

    /** The one asked for, the one that WEIR_BIN names, the one in this jar, or the one on PATH. */
    static Path find(Path binary) {
        if (binary != null) {
            return existing("the given path", binary);
        }
        String named = System.getenv("WEIR_BIN");
        if (named != null && !named.isEmpty()) {
            return existing("WEIR_BIN", Path.of(named));
        }
        if (Binary.class.getResource(CARRIED) != null) {
            return unpacked();
        }
        String path = System.getenv("PATH");
        return Stream.of((path == null ? "" : path).split(File.pathSeparator))
            .filter(folder -> !folder.isEmpty())
            .map(folder -> Path.of(folder, "weir"))
            .filter(Files::isExecutable)
            .findFirst()
            .orElseThrow(() -> new IllegalStateException(
                "the broker's binary `weir` is not on PATH, and this jar was built without it: install Weir, "
                    + "or set WEIR_BIN to the path of the binary"));
    }

    private static Path existing(String source, Path binary) {
        if (!Files.isRegularFile(binary)) {
            throw new IllegalStateException(source + " is " + binary + ", which does not exist");
        }
        return binary.toAbsolutePath();
    }

    /** A program has to be a file: one in the user's cache, or, where no cache can be written, among the temporary files. */
    private static Path unpacked() {
        try {
            return unpackedIn(Files.createDirectories(cache()));
        } catch (IOException noCache) {
            try {
                return unpackedIn(ownTemporaryFolder(System.getProperty("java.io.tmpdir")));
            } catch (IOException e) {
                e.addSuppressed(noCache);
                throw new UncheckedIOException("cannot unpack the broker's binary: set WEIR_BIN to a weir binary", e);
            }
        }
    }

    /** For each content a name of its own. */
    private static Path unpackedIn(Path folder) throws IOException {
        Path binary = folder.resolve(name());
        if (!Files.isExecutable(binary)) {
            Path part = Files.createTempFile(folder, "weir-", ".part");
            try (InputStream content = Binary.class.getResourceAsStream(CARRIED)) {
                Files.copy(content, part, StandardCopyOption.REPLACE_EXISTING);
            }
            Files.setPosixFilePermissions(part, PosixFilePermissions.fromString("rwxr-xr-x"));
            // As a whole, for others may look at the same moment.
            Files.move(part, binary, StandardCopyOption.ATOMIC_MOVE);
        }
        return binary;
    }

    private static Path cache() throws IOException {
        String cache = System.getenv("XDG_CACHE_HOME");
        boolean isSet = cache != null && !cache.isEmpty();
        Path home = Path.of(System.getProperty("user.home"));
        if (!isSet && !home.isAbsolute()) {
            throw new IOException("the user has no home directory");
        }
        return (isSet ? Path.of(cache) : home.resolve(".cache")).resolve("weir");
    }

    /** Returns a directory in {@code parent} that no other user can write to. */
    static Path ownTemporaryFolder(String parent) throws IOException {
        Object user = Files.getAttribute(Path.of("/proc/self"), "unix:uid");
        Path folder = Path.of(parent, "weir-" + user);
        if (!Files.isDirectory(folder)) {
            Files.createDirectory(folder, PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------")));
        }
        boolean isOwn = user.equals(Files.getAttribute(folder, "unix:uid", LinkOption.NOFOLLOW_LINKS));
        String mode = PosixFilePermissions.toString(Files.getPosixFilePermissions(folder, LinkOption.NOFOLLOW_LINKS));
        if (!isOwn || mode.matches("....w....|.......w.")) {
            throw new IOException(folder + " belongs to another user");
        }
        return folder;
    }

    private static String name() throws IOException {
        try (InputStream name = Binary.class.getResourceAsStream(NAME)) {
            return new String(name.readAllBytes(), StandardCharsets.US_ASCII).trim();
        }
    }
}
