"""Shows a standalone broker's start time and disk use after a number of metadata changes, beside an older build. Linux only.

A change sets `retention.ms` of one of 100 topics. The metadata therefore keeps its size, and only its history grows.
"""

import argparse
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

RELEASE = Path(__file__).resolve().parents[2] / "target/release/weir"
TOPICS = [f"orders.eu-central-1.shard-{number:03}" for number in range(100)]
SMALL = ["metadata.log.max.record.bytes.between.snapshots=1048576", "metadata.max.retention.bytes=2097152"]
CREATE_TOPICS, INCREMENTAL_ALTER_CONFIGS, TOPIC_RESOURCE = 19, 44, 2
STARTS = 3


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def call(connection: socket.socket, api: int, version: int, body: bytes) -> bytes:
    """Sends a request, and returns the response after its correlation id and throttle time."""
    frame = struct.pack(">hhi", api, version, 0) + string("bench") + body
    connection.sendall(struct.pack(">i", len(frame)) + frame)
    with connection.makefile("rb") as reader:
        (size,) = struct.unpack(">i", reader.read(4))
        return reader.read(size)[8:]


def expect(response: bytes, results: list[bytes]) -> None:
    """Requires a response that consists of these results, in any order."""
    if len(response) != 4 + sum(map(len, results)) or not all(result in response for result in results):
        raise SystemExit(f"the broker refused a request: {response[:300]!r}")


def create_topics(connection: socket.socket) -> None:
    topics = b"".join(string(topic) + struct.pack(">ihii", 1, 1, 0, 0) for topic in TOPICS)
    response = call(connection, CREATE_TOPICS, 2, struct.pack(">i", len(TOPICS)) + topics + struct.pack(">i?", 60_000, False))
    expect(response, [string(topic) + struct.pack(">hh", 0, -1) for topic in TOPICS])


def change_topics(connection: socket.socket, retention_ms: int) -> None:
    change = struct.pack(">i", 1) + string("retention.ms") + b"\0" + string(str(retention_ms))
    resources = [bytes([TOPIC_RESOURCE]) + string(topic) for topic in TOPICS]
    body = struct.pack(">i", len(TOPICS)) + b"".join(resource + change for resource in resources) + b"\0"
    expect(call(connection, INCREMENTAL_ALTER_CONFIGS, 0, body), [struct.pack(">hh", 0, -1) + resource for resource in resources])


@contextmanager
def serve(weir: Path, data: Path, settings: list[str]) -> Iterator[tuple[tuple[str, int], float]]:
    """Runs a broker, and stops it cleanly. Yields its address and the seconds until its ready line."""
    command = [str(weir), "serve", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir", str(data)]
    command += [word for setting in settings for word in ("--set", setting)]
    begun = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout
            ready = dict(word.split("=", 1) for word in process.stdout.readline().split() if "=" in word)
            seconds = time.monotonic() - begun
            if "kafka" not in ready:
                raise SystemExit(f"{weir} did not start")
            host, _, port = ready["kafka"].rpartition(":")
            yield (host, int(port)), seconds
        finally:
            process.terminate()


def megabytes(directory: Path) -> float:
    return sum(file.stat().st_size for file in directory.iterdir()) / 1e6


def measure(name: str, weir: Path, settings: list[str], counts: list[int], parent: Path | None) -> None:
    """Prints a row for each count. The same data directory ages from one to the next."""
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        data, done = Path(folder) / "data", 0
        for count in sorted(counts):
            with serve(weir, data, settings) as (address, _), socket.create_connection(address, timeout=120) as connection:
                if not done:
                    create_topics(connection)
                while done < count:
                    done += len(TOPICS)
                    change_topics(connection, 604_800_000 + done)
                # The log is trimmed once a second.
                time.sleep(3)
            starts = []
            for _ in range(STARTS):
                with serve(weir, data, settings) as (_, seconds):
                    starts.append(seconds)
            log, journal = megabytes(data / "__cluster_metadata-0"), megabytes(data / "journal")
            print(f"| {name} | {done:,} | {statistics.median(starts) * 1000:,.0f} | {log:.2f} | {journal:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run.py metadata-age", description=__doc__)
    parser.add_argument("old", nargs="?", type=Path, help="an older build to compare with")
    parser.add_argument("--weir", type=Path, default=RELEASE, help="the build to measure")
    parser.add_argument("--changes", type=int, nargs="+", default=[1_000, 1_000_000], help="after how many changes to measure")
    parser.add_argument("--dir", type=Path, help="where to put the data; default: the system's temporary directory")
    args = parser.parse_args()
    print("| broker | changes | start, ms | metadata log, MB | journal, MB |\n|---|---:|---:|---:|---:|")
    if args.old:
        measure("older build", args.old, [], args.changes, args.dir)
    measure("defaults", args.weir, [], args.changes, args.dir)
    measure("snapshot per MiB, 2 MiB kept", args.weir, SMALL, args.changes, args.dir)


if __name__ == "__main__":
    main()
