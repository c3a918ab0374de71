#!/usr/bin/env python3
"""Writes a container image of a built binary; needs neither a container engine nor root.

    broker/package/image.py target/dist/weir weir.tar

`docker load`, `podman load` and `skopeo` read the archive. In it are the binary, the few libraries that it loads, their
licences, CA roots, time zones and a configuration; no shell or package manager. The same input gives the same bytes.
`--testcontainers` adds a shell and the start scripts of Kafka's images.
"""

import argparse
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

import licences

HERE = Path(__file__).resolve().parent
BUILD = "cargo build --locked --profile dist -p weir-broker --features sql"
# As in Apache Kafka's image, so that its volumes can be read.
USER = 1000
DATA = "/var/lib/weir"
# Where the compose files for Kafka's images mount their volumes. An engine gives a new volume the owner of its mount point.
KAFKA_VOLUMES = ("/var/lib/kafka", "/var/lib/kafka/data", "/bitnami", "/bitnami/kafka", "/bitnami/kafka/data")
CONFIG = "/etc/weir/server.properties"
DEFAULTS = "/usr/share/weir/defaults.properties"
# Not the bundle in /etc/ssl, which also has the build machine's private CAs.
PUBLIC_ROOTS = Path("/usr/share/ca-certificates/mozilla")
TIME_ZONES = Path("/usr/share/zoneinfo")
# The broker loads it only if Kerberos is configured, so the loader does not list it.
GSSAPI = "libgssapi_krb5.so.2"
# For Kerberos logins. Engines mount it writable even under a read-only root.
REPLAY_CACHE = "/dev/shm"
BUSYBOX = Path("/bin/busybox")
KAFKA_RUN = "/etc/kafka/docker/run"
CONFLUENT_SCRIPTS = "/etc/confluent/docker"
PORTS = ("9092/tcp", "9644/tcp")
SECOND = 10**9
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
LOADERS = {"x86_64": "/lib64/ld-linux-x86-64.so.2", "aarch64": "/lib/ld-linux-aarch64.so.1"}


class Root:
    """The image's only layer: files of root, but for what the broker writes."""

    def __init__(self, when: int):
        self.when = when
        self.bytes = io.BytesIO()
        self.tar = tarfile.TarFile(fileobj=self.bytes, mode="w", format=tarfile.PAX_FORMAT)
        self.folders: set[str] = set()

    def folder(self, path: str, owner: int = 0, mode: int = 0o755) -> None:
        """A directory, and those above it."""
        name = path.strip("/")
        if name in ("", ".") or name in self.folders:
            return
        self.folder(str(Path(name).parent))
        self.folders.add(name)
        entry = self._entry(name, owner, mode)
        entry.type = tarfile.DIRTYPE
        self.tar.addfile(entry)

    def file(self, path: str, content: bytes, mode: int = 0o644, owner: int = 0) -> None:
        """A file with this content."""
        self.folder(str(Path(path).parent))
        entry = self._entry(path.strip("/"), owner, mode)
        entry.size = len(content)
        self.tar.addfile(entry, io.BytesIO(content))

    def link(self, path: str, target: str) -> None:
        """A symbolic link."""
        self.folder(str(Path(path).parent))
        entry = self._entry(path.strip("/"), 0, 0o777)
        entry.type, entry.linkname = tarfile.SYMTYPE, target
        self.tar.addfile(entry)

    def close(self) -> bytes:
        """The layer as a tar archive."""
        self.tar.close()
        return self.bytes.getvalue()

    def _entry(self, name: str, owner: int, mode: int) -> tarfile.TarInfo:
        entry = tarfile.TarInfo(name)
        entry.uid = entry.gid = owner
        entry.mode, entry.mtime = mode, self.when
        return entry


def libraries(binary: Path) -> list[Path]:
    """What the binary loads, the loader too, where it looks for them."""
    # The image has no loader cache or LD_LIBRARY_PATH. Here, they could select the libraries of a separately installed compiler.
    command = [LOADERS[os.uname().machine], "--inhibit-cache", "--list", str(binary.resolve())]
    listed = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, env={}).stdout
    return [Path(path) for path in re.findall(r"(/\S+) \(0x", listed)]


def broker_libraries(binary: Path) -> list[Path]:
    """The libraries that the broker is linked with, and those of Kerberos."""
    linked = libraries(binary)
    gssapi = next(path for path in linked if path.name.startswith("libc.so")).with_name(GSSAPI)
    if not gssapi.exists():
        raise SystemExit(f"image: {gssapi} does not exist: install libgssapi-krb5-2")
    return sorted({*linked, gssapi, *libraries(gssapi)})


def package_of(file: Path) -> str:
    """The Debian package that installed a file, with its architecture if several may be installed."""
    for path in (file, file.resolve()):
        found = subprocess.run(["dpkg-query", "-S", path], capture_output=True, text=True, check=False)
        # Lines about diversions have spaces before the colon.
        if owner := re.search(r"(?m)^(\S+): ", found.stdout):
            return owner[1]
    raise SystemExit(f"image: no package provides {file}, so its licence is unknown: build the image on Debian or Ubuntu")


