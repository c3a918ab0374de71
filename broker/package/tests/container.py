"""An image's container without an engine: its files, a network, processes and mounts of its own, and its user.

`python3 -m tests.container SPEC` is what runs in it first, as process 1; it ends by becoming the container's command.
"""

import ctypes
import fcntl
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import tarfile
import time
from pathlib import Path
from typing import IO, Any, Self

HERE = Path(__file__).resolve().parent
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1
PR_SET_PDEATHSIG = 1
READY_SECONDS = 60


def unpack(archive: Path, folder: Path) -> dict[str, Any]:
    """Unpacks an image's files into the folder, and returns what an engine is told."""
    with tarfile.open(archive) as image:
        def blob(name: str) -> IO[bytes]:
            content = image.extractfile(name)
            assert content, f"the image has no {name}"
            return content

        (manifest,) = json.load(blob("manifest.json"))
        for name in manifest["Layers"]:
            with tarfile.open(fileobj=blob(name)) as layer:
                # Keep modes and owners. Debian 12's Python has no `filter` argument.
                layer.extraction_filter = lambda member, _: member
                layer.extractall(folder, numeric_owner=True)
        config: dict[str, Any] = json.load(blob(manifest["Config"]))["config"]
        return config


class Container:
    """A container of an unpacked image. `with` starts it, and kills it where `stop` has not.

    `mounts` and the writable `volumes` are folders of the host, by where they lie in it. With `network` it is in the network of
    that process.
    """

    def __init__(self, root: Path, config: dict[str, Any], data: Path, environment: dict[str, str] | None = None, *,
                 mounts: dict[str, Path] | None = None, network: int | None = None, names: str = "127.0.0.1 weir broker",
                 volumes: dict[str, Path] | None = None, host_name: str | None = None, read_only: bool = True):
        self.root, self.config, self.log, self.network = root, config, data.with_suffix(".log"), network
        self.environment = dict(each.split("=", 1) for each in config["Env"]) | (environment or {})
        (volume,) = config["Volumes"]
        # The names that other containers would have for this one.
        hosts = data.with_suffix(".hosts")
        hosts.write_text(f"127.0.0.1 localhost\n::1 localhost\n{names}\n")
        for inside in (mounts or {}) | (volumes or {}):
            (root / inside.lstrip("/")).mkdir(parents=True, exist_ok=True)
        self.spec = {
            "hosts": str(hosts), "mounts": {inside: str(folder) for inside, folder in (mounts or {}).items()},
            "volumes": {inside: str(folder) for inside, folder in (volumes or {}).items()}, "host_name": host_name,
            "root": str(root), "user": int(config["User"]), "folder": config["WorkingDir"], "volume": volume,
            "data": str(data), "environment": self.environment, "command": config["Entrypoint"] + config["Cmd"],
            "read_only": read_only,
        }
        self.process: subprocess.Popen[bytes]

    def __enter__(self) -> Self:
        network = ["nsenter", f"--target={self.network}", "--net"] if self.network else ["unshare", "--net"]
        command = ["setpriv", "--pdeathsig", "KILL", *network,
                   "unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child",
                   sys.executable, "-m", "tests.container", json.dumps(self.spec)]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, cwd=HERE.parent, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def first(self) -> int:
        """The container's process 1, as the host numbers it."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        return int(children[0])

    def run(self, *command: str, text: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command of the image in the container, as `docker exec -i` does."""
        user = str(self.spec["user"])
        inside = ["nsenter", "--target", str(self.first()), "--mount", "--net", "--pid", "--root", "--wd",
                  "--setuid", user, "--setgid", user, *command]
        done = subprocess.run(inside, input=text, env=self.environment, text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=READY_SECONDS, check=False)
        # A notice that depends on the machine's load.
        done.stdout = re.sub(r"(?m)^weir: still connecting to .*\n", "", done.stdout)
        if check and done.returncode:
            raise AssertionError(f"{' '.join(command)} ended with {done.returncode}: {done.stdout}\n{self.said()}")
        return done

    def health(self) -> int:
        """The exit status of the image's health check."""
        kind, *command = self.config["Healthcheck"]["Test"]
        assert kind == "CMD"
        return self.run(*command, check=False).returncode

    def await_health(self) -> None:
        """Waits until the health check is content."""
        end = time.monotonic() + READY_SECONDS
        while "weir ready" not in self.said() or self.health() != 0:
            if self.process.poll() is not None or time.monotonic() > end:
                raise AssertionError(f"the container does not become healthy:\n{self.said()}")
            time.sleep(0.1)

    def stop(self) -> int:
        """Asks process 1 to end, as `docker stop` does, and returns its exit status."""
        os.kill(self.first(), getattr(signal, self.config["StopSignal"]))
        return self.process.wait(timeout=READY_SECONDS)

    def said(self) -> str:
        """What the container has printed."""
        return self.log.read_text()


def loopback_up() -> None:
    """A new network has a loopback device that is down."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        request = bytearray(struct.pack("16sH22x", b"lo", 0))
        fcntl.ioctl(any_socket, SIOCGIFFLAGS, request)
        flags = struct.unpack_from("H", request, 16)[0]
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", flags | IFF_UP))


def become(spec: dict[str, Any]) -> None:
    """Makes the namespaces what the image expects, and starts its command."""
    root, data = spec["root"], spec["data"]
    libc = ctypes.CDLL(None)
    loopback_up()
    if spec["host_name"]:
        socket.sethostname(spec["host_name"])
    for mount in (
        ["--make-rprivate", "/"],
        ["--bind", root, root],
        ["-o", "remount,bind," + ("ro" if spec["read_only"] else "rw"), root],
        ["--bind", spec["hosts"], root + "/etc/hosts"],
        ["--bind", data, root + spec["volume"]],
        *(["--bind", folder, root + inside] for inside, folder in spec["volumes"].items()),
        *(["--bind", "--mkdir", "-o", "ro", folder, root + inside] for inside, folder in spec["mounts"].items()),
        ["-t", "proc", "proc", root + "/proc"],
        ["--bind", "/dev", root + "/dev"],
        ["-t", "tmpfs", "shm", root + "/dev/shm"],
    ):
        subprocess.run(["mount", *mount], check=True)
    os.chroot(root)
    os.chdir(spec["folder"])
    os.setgroups([])
    os.setgid(spec["user"])
    os.setuid(spec["user"])
    # Not before: another user forgets it.
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    os.execvpe(spec["command"][0], spec["command"], spec["environment"])


if __name__ == "__main__":
    become(json.loads(sys.argv[1]))
