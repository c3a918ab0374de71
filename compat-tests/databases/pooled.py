"""Exports and imports through PgBouncer."""

from contextlib import ExitStack

from following import Running
from servers import PgBouncer, Postgres
from tool import call, has, make, produce, rows, said, same, until

POOL = 3


def session_pool(database: Postgres) -> str:
    """PgBouncer's default mode."""
    with ExitStack() as stack:
        _round_trip(stack, PgBouncer(stack, database), "session")
    return "export, import, and both with --follow"


def transaction_pool(database: Postgres) -> str:
    """Each transaction gets another server connection, and none keeps a setting of Weir's."""
    with ExitStack() as stack:
        pooler = PgBouncer(stack, database, "pool_mode = transaction", "server_round_robin = 1", f"min_pool_size = {POOL}")
        until("the pool is full", lambda: len({pooler.one("select pg_backend_pid()") for _ in range(POOL)}) == POOL)
        _round_trip(stack, pooler, "transaction")
        for _ in range(2 * POOL):
            same(pooler.ask("select name from pg_settings where source = 'session' and name not in "
                            "('TimeZone', 'DateStyle', 'client_encoding', 'application_name') union all select name from pg_prepared_statements"), [])
    return "export, import, and both with --follow"


def _round_trip(stack: ExitStack, pooler: PgBouncer, name: str) -> None:
    name, address = f"pooled_{name}", pooler.address()
    make(name, partitions=2)
    produce(name, {"a": {"n": 1, "price": 20, "float": 0.1 + 0.2, "at": "2026-05-01T09:30:00Z"}, "b": {"n": 2}})
    call("kv", "export", name, address)
    call("kv", "export", name, address, "--replace")
    call("kv", "import", f"{name}-once", address, "--table", name)
    same(rows(f"{name}-once"), rows(name))
    has(said("kv", "export", name, f"{address}?options=-c%20search_path=public", status=1), "connection pooler", "no row was written")

    pooler.direct.ask(f"alter table {name} add unique (n)")
    follower = Running(stack, "kv", "export", name, address, "--follow").says("following")
    poller = Running(stack, "kv", "import", f"{name}-back", address, "--table", name, "--follow", "--changed=n", "--every=100ms").says("following")
    produce(name, {"a": {"n": 2, "price": 19.99}, "b": {"n": 1, "new": True}})
    until("the values are swapped", lambda: follower.said()
          and pooler.direct.ask(f"select n, price from {name} order by _key") == [["2", "19.99"], ["1", "NULL"]])
    produce(name, {"a": {"n": 3}, "b": {"n": 4}})
    until("the rows are back", lambda: follower.said() and poller.said() and rows(f"{name}-back") == rows(name), 0.1)
    assert "retrying" not in follower.said() + poller.said()
    follower.stop()
    poller.stop()
