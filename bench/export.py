#!/usr/bin/env python3
"""Measures `weir kv export` and `import`: bytes of keys and values for each second of CPU, the tool's and the broker's together.

It starts a broker on the loopback address, fills a table, and removes both at its end. Linux alone.
"""

import argparse
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

FORMATS = ("parquet", "csv", "jsonl")
WORDS = "tea order late delivered please call the door before noon thanks gift wrap second floor left".split()
TARGET_MB = 200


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
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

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
def serve(weir: Path, folder: Path) -> Iterator[Broker]:
    """Starts a broker, and ends it."""
    command = [str(weir), "serve", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir", str(folder / "data")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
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


def report(what: str, costs: list[Cost], size: int, file: Path) -> float:
    """Prints the run of middle cost, and gives its MB a second and core."""
    middle = statistics.median_low(cost.tool + cost.broker for cost in costs)
    cost = next(cost for cost in costs if cost.tool + cost.broker == middle)
    rate = size / 1e6 / middle
    print(f"| {what} | {rate:.0f} | {cost.tool:.2f} + {cost.broker:.2f} | {cost.seconds:.2f} | {cost.memory_mib:.0f} | "
          f"{file.stat().st_size / 1e6:.0f} |", flush=True)
    return rate


def main() -> None:
    """Measures each format."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", type=Path, default=Path(__file__).resolve().parent.parent / "target/release/weir")
    parser.add_argument("--rows", type=int, default=2_000_000)
    parser.add_argument("--runs", type=int, default=3, help="of each export")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, serve(options.weir, Path(name)) as broker:
        folder = Path(name)
        size = write_rows(folder / "rows", options.rows)
        broker.run("topic", "create", "users", "-c", "cleanup.policy=compact", "-c", "kv.enable=true")
        broker.run("produce", "users", "-K", "\t", given=folder / "rows")
        (folder / "rows").unlink()
        print(f"{options.rows:,} rows, {size / 1e6:.0f} MB of keys and values\n")
        print("| | MB/s per core | s of CPU, tool + broker | s | tool's MiB | file's MB |\n|---|---|---|---|---|---|")
        rates = []
        for kind in FORMATS:
            file = folder / f"users.{kind}"
            costs = [broker.run("kv", "export", "users", str(file)) for _ in range(options.runs)]
            rates.append(report(f"export, {kind}", costs, size, file))
        file = folder / "users.parquet"
        report("import, parquet", [broker.run("kv", "import", "back", str(file))], size, file)
    print(f"\n{sum(rate >= TARGET_MB for rate in rates)} of {len(rates)} exports reach {TARGET_MB} MB/s per core")


if __name__ == "__main__":
    main()
