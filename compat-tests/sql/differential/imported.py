"""Imports seeded tables from PostgreSQL, compares queries on both sides with and without indexes, and exports them back.

WEIR_POSTGRES is the connection string of a database with the locale C.UTF-8; with_postgres.py provides one.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass

import psycopg

from answers import ask
from typed_queries import differences, queries
from typed_tables import TYPES, Table, orders, quoted, random_table

MAX_INDEXES = 8
DEFINITION = """select attname, format_type(atttypid, atttypmod), array_position(indkey::int2[], attnum)
    from pg_attribute join pg_index on indrelid = attrelid and indisprimary
    where attrelid = '{}'::regclass and attnum > 0 and attname not in ('_rest', '_expires')"""


@dataclass
class Servers:
    """Both servers, and the command that moves rows between them."""

    binary: str
    bootstrap: str
    weir: psycopg.Connection
    postgres: psycopg.Connection

    def run(self, *arguments: str, stdin: bytes = b"") -> bytes:
        """Runs `weir`, which must succeed."""
        variables = os.environ | {"WEIR_BOOTSTRAP": self.bootstrap, "WEIR_DATABASE_PASSWORD": self.postgres.info.password}
        done = subprocess.run([self.binary, *arguments], input=stdin, capture_output=True, env=variables)
        assert done.returncode == 0, f"{arguments}: {done.stderr.decode()}"
        return done.stdout

    def transfer(self, verb: str, table: str, *options: str) -> None:
        """Imports from PostgreSQL, or exports to it."""
        info = self.postgres.info
        self.run("kv", verb, table, f"postgres://{info.user}@{info.host}:{info.port}/{info.dbname}?sslmode=disable", *options)

    def export_differences(self, table: str, columns: list[str], key: list[str]) -> Iterator[str]:
        """Exports a table, and compares the copy's types, key and rows with the original's. A strict table needs no `key`.

        Otherwise, key and opaque columns must be bigint or text in the copy, and are cast back before the comparison.
        """
        self.transfer("export", table, "--table", f"{table}_back", *(f"--key={name}" for name in key))
        # The columns of --key come first.
        definition = f"{DEFINITION} order by {'3, attnum' if key else 'attnum'}"
        source, target = (self.postgres.execute(definition.format(name)).fetchall() for name in (table, f"{table}_back"))
        loose = key + [name for name, sql, _ in source if key and sql in TYPES and TYPES[sql].family == "opaque"]
        expected = [(name, loose_type(sql) if name in loose else sql, place) for name, sql, place in source]
        if target != expected:
            yield f"the export of {table} has the columns {target}, not {expected}"
        casts = {name: f"::{sql}" for name, sql, _ in source if name in loose}
        selected = ", ".join(quoted(name) + casts.get(name, "") for name in columns)
        original, copy = (ask(self.postgres, "UTC", f"select {selected} from {name}") for name in (table, f"{table}_back"))
        if original != copy or not original.rows:
            yield f"the export of {table} differs: {copy.message} {sorted(set(original.rows) ^ set(copy.rows), key=repr)[:4]}"


def loose_type(sql: str) -> str:
    """The exported type of a key or an opaque column, if the table is not strict."""
    return "bigint" if sql in ("integer", "bigint") else "text"


def check_table(servers: Servers, table: Table, seed: int, per_column: int | None) -> Iterator[str]:
    """Tables with an even seed are strict."""
    servers.postgres.execute(f"{table.create_sql()}; {table.insert_sql()}")
    servers.transfer("import", table.name, "--partitions", str(1 + seed % 3), *["--strict"] * (seed % 2 == 0))
    statements = queries(table, seed, per_column)
    if seed % 2 == 0 and all(it.family != "opaque" for it in table.columns.values()):
        statements.append(f"select * from {table.name}")
    yield from differences(servers.weir, servers.postgres, statements, ["UTC", "America/New_York"][seed % 2])

    indexes = [quoted(name) for name, it in table.columns.items() if it.family not in ("json", "array", "opaque")][:MAX_INDEXES]
    servers.run("topic", "alter", table.name, "--set", f"kv.indexes={','.join(indexes)}")
    filtered = [query for query in statements if " where " in query or " limit " in query]
    yield from (f"with indexes, {it}" for it in differences(servers.weir, servers.postgres, filtered))

    key = table.key if seed % 2 else []
    yield from servers.export_differences(table.name, list(table.columns), key)
    # The copy replaces the rows, so the next export shows what Parquet has changed.
    servers.run("kv", "import", table.name, "-", stdin=servers.run("kv", "export", table.name, "-", "--format", "parquet"))
    yield from (f"after Parquet, {it}" for it in servers.export_differences(table.name, list(table.columns), key))


def check_evolution(servers: Servers) -> Iterator[str]:
    """New and wider columns reach the declaration, and then the exported table."""
    steps = {"id name price": """create table evolving (id integer primary key, name varchar(3), price numeric(4,1));
                                 insert into evolving values (1, 'tea', 1.5)""",
             "id name price due": """alter table evolving alter id type bigint, alter name type varchar(9),
                                     alter price type numeric(9,3), add due date;
                                     insert into evolving values (5000000000, 'coffee', 12345.678, null)"""}
    for columns, statements in steps.items():
        servers.postgres.execute(statements)
        servers.transfer("import", "evolving")
        yield from differences(servers.weir, servers.postgres, [f"select {columns.replace(' ', ', ')} from evolving"])
        yield from servers.export_differences("evolving", columns.split(), ["id"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the weir command")
    parser.add_argument("bootstrap", help="Weir's host and port")
    parser.add_argument("--seeds", type=int, nargs=2, default=(0, 2), metavar=("FIRST", "END"))
    parser.add_argument("--per-column", type=int, help="the number of queries for each column [default: all]")
    options = parser.parse_args()
    host, port = options.bootstrap.rsplit(":", 1)
    with (psycopg.connect(host=host, port=port, user="ana", autocommit=True, client_encoding="UTF8") as weir,
          psycopg.connect(os.environ["WEIR_POSTGRES"], autocommit=True, client_encoding="UTF8") as postgres):
        servers = Servers(options.binary, options.bootstrap, weir, postgres)
        checks = [check_table(servers, orders(), 0, None), check_evolution(servers)]
        checks += [check_table(servers, random_table(seed), seed, options.per_column) for seed in range(*options.seeds)]
        count = 0
        for difference in (it for check in checks for it in check):
            print(difference, flush=True)
            count += 1
    print(f"{len(checks)} tables, {count} differences")
    sys.exit(count > 0)


if __name__ == "__main__":
    main()
