"""Views of Debezium's topics are compared with the PostgreSQL tables that they come from."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import tool
from connect import Worker
from harness import databases
from harness.brokers import COMMON, Weir
from servers import Postgres
from tool import SECONDS, call, has, same, until

CONNECTORS = {
    # By default Debezium does not send TRUNCATE.
    "pg": {"skipped.operations": "none"},
    "flat": {"table.include.list": "public.prices", "time.precision.mode": "connect", "transforms": "flatten",
             "transforms.flatten.type": "io.debezium.transforms.ExtractNewRecordState"},
}
PLACEHOLDER = "__debezium_unavailable_value"


class Pipeline:
    """PostgreSQL, Kafka Connect and a broker, after Debezium's snapshot."""

    def __init__(self, stack: ExitStack) -> None:
        self.broker = stack.enter_context(Weir(Path("debezium").resolve(), COMMON))
        os.environ["WEIR_BOOTSTRAP"] = self.broker.bootstrap
        self.database = Postgres(stack, databases.UNPACKED, "wal_level=logical")
        self.database.ask(Path(__file__).with_name("shop.sql").read_text())
        self.worker = Worker(stack, self.broker.bootstrap, self.database, CONNECTORS)

    def create(self, view: str, topic: str, *options: str, unwrap: str = "debezium") -> None:
        """Creates a view after the snapshot has reached its topic."""
        until(f"{topic} exists", lambda: topic in call("topic", "list").stdout.decode().split())
        call("view", "create", view, "--from", topic, "--unwrap", unwrap, *options)
        call("view", "wait", view, f"--max-wait={SECONDS}s")

    def await_equal(self, view: str, table: str) -> int:
        """Waits until the view equals the table, and returns the number of rows. PostgreSQL parses and compares the view's JSON."""
        differences: list[list[str]] = []

        def is_equal() -> bool:
            self.worker.check()
            call("view", "wait", view, f"--max-wait={SECONDS}s")
            rows = ",".join(line.split("\t")[1] for line in call("kv", "scan", view).stdout.decode().splitlines())
            differences[:] = self.database.ask(f"""
                with ours as (select * from jsonb_populate_recordset(null::{table}, $json$[{rows}]$json$))
                select 'only in the view', left(it::text, 400) from (table ours except all table {table}) it
                union all select 'only in the table', left(it::text, 400) from (table {table} except all table ours) it""")
            return not differences

        try:
            until(f"{view} equals {table}", is_equal, pause=0.5)
        except AssertionError as problem:
            raise AssertionError(f"{problem}; {len(differences)} differences: {differences[:1] + differences[-1:]}") from None
        return int(self.database.one(f"select count(*) from {table}"))


def equals_database(pipeline: Pipeline) -> str:
    """The snapshot, inserts, updates, a key change, deletes and a new column; the broker is killed in between."""
    database = pipeline.database
    pipeline.create("customers", "pg.public.customers", "--partitions=3")
    pipeline.create("stock", "pg.public.stock")
    same(pipeline.await_equal("customers", "customers"), 302)
    same(_get("customers", "7"),
         '{"id":7,"name":"Åsa \\"7\\"","active":false,"balance":-114814813781481409.1481481377,"ratio":1,'
         '"score":2.3333333333333335,"born":"1969-06-08","opens":"09:30:07.000007","seen":"1969-12-31T23:07:07.000007",'
         '"seen_ms":"2026-05-01T00:00:00.007","paid":"2026-05-01T07:30:10.500000Z","token":"8f14e45f-ceea-167a-5a36-dedd4bea2543",'
         '"profile":{"rate": 1.10, "tags": [7]},"holidays":["2026-05-01",null]}')
    has(_get("customers", "9007199254740993"), '"name":"nulls"')

    database.ask("""insert into customers select (customer(id)).* from generate_series(301, 600) id;
                    update customers set balance = -balance, seen = seen + interval '1 day' where id % 3 = 0;
                    update customers set id = 1007 where id = 7;
                    delete from customers where id % 10 = 0;
                    update stock set amount = 5 where shop = 'a/b'; delete from stock where shop = 'c'""")
    # The kill comes while Debezium is sending, or soon after.
    until("the first insert arrives", lambda: _kv_get("customers", "301").returncode == 0)
    pipeline.broker.kill()
    database.ask("""insert into customers select (customer(id)).* from generate_series(10, 100, 10) id;
                    delete from customers where id % 10 = 1;
                    alter table customers add city text; update customers set city = 'Oslo' where id % 4 = 0""")
    pipeline.broker.start()

    count = pipeline.await_equal("customers", "customers")
    pipeline.await_equal("stock", "stock")
    same(_get("stock", "a%2Fb/2026-05-01"), '{"shop":"a/b","day":"2026-05-01","amount":5}')
    pipeline.create("customers-late", "pg.public.customers")
    same(tool.rows("customers-late"), tool.rows("customers"))
    same(_describe("customers")["skipped"], 0)
    return f"{count} rows equal the database's"


