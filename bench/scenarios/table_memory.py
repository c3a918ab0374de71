"""Measures the table memory of each broker for the same indexed table on three brokers and on six. Linux only."""

import argparse
import json
import sys
import tempfile
from pathlib import Path

from local_cluster import cluster, get, metric
from one_table import RELEASE, write_rows


def main() -> None:
    """Loads the table into each cluster, and queries it through every broker, which loads all replicas."""
    parser = argparse.ArgumentParser(prog="bench/run.py table-memory", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=480_000)
    options = parser.parse_args()
    print("| Brokers | Largest, MiB | Mean, MiB |\n|---:|---:|---:|")
    with tempfile.TemporaryDirectory() as name:
        rows = Path(name, "rows")
        write_rows(rows, options.rows)
        for size in (3, 6):
            with cluster(options.weir, Path(name, f"cluster-{size}"), size) as running:
                brokers = running.brokers()
                first = next(iter(brokers))
                first.run("kv", "create", "users", "--partitions=24", "--replication-factor=3")
                first.run("produce", "users", "-K", "\t", given=rows)
                first.run("kv", "add-index", "users", "age")
                for broker in brokers:
                    count = json.loads(get(broker.address, "/kv/users?count&where=age%3E=0"))["count"]
                    if count != options.rows:
                        sys.exit(f"{broker.address} counts {count} rows")
                sizes = [metric(admin, "weir_tables_memory_bytes") / 2**20 for admin in brokers.values()]
                print(f"| {size} | {max(sizes):.1f} | {sum(sizes) / size:.1f} |", flush=True)


if __name__ == "__main__":
    main()
