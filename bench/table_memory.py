#!/usr/bin/env python3
"""Measures the table memory of each broker for the same indexed table on three brokers and on six. Linux only.

The figure is `weir_tables_memory_bytes`, which depends neither on the build profile nor on other load.
"""

import argparse
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from one_table import RELEASE, Broker, write_rows

PARTITIONS = 24
READY_SECONDS = 120


@contextmanager
def cluster(weir: Path, folder: Path, size: int) -> Iterator[list[tuple[Broker, str]]]:
    """Starts brokers on the loopback network. Yields each with its admin address."""
    nodes = ",".join(f"{node}@127.42.{size}.{node}:9391" for node in range(1, size + 1))
    (folder / "secret").write_text("the secret of a benchmark cluster")
    with ExitStack() as stack:
        processes = []
        for node in range(1, size + 1):
            command = [str(weir), "serve", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--node-id", str(node),
                       "--cluster", nodes, "--cluster-secret-file", str(folder / "secret"),
                       "--data-dir", str(folder / f"{size}-{node}")]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True))
            stack.callback(process.kill)
            processes.append(process)
        brokers = []
        for process in processes:
            assert process.stdout
            ready = dict(word.split("=", 1) for word in process.stdout.readline().split() if "=" in word)
            brokers.append((Broker(weir, ready["kafka"], process.pid), ready["admin"]))
        yield brokers


def get(address: str, path: str) -> bytes:
    """The body of the first successful response. The index may still be building."""
    deadline = time.monotonic() + READY_SECONDS
    while True:
        connection = HTTPConnection(address)
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
        connection.close()
        if response.status == 200:
            return body
        if time.monotonic() > deadline:
            raise SystemExit(f"{path}: {response.status} {body.decode()}")
        time.sleep(1)


def table_mib(admin: str) -> float:
    """A broker's table memory."""
    lines = get(admin, "/metrics").decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("weir_tables_memory_bytes ")) / 2**20


def main() -> None:
    """Loads the table into each cluster, and queries it through every broker, which loads all replicas."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=480_000)
    options = parser.parse_args()
    print("| Brokers | Largest, MiB | Mean, MiB |\n|---:|---:|---:|")
    with tempfile.TemporaryDirectory() as name:
        rows = Path(name, "rows")
        write_rows(rows, options.rows)
        for size in (3, 6):
            with cluster(options.weir, Path(name), size) as brokers:
                first = brokers[0][0]
                first.run("topic", "create", "users", "-p", str(PARTITIONS), "-r", "3", "-c", "cleanup.policy=compact",
                          "-c", "kv.enable=true")
                first.run("produce", "users", "-K", "\t", given=rows)
                first.run("kv", "add-index", "users", "age")
                for broker, _ in brokers:
                    count = json.loads(get(broker.address, "/kv/users?count&where=age%3E=0"))["count"]
                    if count != options.rows:
                        raise SystemExit(f"{broker.address} counts {count} rows")
                sizes = [table_mib(admin) for _, admin in brokers]
                print(f"| {size} | {max(sizes):.1f} | {sum(sizes) / size:.1f} |", flush=True)


if __name__ == "__main__":
    main()
