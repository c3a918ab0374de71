"""Measures the server's CPU time per lookup with pgbench, in PostgreSQL and in a table imported from it.

It needs PostgreSQL, and Linux. The answers for a sample of the rows must agree.
"""

import argparse
import operator
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from one_table import RELEASE, serve
from side_by_side import Side, measure, postgres, program, url

TABLE = """
create table accounts (id bigint primary key, card bigint, name text, balance numeric(12,2), opened timestamptz);
insert into accounts select n, {rows} + 1 - n, 'User ' || n, n % 99991 / 100.0, to_timestamp(1700000000 + n)
    from generate_series(1, {rows}) n;
create index on accounts (card);
"""
QUERY = "select id, name, balance, opened from accounts where {} = :n;\n"
# The column to search in PostgreSQL and in Weir, and pgbench's protocol.
LOOKUPS = {
    "record key, prepared": ("id", "key", "prepared"),
    "primary key, prepared": ("id", "id", "prepared"),
    "index, prepared": ("card", "card", "prepared"),
    "primary key, unnamed statement": ("id", "id", "extended"),
    "primary key, not prepared": ("id", "id", "simple"),
}


def psql(address: str, script: str) -> str:
    """The output of statements that must succeed."""
    command = [str(program("psql")), "-XqAt", "-v", "ON_ERROR_STOP=1", url(address)]
    return subprocess.check_output(command, input=f"set timezone = 'UTC'; {script}", text=True)


def pgbench(address: str, column: str, protocol: str, options: argparse.Namespace) -> None:
    """Looks up random rows."""
    command = [str(program("pgbench")), "-n", "-f", "-", "-M", protocol, "-c", str(options.clients), "-t", str(options.lookups)]
    script = f"\\set n random(1, {options.rows})\n{QUERY.format(column)}"
    subprocess.check_output([*command, url(address)], input=script, text=True)


def sample(address: str, column: str, rows: int) -> str:
    """The answers for about ten rows."""
    return psql(address, "".join(QUERY.format(column).replace(":n", f"'{n}'") for n in range(1, rows + 1, rows // 10 + 1)))


def main() -> None:
    """Loads both servers and measures."""
    parser = argparse.ArgumentParser(prog="bench/run.py lookups", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--lookups", type=int, default=20_000, help="per client and run")
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, serve(options.weir, Path(folder)) as broker, postgres() as server:
        psql(server.address, TABLE.format(rows=options.rows) + "vacuum analyze;")
        server.copy_to(broker, "accounts")
        broker.run("kv", "add-index", "accounts", "card")
        print("| CPU µs per lookup | PostgreSQL | Weir | Weir ÷ PostgreSQL |\n|---|---:|---:|---:|")
        for name, (theirs, ours, protocol) in LOOKUPS.items():
            expected, found = sample(server.address, theirs, options.rows), sample(broker.address, ours, options.rows)
            if not found or found != expected:
                raise SystemExit(f"{name}: Weir returned\n{found}instead of\n{expected}")
            sides: dict[str, Side] = {"PostgreSQL": (partial(pgbench, server.address, theirs, protocol, options), server.cpu),
                                      "Weir": (partial(pgbench, broker.address, ours, protocol, options), broker.cpu)}
            costs = measure(name, sides, options.runs, operator.eq).values()
            reference, weir = (seconds * 1e6 / (options.lookups * options.clients) for seconds in costs)
            print(f"| {name} | {reference:.0f} | {weir:.0f} | {weir / reference:.2f} |", flush=True)


if __name__ == "__main__":
    main()
