"""What brokers run on: a network namespace and a filesystem each. The kernel removes both when the campaign's process ends.

The campaign and its clients live in one more namespace, which routes between the others and has no way out.
"""

import ctypes
import errno
import os
import shutil
import subprocess
from pathlib import Path

from harness.process import Failure

CLONE_NEWNS = 0x0002_0000
CLONE_NEWNET = 0x4000_0000
CLIENT_PORT = 9092
ADMIN_PORT = 9644
PEER_PORT = 9093
DISK_BYTES = 4 << 30
# A disk is made this much larger than what it holds before it is filled: more than a broker writes meanwhile.
SLACK_BYTES = 16 << 20
# A broker creates its write-ahead ring only if 512 MiB are free.
LOOP_BYTES = 1280 << 20


def _tool(*command: str, lines: list[str] | None = None) -> None:
    done = subprocess.run(command, input="".join(f"{line}\n" for line in lines or []), capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)} failed: {done.stderr.strip()}")


def host(node: int) -> str:
    """The address of a node."""
    return f"10.0.{node}.2"


class Network:
    """Moves this process into new namespaces for network and mounts, and connects one for each node to it."""

    def __init__(self, directory: Path, nodes: list[int]):
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
            raise Failure(f"cannot make namespaces, which needs root: {os.strerror(ctypes.get_errno())}")
        _tool("mount", "--make-rprivate", "/")
        _tool("ip", "link", "set", "lo", "up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        # With this filter a cut of one direction would drop the packets of the other, too.
        for devices in ("all", "default"):
            Path(f"/proc/sys/net/ipv4/conf/{devices}/rp_filter").write_text("0")
        self._namespaces = {node: directory / f"net-{node}" for node in nodes}
        self._rules: set[str] = set()
        for node, namespace in self._namespaces.items():
            namespace.touch()
            _tool("unshare", f"--net={namespace}", "true")
            router = f"10.0.{node}.1"
            _tool("ip", "link", "add", "name", f"node{node}", "type", "veth", "peer", "name", "wire", "netns", str(namespace))
            _tool("ip", "-batch", "-", lines=[f"address add {router}/24 dev node{node}", f"link set node{node} up"])
            _tool(*self.inside(node), "ip", "-batch", "-", lines=[
                "link set lo up", f"address add {host(node)}/24 dev wire", "link set wire up", f"route add default via {router}"])

    def inside(self, node: int) -> list[str]:
        """What stands before a command that is to run on a node."""
        return ["nsenter", f"--net={self._namespaces[node]}"]

    def cut(self, senders: list[int], receivers: list[int], only_dialled: bool = False) -> None:
        """Packets of one direction vanish without a word. Clients still reach all nodes.

        TCP soon stalls both ways then. With `only_dialled` the connections that the receivers have made stay whole, so
        that these are heard for as long as the cut lasts.
        """
        which = f"ipproto 6 dport {PEER_PORT}" if only_dialled else ""
        rules = {f"priority {1 if only_dialled else 2} from {host(sender)} to {host(receiver)} {which} blackhole"
                 for sender in senders for receiver in receivers}
        _tool("ip", "-batch", "-", lines=[f"rule add {rule}" for rule in rules - self._rules])
        self._rules |= rules

    def heal(self) -> None:
        """Ends all cuts."""
        _tool("ip", "-batch", "-", lines=[f"rule delete {rule}" for rule in self._rules])
        self._rules.clear()


class Disk:
    """A filesystem in memory, to be made after the `Network`."""

    def __init__(self, path: Path):
        self.path = path
        path.mkdir(parents=True)
        self._mount()

    def fill(self) -> None:
        """Leaves no free block."""
        self._resize(shutil.disk_usage(self.path).used + SLACK_BYTES)
        with open(self.path / "filler", "ab", buffering=0) as filler:
            try:
                while True:
                    filler.write(bytes(1 << 20))
            except OSError as problem:
                if problem.errno != errno.ENOSPC:
                    raise

    def free(self) -> None:
        """Gives the room back."""
        self._resize(DISK_BYTES)
        (self.path / "filler").unlink()

    def replace(self) -> None:
        """An empty one takes its place."""
        self.remove()
        self._mount()

    def remove(self) -> None:
        """Gives its memory back."""
        _tool("umount", str(self.path))

    def _mount(self) -> None:
        _tool("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(self.path))

    def _resize(self, size: int) -> None:
        _tool("mount", "-o", f"remount,size={size}", str(self.path))


class LoopDisk(Disk):
    """An ext4 filesystem in a sparse file, on which fsync and direct I/O are real."""

    def fill(self) -> None:
        # Blocks that are allocated but not written take no space on the host.
        with open(self.path / "filler", "ab") as filler:
            step = LOOP_BYTES
            while step >= 1024:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, step)
                except OSError as problem:
                    if problem.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def free(self) -> None:
        (self.path / "filler").unlink(missing_ok=True)

    def remove(self) -> None:
        # Another thread may be measuring it.
        _tool("umount", "--lazy", str(self.path))

    def _mount(self) -> None:
        image = self.path.with_suffix(".img")
        _tool("mkfs.ext4", "-q", "-m", "0", str(image), f"{LOOP_BYTES >> 10}k")
        _tool("mount", "-o", "loop", str(image), str(self.path))
        # The kernel frees the file and the loop device with the mount, however the run ends.
        image.unlink()
