#!/usr/bin/env python3
"""Writes a Debian package of a built binary; needs no root.

    broker/package/deb.py target/dist/weir weir.deb

In it are the binary, a systemd unit, the configuration, manual pages and completions. The folder `debian` has what is
written by hand.
"""

import argparse
import gzip
import os
import shutil
import subprocess
import sys
import tempfile
from datetime import datetime, timezone
from pathlib import Path

import licences
from image import BUILD, HERE, last_commit, libraries

STATIC = HERE / "debian"
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/weir",
    "zsh": "usr/share/zsh/vendor-completions/_weir",
    "fish": "usr/share/fish/vendor_completions.d/weir.fish",
}


def output(command: list[str | Path], folder: str | None = None) -> str:
    """What a command prints, run in a folder."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=folder).stdout


def put(path: Path, content: bytes, mode: int = 0o644) -> None:
    """Writes a file, and the folders above it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


def fill(root: Path, binary: Path) -> None:
    """Puts everything where it lies after the installation."""
    program = root / "usr/bin/weir"
    program.parent.mkdir(parents=True)
    subprocess.run(["strip", "--strip-debug", "-o", program, binary], check=True)
    program.chmod(0o755)
    put(root / "lib/systemd/system/weir.service", (STATIC / "weir.service").read_bytes())
    put(root / "etc/weir/server.properties", (STATIC / "server.properties").read_bytes())
    put(root / "usr/share/weir/defaults.properties", (STATIC / "defaults.properties").read_bytes())
    put(root / "usr/share/weir/secrets.sh", (STATIC.parent / "secrets.sh").read_bytes(), 0o755)

    pages = root / "usr/share/man/man1"
    pages.mkdir(parents=True)
    output([binary, "man", pages])
    for page in pages.iterdir():
        put(page.with_name(f"{page.name}.gz"), gzip.compress(page.read_bytes(), 9, mtime=0))
        page.unlink()
    for shell, path in COMPLETIONS.items():
        put(root / path, output([binary, "completions", shell]).encode())

    documents = root / "usr/share/doc/weir"
    put(documents / "copyright", (STATIC / "copyright").read_bytes())
    third = licences.document(licences.linked_crates()).encode()
    put(documents / "third-party.gz", gzip.compress(third, 9, mtime=0))


def needed(program: Path) -> str:
    """The packages of the libraries that the program loads, in the versions that have what it uses."""
    with tempfile.TemporaryDirectory() as folder:
        # It wants the source package's description, and no more than that it is there.
        put(Path(folder) / "debian/control", b"Source: weir\n\nPackage: weir\nArchitecture: any\n")
        # Search the system's directories before those in ld.so.conf, which may list a separately installed compiler's libraries.
        search = sorted({f"-l{library.parent}" for library in libraries(program)})
        found = output(["dpkg-shlibdeps", "-O", *search, f"-e{program.resolve()}"], folder)
    return found.strip().removeprefix("shlibs:Depends=")


def describe(root: Path, version: str) -> None:
    """The package's own files: what it is, and what is done when it comes and goes."""
    # By this folder dpkg-shlibdeps knows a package.
    (root / "DEBIAN").mkdir()
    size = sum(path.stat().st_size for path in root.rglob("*") if path.is_file())
    text = (STATIC / "control").read_text().format(
        version=version, architecture=output(["dpkg", "--print-architecture"]).strip(), size=-(-size // 1024),
        depends=needed(root / "usr/bin/weir"))
    put(root / "DEBIAN/control", text.encode())
    put(root / "DEBIAN/conffiles", b"/etc/weir/server.properties\n")
    for script in ("postinst", "prerm", "postrm"):
        put(root / "DEBIAN" / script, (STATIC / script).read_bytes(), 0o755)


def write(package: Path, binary: Path, version: str, when: int) -> None:
    """Builds the package; the same input gives the same bytes."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder) / "weir"
        root.mkdir(mode=0o755)
        fill(root, binary)
        describe(root, version)
        for each in (root, *root.rglob("*")):
            if each.is_dir():
                each.chmod(0o755)
        subprocess.run(["dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "--build", root, package], check=True,
                       stdout=subprocess.DEVNULL, env=os.environ | {"SOURCE_DATE_EPOCH": str(when)})


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description="Builds a Debian package from a weir binary.")
    parser.add_argument("binary", type=Path, help=f"the output of `{BUILD}`")
    parser.add_argument("package", type=Path, help="where to write the package, a .deb for `apt install`")
    parser.add_argument("--version", help="the package's version [default: the binary's version and the last change's time]")
    args = parser.parse_args()
    if not args.binary.is_file():
        sys.exit(f"deb: {args.binary} does not exist: build it with `{BUILD}`")
    if not shutil.which("dpkg-shlibdeps"):
        sys.exit("deb: dpkg-shlibdeps is missing: install dpkg-dev")
    when = int(os.environ.get("SOURCE_DATE_EPOCH") or last_commit())
    version = args.version or "{}+{:%Y%m%d%H%M}".format(
        output([args.binary, "--version"]).split()[1], datetime.fromtimestamp(when, timezone.utc))
    write(args.package, args.binary.resolve(), version, when)
    print(f"{args.package}: {args.package.stat().st_size / 1e6:.1f} MB, weir {version}")


if __name__ == "__main__":
    main()
