"""Seeded tables go through Debezium into views. Both sides answer the same queries, and an export has the original's types."""

import os
import re
from contextlib import ExitStack, chdir
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

import psycopg
import tool
from connect import Worker
from harness import databases
from harness.brokers import COMMON, Weir
from imported import Servers
from servers import PASSWORD, Postgres
from tool import SECONDS, call, same, until
from typed_queries import differences, queries
from typed_tables import TYPES, Table, orders, quoted, random_table

SEEDS = range(int(os.environ.get("WEIR_COMPAT_SEEDS", "2")))
QUERIES_PER_COLUMN = 4
# Avro allows only letters, digits and underscores in a name.
NAMES = ["value", "key", "timestamp", "offset", "partition", "select", "primary", "MixedCase"]
EXACT = {"skipped.operations": "none", "column.propagate.source.type": ".*", "interval.handling.mode": "string"}
FLATTEN = {"transforms": "flatten", "transforms.flatten.type": "io.debezium.transforms.ExtractNewRecordState",
           "transforms.flatten.delete.tombstone.handling.mode": "rewrite"}
OPTIONS = {"json": ["--unwrap=debezium"], "avro": ["--unwrap=debezium", "--format=schema"],
           "flat": ["--unwrap=connect", "--format=schema", "--upsert"]}
MEASURES = ["--group-by=shop", "--sum=total", "--sum=shipping", "--min=placed_at", "--max=total"]


class Pipeline:
    """One connector for each of `OPTIONS`, which captures the tables whose name begins with its own."""

    def __init__(self, stack: ExitStack) -> None:
        Path("typed").mkdir()
        with chdir("typed"):
            broker = stack.enter_context(Weir(Path("broker").resolve(), COMMON))
            database = Postgres(stack, databases.UNPACKED, "wal_level=logical")
            database.ask("""create database typed template template0 locale 'C.UTF-8';
                            \\connect typed
                            create publication dbz_publication for all tables""")
            [admin] = re.findall(r"admin=(\S+)", broker.ready.read_text())
            avro = {f"{part}.converter{name}": value for part in ("key", "value")
                    for name, value in {"": "weir.compat.AvroConverter", ".registry": f"http://{admin}"}.items()}
            connectors = {name: EXACT | settings | {"database.dbname": "typed", "table.include.list": f"public.{name}_.*(?<!_back)"}
                          for name, settings in {"json": {}, "avro": avro, "flat": avro | FLATTEN}.items()}
            self.worker = Worker(stack, broker.bootstrap, database, connectors)
        weir, postgres = (stack.enter_context(psycopg.connect(host="127.0.0.1", port=port, user="ana", password=PASSWORD,
                                                              dbname=name, autocommit=True, client_encoding="UTF8"))
                          for port, name in ((broker.bootstrap.rsplit(":", 1)[1], "weir"), (database.port, "typed")))
        self.servers = Servers(tool.BINARY, broker.bootstrap, weir, postgres)

    def change(self, table: Table, statements: str) -> None:
        """Runs statements, the last of which must change the number of rows, and waits for the view to have as many."""
        self.servers.postgres.execute(statements)
        count = len(self.servers.postgres.execute(f"select 1 from {table.name}").fetchall())
        until(f"{table.name} has {count} rows", lambda: self.worker.check() or len(tool.rows(table.name)) == count, pause=0.3)


def check(pipeline: Pipeline, connector: str) -> str:
    """Each view is created on an empty topic, so all its types come from the brokers."""
    os.environ["WEIR_BOOTSTRAP"] = pipeline.servers.bootstrap
    # Debezium cannot send NaN as a decimal, or all of PostgreSQL's years.
    tables = [orders(), *(random_table(seed, edges=False, odd_names=NAMES) for seed in SEEDS)]
    tables = [replace(table, name=f"{connector}_{table.name}", rows=_without_trailing_zeros(table)) for table in tables]
    servers, found, count = pipeline.servers, [], 0
    for seed, table in enumerate(tables):
        topic = f"{connector}.public.{table.name}"
        call("topic", "create", topic, "--partitions=1")
        call("view", "create", table.name, "--from", topic, "--partitions=2", *OPTIONS[connector])
        call("view", "wait", table.name, f"--max-wait={SECONDS}s")
        pipeline.change(table, f"{table.create_sql()}; {table.insert_sql()}")
        if seed == 0:
            found += _evolve(pipeline, connector, table)
        key = ", ".join(map(quoted, table.key))
        pipeline.change(table, f"delete from {table.name} where ({key}) in (select {key} from {table.name} limit 2)")
        statements = queries(table, seed, QUERIES_PER_COLUMN)
        found += differences(servers.weir, servers.postgres, statements)
        count += len(statements)
        if connector == "flat":
            # Flattening adds this field. It becomes the last column on both sides.
            servers.postgres.execute(f"alter table {table.name} add __deleted text")
            others = tool.setting(table.name, "kv.columns").replace(" __deleted text,", "")
            call("config", "set", f"kv.columns={others}, __deleted text", "--topic", table.name)
        found += servers.export_differences(table.name, list(table.columns), table.key)
    Path(f"typed/{connector}-differences.txt").write_text("\n".join(found))
    same(found, [])
    return f"{count} queries and the exports of {len(tables)} tables agree"


def _without_trailing_zeros(table: Table) -> list[dict[str, object]]:
    """Debezium drops them from a `numeric` without a scale."""
    names = [name for name, it in table.columns.items() if it.sql == "numeric"]
    return [row | {name: f"{Decimal(str(row[name])).normalize():f}" for name in names if row[name]} for row in table.rows]


def _evolve(pipeline: Pipeline, connector: str, table: Table) -> list[str]:
    """Aggregates of the topic and of its view follow updates, deletes, new types and TRUNCATE."""
    servers, name, found = pipeline.servers, table.name, []
    # The format and the envelope of the topic are detected.
    aggregates = {f"{name}_by_topic": f"{connector}.public.{name}", f"{name}_by_view": name}
    for view, source in aggregates.items():
        call("view", "create", view, "--from", source, "--upsert", *MEASURES)
    steps = [f"""update {name} set shop = 'moved', total = total + 0.07 where id % 3 = 0; update {name} set id = 100 where id = 1;
                 delete from {name} where shop = 'shop 2' or id < 4""",
             f"""alter table {name} add due date, alter value type bigint, alter total type numeric(15,2);
                 update {name} set due = date '2026-05-01' + id::int, value = 5000000000, total = total + 1e12 where id > 50;
                 delete from {name} where id = 59"""]
    # ExtractNewRecordState drops a TRUNCATE.
    if connector != "flat":
        steps.insert(1, f"truncate {name}; {table.insert_sql()}")
    for statements in steps:
        pipeline.change(table, statements)
        for view in aggregates:
            call("view", "wait", view, f"--max-wait={SECONDS}s")
            servers.postgres.execute(f"""create view {view} as select shop, count(*), sum(total) sum_total,
                sum(shipping) sum_shipping, min(placed_at) min_placed_at, max(total) max_total from {name} group by shop""")
            query = f"select shop, count, sum_total, sum_shipping, min_placed_at, max_total from {view}"
            found += differences(servers.weir, servers.postgres, [query])
            servers.postgres.execute(f"drop view {view}")
    table.columns |= {"due": TYPES["date"]}
    table.rows = [row | {"due": "2026-06-25"} for row in table.rows]
    return found
