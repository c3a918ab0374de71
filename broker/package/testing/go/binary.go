package weirtest

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// carried has the broker where a package was made for one platform.
//
//go:embed binary
var carried embed.FS

// findBinary gives the one asked for, the one that WEIR_BIN names, the one in this package, or the one on PATH.
func findBinary(binary string) (string, error) {
	for _, place := range []struct{ source, path string }{
		{"the given path", binary},
		{"WEIR_BIN", os.Getenv("WEIR_BIN")},
	} {
		if place.path != "" {
			if info, err := os.Stat(place.path); err != nil || !info.Mode().IsRegular() {
				return "", fmt.Errorf("%s is %q, which does not exist", place.source, place.path)
			}
			return filepath.Abs(place.path)
		}
	}
	if name, err := carried.ReadFile("binary/name"); err == nil {
		return unpack(strings.TrimSpace(string(name)))
	}
	path, err := exec.LookPath("weir")
	if err != nil {
		return "", errors.New("the broker's binary `weir` is not on PATH, and this package was built without it: " +
			"install Weir, or set WEIR_BIN to the path of the binary")
	}
	return path, nil
}

// unpack puts the carried binary into the user's cache, or, where no cache can be written, among the temporary files. Each
// content has a name of its own.
func unpack(name string) (string, error) {
	cache, err := os.UserCacheDir()
	if err == nil {
		var path string
		if path, err = unpackTo(filepath.Join(cache, "weir"), name); err == nil {
			return path, nil
		}
	}
	if folder, problem := ownTemporaryFolder(); problem == nil {
		return unpackTo(folder, name)
	}
	return "", fmt.Errorf("cannot unpack the broker's binary: %w: set WEIR_BIN to a weir binary", err)
}

func unpackTo(folder, name string) (string, error) {
	path := filepath.Join(folder, name)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return path, write(path)
	} else if err != nil {
		return "", err
	}
	return path, nil
}

// ownTemporaryFolder gives one that nobody else can put a program into.
func ownTemporaryFolder() (string, error) {
	folder := filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Getuid()))
	// It may be there.
	_ = os.Mkdir(folder, 0o700)
	info, err := os.Lstat(folder)
	if err != nil {
		return "", err
	}
	owner, known := info.Sys().(*syscall.Stat_t)
	if !known || int(owner.Uid) != os.Getuid() || info.Mode().Perm()&0o022 != 0 {
		return "", fmt.Errorf("%s belongs to another user", folder)
	}
	return folder, nil
}

// write makes the file as a whole, for others may look at the same moment.
func write(path string) error {
	content, err := carried.ReadFile("binary/weir")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	part, err := os.CreateTemp(filepath.Dir(path), "weir-*.part")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(part.Name()) }()
	_, err = part.Write(content)
	err = errors.Join(err, part.Chmod(0o755), part.Close())
	if err != nil {
		return err
	}
	return os.Rename(part.Name(), path)
}