def add_licences(root: Root, files: list[Path]) -> None:
    """Adds the licences of the packages of these files, the texts that they refer to, and the versions of their sources."""
    packages = sorted(set(map(package_of, files)))
    notices = [Path("/usr/share/doc", package.partition(":")[0], "copyright") for package in packages]
    text = b"".join(notice.read_bytes() for notice in notices)
    common = [path for path in sorted(Path("/usr/share/common-licenses").iterdir()) if bytes(path) in text]
    for path in notices + common:
        root.file(str(path), path.read_bytes())
    query = ["dpkg-query", "--show", "--showformat=${Package}: apt-get source ${source:Package}=${source:Version}\n", *packages]
    root.file("/usr/share/doc/weir/SOURCES", subprocess.check_output(query))


def add_start_scripts(root: Root) -> None:
    """Adds BusyBox, and the commands of Apache's and Confluent's images that Testcontainers runs."""
    if not BUSYBOX.exists() or package_of(BUSYBOX) != "busybox-static":
        raise SystemExit("image: --testcontainers needs a static BusyBox: install busybox-static")
    root.file("/usr/bin/busybox", BUSYBOX.read_bytes(), 0o755)
    for applet in sorted(set(subprocess.check_output([BUSYBOX, "--list"], text=True).split()) - {"busybox"}):
        root.link(f"/usr/bin/{applet}", "busybox")
    root.link("/bin", "usr/bin")
    scripts = HERE / "image/testcontainers"
    for name in ("bash", "kafka-storage", "zookeeper-server-start"):
        root.file(f"/usr/bin/{name}", (scripts / name).read_bytes(), 0o755)
    # Testcontainers edits these as the container's user.
    root.folder(CONFLUENT_SCRIPTS, USER)
    for name in ("run", "configure", "launch"):
        root.file(f"{CONFLUENT_SCRIPTS}/{name}", (scripts / name).read_bytes(), 0o755, USER)
    root.file(f"{CONFLUENT_SCRIPTS}/bash-config", b"set -e\n", owner=USER)
    root.link(KAFKA_RUN, "../../confluent/docker/run")


def ca_roots() -> bytes:
    """Mozilla's CA certificates as one PEM bundle."""
    files = sorted(PUBLIC_ROOTS.glob("*.crt"))
    if not files:
        raise SystemExit(f"image: {PUBLIC_ROOTS} has no certificates: install ca-certificates")
    return b"".join(file.read_bytes().rstrip() + b"\n" for file in files)


def time_zones() -> list[Path]:
    """The zones that TZ can name. Without its file, commands silently read local times as UTC."""
    # `localtime` is the build machine's zone; the others are variants of the whole database.
    omitted = ("localtime", "posix", "right")
    paths = [path for path in sorted(TIME_ZONES.rglob("*")) if path.relative_to(TIME_ZONES).parts[0] not in omitted]
    zones = [path for path in paths if path.is_file() and path.read_bytes().startswith(b"TZif")]
    if not zones:
        raise SystemExit(f"image: {TIME_ZONES} has no time zones: install tzdata")
    return zones


def stripped(binary: Path) -> bytes:
    """The binary without what only a debugger reads."""
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "weir"
        subprocess.run(["strip", "--strip-debug", "-o", copy, binary], check=True)
        return copy.read_bytes()


def layer(binary: Path, when: int, testcontainers: bool) -> bytes:
    """Everything that the container has."""
    root = Root(when)
    root.file("/usr/bin/weir", stripped(binary), 0o755)
    shared = broker_libraries(binary)
    for library in shared:
        root.file(str(library), library.read_bytes(), 0o755)
    root.file("/etc/ssl/certs/ca-certificates.crt", ca_roots())
    for zone in time_zones():
        root.file(str(zone), zone.read_bytes())
    packaged = [*shared, PUBLIC_ROOTS, TIME_ZONES / "Etc/UTC"]
    if testcontainers:
        add_start_scripts(root)
        packaged.append(BUSYBOX)
    add_licences(root, packaged)
    root.file("/usr/share/doc/weir/LICENSE", (licences.PROJECT / "LICENSE").read_bytes())
    root.file("/usr/share/doc/weir/THIRD-PARTY", licences.document(licences.linked_crates()).encode())
    root.file("/etc/passwd", f"root:x:0:0::/:/\nweir:x:{USER}:{USER}::{DATA}:/\n".encode())
    root.file("/etc/group", f"root:x:0:\nweir:x:{USER}:\n".encode())
    # An engine lays one over it that has the container's own name, too.
    root.file("/etc/hosts", b"127.0.0.1 localhost\n::1 localhost\n")
    for path in (CONFIG, DEFAULTS):
        root.file(path, (HERE / "image" / Path(path).name).read_bytes())
    root.folder(DATA, USER)
    for volume in KAFKA_VOLUMES:
        root.folder(volume, USER)
    root.folder("/tmp", 0, 0o1777)
    # An engine mounts these, over a root that may be read-only.
    for name in ("/dev", "/proc", "/sys"):
        root.folder(name)
    return root.close()


