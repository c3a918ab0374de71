package weirtest

import (
	"errors"
	"os"
	"testing"
)

func TestRejectsSymlinkAsTemporaryFolder(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	folder, err := ownTemporaryFolder()
	if err != nil {
		t.Fatal(err)
	}
	target := folder + "-target"
	if err := errors.Join(os.Rename(folder, target), os.Symlink(target, folder)); err != nil {
		t.Fatal(err)
	}
	if _, err := ownTemporaryFolder(); err == nil {
		t.Fatal("a symlink was accepted")
	}
}
