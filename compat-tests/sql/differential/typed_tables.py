"""Seeded PostgreSQL tables for tests of the whole path that data takes: all column types, edge values and odd names."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from random import Random
from uuid import UUID

ODD_NAMES = ["value", "key", "timestamp", "offset", "partition", "Mixed Case", "select", "a.b", 'it"s', "größe", "primary"]
WORDS = ["", " ", "a", "A", "b ", "it's", 'a"b', "a\\b", "a/b%", "007", "1.0", "true", "null", "é🦀", "2026-03-01", "x\ny"]


@dataclass(frozen=True)
class Type:
    """A column type. `family` selects its queries. `edges` are values that other systems often cannot represent."""

    sql: str
    family: str
    draw: Callable[[Random], object]
    edges: tuple[object, ...] = ()


def _moment(random: Random) -> datetime:
    return datetime(2026, 2, 27) + timedelta(minutes=random.randrange(50_000), microseconds=random.choice([0, 500_000, 123_456]))


def _decimal(digits: int, *scales: int) -> Callable[[Random], str]:
    return lambda random: f"{Decimal(f'{random.randrange(1 - 10**digits, 10**digits)}e-{random.choice(scales)}'):f}"


def _one_of(*values: object) -> Callable[[Random], object]:
    return lambda random: random.choice(values)


def _integer(sql: str, bits: int) -> Type:
    return Type(sql, "exact", lambda random: random.randrange(-20, 100), (-(2**bits), 2**bits - 1))


_TIMES = ("infinity", "-infinity", "0044-03-15 BC", "0001-01-01", "9999-12-31 23:59:59", "12345-01-01", "1969-12-31 23:59:59.9")
_JSON = _one_of('{"a": 1, "b": [true, null]}', '{"a": "x"}', "{}", "[1, 2.50]", '"text"', "12345678901234567890.5")
TYPES = {it.sql: it for it in [
    Type("boolean", "boolean", _one_of("true", "false")),
    _integer("smallint", 15), _integer("integer", 31), _integer("bigint", 63),
    Type("numeric(12,2)", "exact", _decimal(5, 2, 0), ("9999999999.99", "-0.01", 0, "NaN")),
    Type("numeric(50,20)", "exact", _decimal(45, 20)),
    Type("numeric", "exact", _decimal(4, 0, 1, 3), ("1e40", "1e-30", "NaN", "Infinity")),
    Type("real", "float", _decimal(5, 2), ("3.4e38", "1e-40", "NaN", "-Infinity")),
    Type("double precision", "float", _decimal(15, 0, 9), ("1e308", "5e-324", "0.30000000000000004", "NaN", "Infinity")),
    Type("text", "text", _one_of(*WORDS)), Type("varchar(12)", "text", _one_of(*WORDS)), Type("char(10)", "text", _one_of(*WORDS)),
    Type("bytea", "bytes", lambda random: "\\x" + random.randbytes(random.randrange(5)).hex()),
    Type("uuid", "uuid", lambda random: UUID(int=random.getrandbits(128))),
    Type("date", "moment", lambda random: _moment(random).date(), _TIMES),
    Type("timestamp", "moment", _moment, _TIMES), Type("timestamp(0)", "moment", lambda random: _moment(random).replace(microsecond=0)),
    Type("timestamptz", "moment", lambda random: f"{_moment(random)}+02", _TIMES),
    Type("timestamptz(3)", "moment", lambda random: f"{_moment(random).isoformat(timespec='milliseconds')}Z"),
    Type("time", "duration", lambda random: _moment(random).time(), ("00:00", "24:00", "23:59:59.999999")),
    Type("interval", "duration", lambda random: f"{random.randrange(-80_000, 80_000)}.25 seconds",
         ("1 year 2 mons -3 days 04:05:06.789", "-1 mons", "100 hours", "0")),
    Type("json", "json", _JSON), Type("jsonb", "json", _JSON),
    Type("text[]", "array", _one_of("{}", "{a,b}", '{"a,b",NULL,""}', "{1}")),
    Type("integer[]", "array", _one_of("{}", "{1,2,3}", "{NULL,-1}")),
    Type("numeric(6,2)[]", "array", _one_of("{}", "{1.5,2}", "{0.01}")),
    Type("timestamptz[]", "array", _one_of("{}", '{"2026-03-01 12:00:00.5+01",NULL}'), ("{infinity}",)),
    Type("bytea[]", "array", _one_of("{}", '{"\\\\x00ff"}')),
    Type("cidr", "opaque", _one_of("192.0.2.0/24", "2001:db8::/32")), Type("int4range", "opaque", _one_of("[1,5)", "empty")),
]}
KEY_TYPES = ["integer", "bigint", "text", "varchar(12)", "uuid", "date", "timestamptz", "numeric(12,2)"]


def quoted(name: str) -> str:
    """An SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def literal(value: object) -> str:
    """An SQL literal without a type."""
    return "null" if value is None else "'" + str(value).replace("'", "''") + "'"


