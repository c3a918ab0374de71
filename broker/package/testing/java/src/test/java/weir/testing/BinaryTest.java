package weir.testing;

import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class BinaryTest {
    @Test
    void rejectsSymlinkAsTemporaryFolder(@TempDir Path parent) throws IOException {
        Path folder = Binary.ownTemporaryFolder(parent.toString());
        Files.createSymbolicLink(folder, Files.move(folder, parent.resolve("target")));
        assertThrows(IOException.class, () -> Binary.ownTemporaryFolder(parent.toString()));
    }
}
