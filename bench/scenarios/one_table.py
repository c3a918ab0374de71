"""A broker on the loopback address with one large table. Linux only."""

import os
import random
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

RELEASE = Path(__file__).resolve().parents[2] / "target/release/weir"
WORDS = "tea order late delivered please call the door before noon thanks gift wrap second floor left".split()


def process_cpu(pid: int) -> float:
    """The CPU seconds of a process so far. The clock's id is what clock_getcpuclockid(3) returns on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


@dataclass(frozen=True)
class Cost:
    """What one command took."""

    seconds: float
    tool: float
    broker: float
    memory_mib: float


@dataclass(frozen=True)
class Broker:
    """A broker that runs."""

    weir: Path
    address: str
    pid: int

    def cpu(self) -> float:
        """Its seconds of CPU so far."""
        return process_cpu(self.pid)

    def run(self, *words: str, given: Path = Path(os.devnull)) -> Cost:
        """Runs a tool."""
        before, begun = self.cpu(), time.monotonic()
        with given.open("rb") as source, tempfile.TemporaryFile() as said:
            tool = subprocess.Popen([self.weir, *words, "-b", self.address], stdin=source, stdout=said, stderr=said)
            _, tool.returncode, usage = os.wait4(tool.pid, 0)
            if tool.returncode != 0:
                said.seek(0)
                raise SystemExit(f"weir {' '.join(words)} has failed: {said.read().decode()}")
        return Cost(time.monotonic() - begun, usage.ru_utime + usage.ru_stime, self.cpu() - before, usage.ru_maxrss / 1024)


@contextmanager
def serve(weir: Path, folder: Path, *options: str) -> Iterator[Broker]:
    """Starts a broker, and ends it."""
    command = [str(weir), "serve", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir", str(folder / "data")]
    with subprocess.Popen([*command, *options], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout
            ready = dict(word.split("=", 1) for word in process.stdout.readline().split() if "=" in word)
            yield Broker(weir, ready["kafka"], process.pid)
        finally:
            process.kill()


def write_rows(file: Path, count: int) -> int:
    """Rows of nine fields, the same each time, as `weir produce` takes them. Gives the bytes of their keys and values."""
    pick = random.Random(1)
    notes = [" ".join(pick.choices(WORDS, k=8)) for _ in range(50_000)]
    with file.open("w") as rows:
        for number in range(count):
            bits = pick.getrandbits(64)
            rows.write(f'user-{number}\t{{"name":"User {number}","email":"user{bits % 10**8}@example.com","city":"City {bits % 199}",'
                       f'"age":{bits % 83},"balance":{bits % 9973}.{bits % 97:02},"active":{"true" if bits >> 63 else "false"},'
                       f'"created":{1_700_000_000_000 + (bits >> 31)},"tags":["{WORDS[bits >> 8 & 15]}","{WORDS[bits >> 12 & 15]}"],'
                       f'"note":"{notes[(bits >> 16) % len(notes)]}"}}\n')
    return file.stat().st_size - 2 * count


def fill(broker: Broker, folder: Path, count: int) -> int:
    """Makes the table `users` of such rows. Gives the bytes of their keys and values."""
    size = write_rows(folder / "rows", count)
    broker.run("topic", "create", "users", "-c", "cleanup.policy=compact", "-c", "kv.enable=true")
    broker.run("produce", "users", "-K", "\t", given=folder / "rows")
    (folder / "rows").unlink()
    print(f"{count:,} rows, {size / 1e6:.0f} MB of keys and values\n", flush=True)
    return size