@dataclass
class Table:
    """A table's definition and rows."""

    name: str
    columns: dict[str, Type]
    key: list[str]
    rows: list[dict[str, object]]

    def create_sql(self) -> str:
        """The CREATE TABLE statement."""
        columns = ", ".join(f"{quoted(name)} {it.sql}" for name, it in self.columns.items())
        return f"create table {self.name} ({columns}, primary key ({', '.join(map(quoted, self.key))}))"

    def insert_sql(self) -> str:
        """Inserts the first row of each key."""
        rows = ", ".join(f"({', '.join(literal(row[name]) for name in self.columns)})" for row in self.rows)
        return f"insert into {self.name} values {rows} on conflict do nothing"


def random_table(seed: int, rows: int = 40, without: Collection[str] = (), edges: bool = True,
                 odd_names: Collection[str] = tuple(ODD_NAMES)) -> Table:
    """Seeds 2n and 2n + 1 together have all types but those in `without`."""
    random, types = Random(seed), [name for name in TYPES if name not in without]
    Random(seed // 2).shuffle(types)
    key_types = random.sample([name for name in KEY_TYPES if name in types], 1 + seed % 3)
    types = key_types + types[seed % 2::2]
    names = random.sample([*odd_names, *(f"c{number}" for number in range(len(types)))], len(types))
    key = names[:len(key_types)]
    columns = dict(random.sample([(name, TYPES[it]) for name, it in zip(names, types, strict=True)], len(types)))

    def value(name: str, column: Type) -> object:
        if name in key:
            return str(column.draw(random)) or "empty"
        if random.random() < 0.15:
            return None
        return random.choice(column.edges) if edges and column.edges and random.random() < 0.2 else column.draw(random)

    return Table(f"typed_{seed}", columns, key, [{name: value(name, it) for name, it in columns.items()} for _ in range(rows)])


def orders(rows: int = 60) -> Table:
    """A shop's orders, on which inferred types give wrong answers."""
    types = {"id": "bigint", "shop": "text", "placed_at": "timestamptz", "shipped_at": "timestamptz", "total": "numeric(12,2)",
             "paid": "numeric(12,2)", "credit": "numeric(12,2)", "shipping": "numeric", "value": "integer", "tags": "text[]"}

    def row(number: int) -> dict[str, object]:
        placed, paid, credit = datetime(2026, 3, 1) + timedelta(minutes=30 * number), Decimal("10.1") * number, Decimal("0.2")
        shipped = f"{placed + timedelta(hours=number)}Z" if number % 5 else None
        values = [number, f"shop {number % 4}", f"{placed}Z", shipped, paid + credit, paid, credit, number % 3, 99 - number,
                  ["{}", "{gift}", "{rush,gift}"][number % 3]]
        return dict(zip(types, values, strict=True))

    return Table("typed_orders", {name: TYPES[it] for name, it in types.items()}, ["id"], [row(it) for it in range(rows)])
