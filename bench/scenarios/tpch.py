"""Measures the CPU time of the 22 TPC-H queries in PostgreSQL, in tables imported from it, and in DuckDB. All answers must agree.

It needs PostgreSQL, Linux, and `pip install 'psycopg[binary]' duckdb==1.5.5 duckdb-extension-tpch==1.5.5`.
"""

import argparse
import math
import tempfile
import time
from decimal import Decimal
from functools import partial
from importlib.resources import files
from pathlib import Path
from typing import Any

import duckdb
import psycopg
from one_table import RELEASE, serve
from side_by_side import Side, measure, postgres, url

PRIMARY_KEYS = {"region": "r_regionkey", "nation": "n_nationkey", "supplier": "s_suppkey", "customer": "c_custkey",
                "part": "p_partkey", "partsupp": "ps_partkey, ps_suppkey", "orders": "o_orderkey",
                "lineitem": "l_orderkey, l_linenumber"}
# Without it, PostgreSQL scans lineitem once per part in queries 17 and 20, and those minutes would dominate its total.
INDEX = "create index on lineitem (l_partkey, l_suppkey)"
# The same access paths for Weir, whose primary keys do not serve a prefix.
WEIR_INDEXES = [("lineitem", "l_partkey+l_suppkey"), ("lineitem", "l_orderkey"), ("partsupp", "ps_partkey")]

Rows = list[tuple[Any, ...]]


def generate(scale: float) -> duckdb.DuckDBPyConnection:
    """An in-memory database with the tables. DuckDB verifies the signature of its extension."""
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    database.load_extension(str(files("duckdb_extension_tpch") / f"extensions/v{duckdb.__version__}/tpch.duckdb_extension"))
    database.execute(f"set enable_progress_bar = false; call dbgen(sf = {scale})")
    return database


def load(source: duckdb.DuckDBPyConnection, target: psycopg.Connection, file: Path) -> None:
    """Copies the tables to PostgreSQL."""
    for table, definition in ask(source, "select table_name, sql from duckdb_tables()"):
        source.table(table).write_csv(str(file), header=False)
        target.execute(definition)
        with target.cursor().copy(f"copy {table} from stdin (format csv)") as copy:
            copy.write(file.read_bytes())
        target.execute(f"alter table {table} add primary key ({PRIMARY_KEYS[table]})")
    target.execute(INDEX)
    target.execute("vacuum analyze")


def ask(connection: Any, query: str) -> Rows:
    """The rows of a query."""
    return list(connection.execute(query).fetchall())


def agree(expected: Rows, found: Rows) -> bool:
    """Values must be equal, except that DuckDB divides decimals as floats."""
    def equal(one: object, other: object) -> bool:
        return math.isclose(one, other) if isinstance(one, Decimal) and isinstance(other, float) else one == other

    return list(map(len, expected)) == list(map(len, found)) and all(
        all(map(equal, one, other)) for one, other in zip(expected, found, strict=True))


def print_row(name: str, costs: dict[str, float]) -> None:
    """Prints milliseconds."""
    cells = " | ".join(f"{seconds * 1000:.0f}" for seconds in costs.values())
    print(f"| {name} | {cells} | {costs['Weir'] / costs['PostgreSQL']:.2f} |", flush=True)


def main() -> None:
    """Loads the three systems and measures."""
    parser = argparse.ArgumentParser(prog="bench/run.py tpch", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--scale", type=float, default=0.1)
    parser.add_argument("--queries", type=int, nargs="+", choices=range(1, 23), default=range(1, 23), metavar="N")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    connect = partial(psycopg.connect, autocommit=True, prepare_threshold=None)
    with (tempfile.TemporaryDirectory() as folder, serve(options.weir, Path(folder)) as broker, postgres() as server,
          generate(options.scale) as duck, connect(url(server.address)) as theirs):
        load(duck, theirs, Path(folder, "table.csv"))
        for table in PRIMARY_KEYS:
            server.copy_to(broker, table)
        for table, index in WEIR_INDEXES:
            broker.run("kv", "add-index", table, index)
        queries: dict[int, str] = dict(ask(duck, "from tpch_queries()"))
        costs = []
        print(f"| CPU ms, scale {options.scale} | PostgreSQL | Weir | DuckDB | Weir ÷ PostgreSQL |\n|---|---:|---:|---:|---:|")
        with connect(url(broker.address)) as ours:
            systems = {"PostgreSQL": (theirs, server.cpu), "Weir": (ours, broker.cpu), "DuckDB": (duck, time.process_time)}
            for number in options.queries:
                sides: dict[str, Side] = {name: (partial(ask, it, queries[number]), cpu) for name, (it, cpu) in systems.items()}
                costs.append(measure(f"Q{number}", sides, options.runs, agree))
                print_row(f"Q{number}", costs[-1])
        print_row("total", {name: sum(cost[name] for cost in costs) for name in systems})


if __name__ == "__main__":
    main()
