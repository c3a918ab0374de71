"""Checks with psycopg, of the topics that harness/sql.py has filled: `driver.py CHECK CONNINFO`."""

import select
import sys
import threading
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from typing import Any

import psycopg
from psycopg import errors, pq

Connection = psycopg.Connection[tuple[Any, ...]]

ENDLESS = "select max(v % 7) from generate_series(1, 9000000000000000000) v"
VALUES = [True, 7, 70_000, -(2**40), 0.25, 1e300, Decimal("-12345.0067"), Decimal(0), Decimal("0.00001"), "it's; -- é", b"\0\xff",
          date(1999, 12, 31), time(1, 2, 3, 4), datetime(2024, 2, 29, 1, 2, 3, 4), datetime(1969, 7, 20, 20, 17, tzinfo=timezone.utc),
          timedelta(days=2, seconds=3661, microseconds=500)]
# How Grafana's editor finds out whether a schema is in the search path.
IN_PATH = """quote_ident(table_schema) IN (SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END FROM generate_series(
    array_lower(string_to_array(current_setting('search_path'),','),1), array_upper(string_to_array(current_setting('search_path'),','),1)
    ) as i, string_to_array(current_setting('search_path'),',') s)"""


def expect(connection: Connection, query: str, rows: list[tuple[Any, ...]], values: list[Any] | None = None, **how: Any) -> None:
    """The query has these rows."""
    found = connection.execute(query, values, **how).fetchall()
    assert found == rows, f"{query} with {values}, {how}: {found}"


def refused(connection: Connection, query: str, error: type[psycopg.Error], values: list[Any] | None = None) -> None:
    """The query ends with this error."""
    try:
        connection.execute(query, values)
    except error:
        return
    raise AssertionError(f"{query} was answered")


def types(connection: Connection) -> None:
    """Each type comes back as it was sent, as text and in binary."""
    for mark, binary in [("%t", False), ("%b", True)]:
        expect(connection, "select " + ", ".join([mark] * len(VALUES)), [tuple(VALUES)], VALUES, binary=binary)
        expect(connection, f"select key from users where age = any({mark}) order by 1", [("u3",), ("u5",)], [[3, 5]])
    expect(connection, "select count(*) from users where city = any(%s) and %s is null", [(34,)], [["Oslo", 'a "b", c'], None])
    for age in range(3):
        expect(connection, "select age from users where age >= %s order by age limit %s", [(age,)], [age, 1], prepare=True)
    expect(connection, "select now() - max(timestamp) > %s, current_schema from \"shop.page-views\"", [(True, "public")], [timedelta(days=1)])
    connection.pgconn.prepare(b"open", b"select score from users where age = $1 and city = $2")
    described = connection.pgconn.describe_prepared(b"open")
    assert [described.param_type(0), described.param_type(1), described.ftype(0)] == [20, 25, 1700], described.error_message
    assert connection.pgconn.prepare(b"open", b"select 1").error_field(pq.DiagnosticField.SQLSTATE) == b"42P05"
    refused(connection, "select %b", errors.FeatureNotSupported, [IPv4Address("127.0.0.1")])
    expect(connection, "select %t", [("127.0.0.1",)], [IPv4Address("127.0.0.1")])
    refused(connection, "select %s * 86400000", errors.NumericValueOutOfRange, [30])
    assert sum(1 for _ in connection.execute("select repeat('x', 1000) from generate_series(1, 6000)")) == 6000


def session(connection: Connection) -> None:
    """Settings, transactions, errors, and queries that are called off."""
    connection.execute("set time zone 'Asia/Kolkata'")
    expect(connection, "select extract(hour from min(timestamp)) from shop.\"page-views\"", [(3,)])
    expect(connection, "show timezone", [("Asia/Kolkata",)])
    with connection.transaction(force_rollback=True):
        refused(connection, "select nothing from users", errors.UndefinedColumn)
        refused(connection, "select 1", errors.InFailedSqlTransaction)
    refused(connection, "insert into users values ('a')", errors.ReadOnlySqlTransaction)
    refused(connection, "table nothing", errors.UndefinedTable)
    ended = threading.Event()

    def call_off() -> None:
        while not ended.wait(0.1):
            connection.cancel()

    caller = threading.Thread(target=call_off, daemon=True)
    caller.start()
    refused(connection, ENDLESS, errors.QueryCanceled)
    ended.set()
    caller.join()
    connection.execute("set statement_timeout = '50ms'")
    refused(connection, ENDLESS, errors.QueryCanceled)
    connection.execute("reset statement_timeout")
    expect(connection, "select 1", [(1,)])
    assert [connection.execute(query).statusmessage for query in ("show jit", "explain select 1")] == ["SHOW", "EXPLAIN"]
    connection.execute("set idle_in_transaction_session_timeout = 1; begin")
    select.select([connection], [], [], 300)
    refused(connection, "select 1", psycopg.Error)
    assert connection.closed


def grafana(connection: Connection) -> None:
    """What its editor asks, and what its macros $__timeGroup and $__timeFilter become."""
    connection.execute("-- ping")
    expect(connection, "SELECT current_setting('server_version_num')::int/100 as version", [(1500,)])
    expect(connection, "SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'", [])
    expect(connection, f"""SELECT CASE WHEN {IN_PATH} THEN quote_ident(table_name) ELSE quote_ident(table_schema) || '.' || quote_ident(table_name)
        END AS "table" FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog')
        ORDER BY CASE WHEN {IN_PATH} THEN 0 ELSE 1 END, 1""", [('"shop.page-views"',), ("users",)])
    expect(connection, f"""SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns
        WHERE CASE WHEN array_length(parse_ident('users'),1) = 2 THEN quote_ident(table_schema) = (parse_ident('users'))[1]
        AND quote_ident(table_name) = (parse_ident('users'))[2] ELSE quote_ident(table_name) = 'users' AND {IN_PATH} END""",
           [("key", "text"), ("city", "text"), ("age", "bigint"), ("score", "numeric"), ("active", "boolean"), ("value", "text")])
    expect(connection, """SELECT floor(extract(epoch from "timestamp")/300)*300 AS "time", count(*) AS "value" FROM "shop.page-views"
        WHERE "timestamp" BETWEEN '2023-11-14T22:14:00Z' AND '2023-11-14T22:19:59.5Z' GROUP BY 1 ORDER BY 1""",
           [(1_699_999_800, 6), (1_700_000_100, 30)])


if __name__ == "__main__":
    with psycopg.connect(sys.argv[2], autocommit=True) as opened:
        {"types": types, "session": session, "grafana": grafana}[sys.argv[1]](opened)