def toast(pipeline: Pipeline) -> str:
    """Unchanged TOASTed columns keep their values. After a key change they are missing, which stops the view, unless the replica identity is full."""
    database = pipeline.database
    pipeline.create("documents", "pg.public.documents", "--partitions=2")
    pipeline.await_equal("documents", "documents")
    database.ask("update documents set version = 2; update documents set version = 3, body = 'short' where id = 1")
    pipeline.await_equal("documents", "documents")
    has(call("consume", "pg.public.documents", "--exit").stdout.decode(), PLACEHOLDER)
    # This view reads the insert and the updates of a key together.
    pipeline.create("documents-late", "pg.public.documents")
    pipeline.await_equal("documents-late", "documents")

    database.ask("update documents set id = 12 where id = 2")
    until("the view stops", lambda: _describe("documents")["state"] == "stopped")
    has(_describe("documents")["reason"], "REPLICA IDENTITY FULL")
    call("view", "resume", "documents", "--accept-loss")
    until("the new key arrives", lambda: _kv_get("documents", "12").returncode == 0)
    same(json.loads(_get("documents", "12")), {"id": 12, "version": 2})
    assert _describe("documents")["unfilled"] > 0, "the missing values were not counted"
    database.ask("""alter table documents replica identity full;
                    update documents set version = 4 where id = 12; update documents set id = 13 where id = 3""")
    return f"{pipeline.await_equal('documents', 'documents')} rows with five TOASTed columns"


def flattened(pipeline: Pipeline) -> str:
    """`--unwrap connect` reads the output of ExtractNewRecordState, with Connect's own logical types."""
    pipeline.create("prices", "flat.public.prices", unwrap="connect")
    pipeline.database.ask("delete from prices where id = 8; insert into prices values (9, 0.01, '1969-12-31', '23:59:59.999')")
    count = pipeline.await_equal("prices", "prices")
    same(_get("prices", "7"), '{"id":7,"price":-7.50,"day":"2026-05-01","opens":"09:30:00.250"}')
    return f"{count} rows equal the database's"


def truncate(pipeline: Pipeline) -> str:
    """TRUNCATE removes the earlier rows from a running view, and from one that is created later."""
    pipeline.create("drafts", "pg.public.drafts", "--partitions=2")
    pipeline.await_equal("drafts", "drafts")
    pipeline.database.ask("truncate drafts; insert into drafts values (2)")
    pipeline.await_equal("drafts", "drafts")
    pipeline.create("drafts-late", "pg.public.drafts")
    same(tool.rows("drafts-late"), {"2": {"id": 2}})
    return "only the later row remains"


def _describe(view: str) -> Any:
    return json.loads(call("view", "describe", view, "--output=json").stdout)


def _get(view: str, key: str) -> str:
    return call("kv", "get", view, key).stdout.decode().strip()


def _kv_get(view: str, key: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([tool.BINARY, "kv", "get", view, key], capture_output=True, timeout=SECONDS)
