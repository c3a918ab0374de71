"""Checks with SQLAlchemy, pandas and asyncpg, of the topics that harness/sql.py has filled: `libraries.py LIBRARY URL`."""

import asyncio
import sys
import warnings
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import asyncpg
import sqlalchemy as sa
from sqlalchemy import orm

VIEWS = "shop.page-views"
COLUMNS = {"key": "TEXT", "city": "TEXT", "age": "BIGINT", "score": "NUMERIC", "active": "BOOLEAN", "value": "TEXT"}
START = datetime(2023, 11, 14, 22, 13, 20, tzinfo=timezone.utc)

Checks = list[tuple[Callable[[], Any], Any]]


class Base(orm.DeclarativeBase):
    """The models' registry."""


class User(Base):
    """A row of the table `users`."""

    __tablename__ = "users"
    key: orm.Mapped[str] = orm.mapped_column(primary_key=True)
    city: orm.Mapped[str]
    age: orm.Mapped[int] = orm.mapped_column(sa.BigInteger)
    active: orm.Mapped[bool]


def alchemy(url: str) -> Checks:
    """Inspection, reflection, Core and the ORM."""
    engine = sa.create_engine(url, pool_pre_ping=True)

    def inspector() -> sa.Inspector:
        return sa.inspect(engine)

    def reflected() -> dict[str, int]:
        metadata = sa.MetaData()
        metadata.reflect(engine, views=True)
        return {name: len(table.columns) for name, table in metadata.tables.items()}

    def core() -> list[tuple[Any, ...]]:
        views = sa.Table(VIEWS, sa.MetaData(), autoload_with=engine)
        minute = sa.func.date_trunc(sa.literal_column("'minute'"), views.c.timestamp)
        query = sa.select(minute, sa.func.sum(views.c.ms)).where(views.c.timestamp < START + timedelta(seconds=60))
        with engine.connect() as connection:
            return [tuple(row) for row in connection.execute(query.group_by(minute).order_by(minute))]

    def in_session(work: Callable[[orm.Session], Any]) -> Callable[[], Any]:
        def run() -> Any:
            with orm.Session(engine) as session, session.begin(), session.begin_nested():
                return work(session)
        return run

    oldest = sa.select(User).where(User.city.in_(["Rome", "Oslo"]), User.active.is_(True)).order_by(User.age.desc()).limit(2).offset(1)
    cities = sa.select(User.city, sa.func.avg(User.age)).where(User.key.ilike("U_")).group_by(User.city).having(sa.func.count() > 3)
    return [
        (lambda: (inspector().default_schema_name, inspector().get_schema_names()), ("public", ["information_schema", "public"])),
        (lambda: sorted(inspector().get_table_names()), [VIEWS, "users"]),
        (lambda: [inspector().has_table(name) for name in ("users", VIEWS, "nothing")], [True, True, False]),
        (lambda: {it["name"]: it["type"].compile(engine.dialect) for it in inspector().get_columns("users")}, COLUMNS),
        (lambda: inspector().get_pk_constraint("users")["constrained_columns"], []),
        (lambda: inspector().get_table_comment("users"), {"text": None}),
        *[(lambda what=what: getattr(inspector(), f"get_{what}")("users"), [])
          for what in ("foreign_keys", "indexes", "unique_constraints", "check_constraints")],
        *[(lambda what=what: getattr(inspector(), f"get_{what}")(), [])
          for what in ("view_names", "materialized_view_names", "sequence_names", "temp_table_names", "enums", "domains")],
        (reflected, {VIEWS: 7, "users": 6}),
        (core, [(START.replace(second=0), 6), (START.replace(minute=14, second=0), 9)]),
        (in_session(lambda session: session.get_one(User, "u7").age), 7),
        (in_session(lambda session: [user.key for user in session.scalars(oldest)]), ["u94", "u90"]),
        (in_session(lambda session: [tuple(row) for row in session.execute(cities)]), [("Oslo", Decimal("4.5"))]),
        (in_session(lambda session: session.query(User).filter(User.age.between(10, 19)).count()), 10),
    ]