def config(architecture: str, version: str, when: int, digest: str, testcontainers: bool) -> dict[str, Any]:
    """What an engine is told of the image."""
    created = datetime.fromtimestamp(when, timezone.utc).isoformat()
    # Testcontainers replaces only the command, with `sh -c …`, and writes files into the working directory.
    variant = {"Entrypoint": [], "Cmd": [KAFKA_RUN], "WorkingDir": "/tmp"} if testcontainers else {}
    return {
        "architecture": architecture,
        "os": "linux",
        "created": created,
        "config": {
            "User": str(USER),
            "WorkingDir": DATA,
            # Not in the command, which people replace: `docker run weir serve --set …`.
            "Env": ["PATH=/usr/bin", f"WEIR_DEFAULTS={DEFAULTS}", f"WEIR_CONFIG={CONFIG}", "WEIR_KAFKA_ENV=true",
                    f"KRB5RCACHEDIR={REPLAY_CACHE}"],
            "Entrypoint": ["weir"],
            "Cmd": ["serve"],
            "ExposedPorts": {port: {} for port in PORTS},
            "Volumes": {DATA: {}},
            "StopSignal": "SIGTERM",
            "Healthcheck": {
                "Test": ["CMD", "weir", "cluster", "health", "--ready"],
                "Interval": 5 * SECOND,
                "Timeout": 6 * SECOND,
                "StartPeriod": 60 * SECOND,
                "StartInterval": SECOND,
                "Retries": 6,
            },
            "Labels": {
                "org.opencontainers.image.title": "weir",
                "org.opencontainers.image.description": "A Kafka-wire-compatible streaming broker",
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.version": version,
            },
            **variant,
        },
        "rootfs": {"type": "layers", "diff_ids": [digest]},
        "history": [{"created": created, "created_by": "broker/package/image.py"}],
    }


def write(archive: Path, binary: Path, name: str, tag: str, when: int, testcontainers: bool) -> None:
    """Writes the archive: the layer, what an engine is told of it, and which is which."""
    content = layer(binary, when, testcontainers)
    version = subprocess.run([binary, "--version"], check=True, stdout=subprocess.PIPE, text=True).stdout.split()[1]
    packed = gzip.compress(content, 6, mtime=0)
    architecture = ARCHITECTURES[os.uname().machine]
    about = json.dumps(config(architecture, version, when, f"sha256:{digest(content)}", testcontainers)).encode()
    out = Root(when)
    out.file(f"{digest(content)}.tar.gz", packed)
    out.file(f"{digest(about)}.json", about)
    manifest = {"Config": f"{digest(about)}.json", "RepoTags": [f"{name}:{tag}"], "Layers": [f"{digest(content)}.tar.gz"]}
    out.file("manifest.json", json.dumps([manifest]).encode())
    archive.write_bytes(out.close())


def digest(content: bytes) -> str:
    """By which an engine knows a layer or a configuration."""
    return hashlib.sha256(content).hexdigest()


def last_commit() -> int:
    """When the project was changed last, in seconds; 0 where there is no git to ask."""
    if not shutil.which("git"):
        return 0
    command = ["git", "log", "-1", "--format=%ct"]
    shown = subprocess.run(command, cwd=HERE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
                           check=False)
    return int(shown.stdout or 0)


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description="Builds a container image from a weir binary.")
    parser.add_argument("binary", type=Path, help=f"the output of `{BUILD}`")
    parser.add_argument("archive", type=Path, help="where to write the image, a .tar for `docker load`")
    parser.add_argument("--tag", help="the image's name and tag [default: weir:latest, or weir-testcontainers:latest]")
    parser.add_argument("--testcontainers", action="store_true", help="build the variant for Testcontainers' Kafka modules")
    parser.add_argument("--files-only", action="store_true", help="write only the image's files, for the Dockerfile")
    args = parser.parse_args()
    if not args.binary.is_file():
        sys.exit(f"image: {args.binary} does not exist: build it with `{BUILD}`")
    when = int(os.environ.get("SOURCE_DATE_EPOCH") or last_commit())
    if args.files_only:
        args.archive.write_bytes(layer(args.binary, when, args.testcontainers))
        return
    tag = args.tag or ("weir-testcontainers" if args.testcontainers else "weir")
    name, _, version_tag = tag.rpartition(":")
    if not name or "/" in version_tag:
        name, version_tag = tag, "latest"
    write(args.archive, args.binary, name, version_tag, when, args.testcontainers)
    print(f"{args.archive}: {args.archive.stat().st_size / 1e6:.1f} MB, {name}:{version_tag}")


if __name__ == "__main__":
    main()
