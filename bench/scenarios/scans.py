"""Measures scans, random reads and an index build over HTTP, on the same rows stored with each codec, beside DuckDB.

Times are CPU seconds of the broker or of DuckDB. All results must agree. It needs the Python package `duckdb`, and Linux.
"""

import argparse
import json
import random
import statistics
import tempfile
import time
from collections.abc import Callable
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import duckdb
from one_table import RELEASE, Broker, serve, write_rows

CODECS = ["none", "lz4", "zstd"]
FILTER = "scan=true&where=age%3E18"
READS = 20_000


def get(connection: HTTPConnection, path: str) -> Any:
    """The JSON response to a request that must succeed."""
    connection.request("GET", f"/kv/{path}")
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise SystemExit(f"{path}: {response.status} {body.decode()}")
    return json.loads(body)


def workloads(connection: HTTPConnection, table: str, rows: int) -> dict[str, Callable[[], object]]:
    """The requests to measure on one table."""
    keys = random.Random(1).choices(range(rows), k=READS)
    return {
        "filtered count": lambda: get(connection, f"{table}?{FILTER}&count")["count"],
        "group-by": lambda: get(connection, f"{table}?{FILTER}&group=city&sum=age")["groups"],
        f"{READS:,} random reads": lambda: [get(connection, f"{table}/user-{key}") for key in keys],
    }


def in_duckdb(lines: Path, workload: str) -> object:
    """The same query on a database that has read nothing yet."""
    with duckdb.connect(config={"threads": 1}) as database:
        database.execute("set enable_progress_bar = false")
        if workload == "filtered count":
            return database.execute("select count(*) from read_json(?) where age > 18", [str(lines)]).fetchall()[0][0]
        query = "select city, count(*), sum(age) from read_json(?) where age > 18 group by city order by city"
        return [list(row) for row in database.execute(query, [str(lines)]).fetchall()]


def measure(name: str, sides: dict[str, tuple[Callable[[], object], Callable[[], float]]], runs: int) -> None:
    """Runs the sides in turn, each with its own CPU clock. Prints the median, and in parentheses the first run."""
    costs: dict[str, list[float]] = {side: [] for side in sides}
    for _ in range(runs + 1):
        results = []
        for side, (run, cpu) in sides.items():
            before = cpu()
            results.append(run())
            costs[side].append(cpu() - before)
        if any(result != results[0] for result in results):
            raise SystemExit(f"{name}: the results differ")
    cells = [f"{statistics.median(later):.2f} ({first:.2f})" for first, *later in costs.values()]
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


def load(broker: Broker, rows: Path, codec: str) -> None:
    """Creates a table, named after its codec, that keeps the producer's batches."""
    broker.run("topic", "create", codec, "-c", "cleanup.policy=compact", "-c", "kv.enable=true", "-c", "compression.type=producer")
    broker.run("produce", codec, "-K", "\t", "-z", codec, given=rows)
    broker.run("kv", "get", codec, "user-0")


def main() -> None:
    """Loads the tables and measures."""
    parser = argparse.ArgumentParser(prog="bench/run.py scans", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--codecs", nargs="+", default=CODECS)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, serve(options.weir, Path(name)) as broker:
        rows, lines = Path(name, "rows"), Path(name, "rows.jsonl")
        write_rows(rows, options.rows)
        with rows.open() as source, lines.open("w") as values:
            values.writelines(line.partition("\t")[2] for line in source)
        for codec in options.codecs:
            load(broker, rows, codec)
        connection = HTTPConnection(broker.address)
        tables = {codec: workloads(connection, codec, options.rows) for codec in options.codecs}
        print(f"| {options.rows:,} rows | {' | '.join(tables)} | DuckDB {duckdb.__version__} |\n|---|{'---:|' * (len(tables) + 1)}")
        for workload in tables[options.codecs[0]]:
            sides: dict[str, tuple[Callable[[], object], Callable[[], float]]]
            sides = {codec: (table[workload], broker.cpu) for codec, table in tables.items()}
            if "reads" not in workload:
                sides["DuckDB"] = (partial(in_duckdb, lines, workload), time.process_time)
            measure(workload, sides, options.runs)
        builds = []
        for codec in tables:
            before = broker.cpu()
            broker.run("kv", "add-index", codec, "email")
            get(connection, f"{codec}?where=email=%27none%27&count")
            builds.append(f"{broker.cpu() - before:.2f}")
        print(f"| index build, once | {' | '.join(builds)} |")


if __name__ == "__main__":
    main()