def declared(url: str) -> Checks:
    """Reflection of a table with declared columns."""
    orders = sa.Table("orders", sa.MetaData(), autoload_with=sa.create_engine(url))
    return [
        (lambda: [column.name for column in orders.primary_key], ["shop", "id"]),
        (lambda: (str(orders.c.shop.type), str(orders.c.total.type)), ("VARCHAR(9)", "NUMERIC(12, 2)")),
        (lambda: (orders.c.total.nullable, orders.c.at.nullable, orders.indexes), (False, True, set())),
    ]


def frames(url: str) -> Checks:
    """Whole tables and queries as data frames."""
    import pandas as pd

    engine = sa.create_engine(url)

    def users() -> tuple[Any, ...]:
        frame = pd.read_sql_table("users", engine, index_col="key")
        return frame.shape, [str(frame[name].dtype) for name in ("age", "score", "active")], frame.loc["u7", "score"]

    return [
        (users, ((100, 5), ["int64", "float64", "bool"], 1.75)),
        (lambda: pd.read_sql_table(VIEWS, engine, schema="public", columns=["timestamp"])["timestamp"].min(), START),
        (lambda: [len(chunk) for chunk in pd.read_sql_table("users", engine, chunksize=60)], [60, 40]),
        (lambda: pd.read_sql("select age from users where key = %(key)s", engine, params={"key": "u3"})["age"].tolist(), [3]),
    ]


def pooled(url: str) -> Checks:
    """Each check takes a connection from a pool twice, so that the pool resets it in between."""

    def twice(work: Callable[[asyncpg.Connection], Any]) -> Callable[[], Any]:
        async def run() -> Any:
            async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool:
                for _ in range(2):
                    async with pool.acquire() as connection:
                        result = await work(connection)
                return result
        return lambda: asyncio.run(run())

    def value(query: str, *parameters: Any) -> Callable[[], Any]:
        return twice(lambda connection: connection.fetchval(query, *parameters))

    async def cursor(connection: asyncpg.Connection) -> list[int]:
        async with connection.transaction(readonly=True), connection.transaction():
            return [row["age"] async for row in connection.cursor("select age from users order by 1", prefetch=7)]

    async def zone(connection: asyncpg.Connection) -> tuple[str, str]:
        before = await connection.fetchval("show timezone")
        await connection.execute("set timezone = 'Asia/Tokyo'")
        return before, connection.get_settings().TimeZone

    async def codec(connection: asyncpg.Connection) -> Any:
        await connection.set_type_codec("jsonb", encoder=str, decoder=str.upper, schema="pg_catalog")
        return await connection.fetchval("select jsonb_build_object('a', $1::int)", 1)

    echoed = {
        "int8[]": [1, None, -(2**40)], "text[]": ['a "b", c', ""], "numeric[]": [Decimal("1.50")], "float8[]": [0.25], "bool[]": [],
        "timestamptz[]": [START], "numeric": Decimal("-12345678901234567890.00670"), "interval": timedelta(days=2, microseconds=5),
        "bytea": b"\0\xff", "date": date(1999, 12, 31), "uuid": UUID(int=7), "jsonb": '{"a": [1]}',
    }
    return [
        *[(value(f"select $1::{name}", sent), sent) for name, sent in echoed.items()],
        (value("select array_agg(key order by key) from users where age = any($1)", [3, 5]), ["u3", "u5"]),
        (value("select count(*) from users where age * 0.1 = $1", Decimal("0.3")), 1),
        (value(f'select min(timestamp) + $1 from "{VIEWS}"', timedelta(hours=6)), START + timedelta(hours=6)),
        (value("select age from users where convert_to(key, 'UTF8') = $1", b"u9"), 9),
        (value("select (age, city) from users where key = $1", "u1"), (1, "Rome")),
        (twice(cursor), list(range(100))),
        (twice(zone), ("UTC", "Asia/Tokyo")),
        (twice(codec), '{"A": 1}'),
    ]


def main(library: str, url: str) -> None:
    """Runs every check, and fails if any did."""
    warnings.simplefilter("error", sa.exc.SAWarning)
    checks, failed = {"sqlalchemy": alchemy, "declared": declared, "pandas": frames, "asyncpg": pooled}[library](url), 0
    for number, (check, expected) in enumerate(checks):
        try:
            found = check()
        except Exception as error:
            found = error
        if found != expected:
            failed += 1
            print(f"check {number}: expected {expected!r:.200}, found {found!r:.400}", file=sys.stderr)
    print(f"{len(checks) - failed} of {len(checks)} checks")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main(*sys.argv[1:])
