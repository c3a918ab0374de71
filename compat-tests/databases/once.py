"""Exports and imports that end: types, names, keys, and tables that are there."""

import json
from decimal import Decimal
from typing import Any

from servers import ESCAPED, Database, free_port
from tool import call, entries, has, make, produce, said, same, setting

ODD = 'a"b`c\'d?; drop table x --$1'
ROWS = {
    "ana": '{"big":9223372036854775807,"huge":123456789012345678901234567890,"exact":0.12345678901234567890123,"float":0.1,"ok":true,'
           '"at":"2130-05-01T09:30:00.120Z","local":"2026-05-01T09:30:00","day":"2026-05-01","list":[1,{"a":null}],"mixed":1,'
           f'"text":"žluť 🦀 \'\\\\ \\"",{json.dumps(ODD)}:1,"Text":"other","xmin":1,"_key":"mine","{"x" * 70}":2}}',
    "Ana": '{"big":-9223372036854775808,"huge":1,"float":1e300,"ok":false,"text":"","mixed":"1","at":null}',
    "ana ": '{"text":"a\\u0000b","list":["\\u0000"],"mixed":' + "[" * 40 + "]" * 40 + "}",
    "a/b%'": "{}",
}

# For each database: columns with their types, a value in its SQL, and what a row has for it.
COMMON = [("bigint", "-9223372036854775808", "-9223372036854775808"), ("double precision", "0.1", "0.1"), ("boolean", "true", "true"),
          ("text", "null", "null"), ("json", "'{\"a\": [1, null]}'", '{"a":[1,null]}'), ("date", "'2026-05-01'", '"2026-05-01"')]
OF_SERVERS = [("decimal(40,20)", "12345678901234567890.00000000000000000001", "12345678901234567890.00000000000000000001"),
              ("float(24)", "1.2345678", "1.2345678"), ("time", "'09:30:00'", '"09:30:00"'),
              ("uuid", "'123e4567-e89b-12d3-a456-426614174000'", '"123e4567-e89b-12d3-a456-426614174000"')]
TYPES = {
    "sqlite": [*COMMON, ("blob", "x'00ff'", '"AP8="'), ("", "5", "5"), ("", "'5'", '"5"'), ("datetime", "'2026-05-01 09:30:00'", '"2026-05-01 09:30:00"')],
    "postgres": [*COMMON, *OF_SERVERS, ("bytea", "'\\x00ff'", '"AP8="'), ("timestamptz", "'2026-05-01 11:30:00.5+02'", '"2026-05-01T09:30:00.500000Z"'),
                 ("timestamp(0)", "'9999-12-31 23:59:59'", '"9999-12-31T23:59:59"'), ("timestamptz", "'infinity'", '"infinity"'), ("numeric", "'NaN'", '"NaN"'),
                 ("int[]", "'{{1,2},{3,null}}'", "[[1,2],[3,null]]"), ("jsonb", "'\"text\"'", '"text"'), ("interval", "'1 day'", '"1 day"'),
                 ("int generated always as identity", "default", "1"), ("int generated always as (number + 1) stored", "default", "8")],
    "mariadb": [*COMMON, *OF_SERVERS, ("blob", "x'00ff'", '"AP8="'), ("timestamp(3)", "'2026-05-01 09:30:00.5'", '"2026-05-01T09:30:00.500Z"'),
                ("datetime", "'9999-12-31 23:59:59'", '"9999-12-31T23:59:59"'), ("bigint unsigned", "18446744073709551615", "18446744073709551615"),
                ("bit(9)", "257", "257"), ("int(5) zerofill", "42", "42"), ("enum('a','é')", "'é'", '"é"'), ("year", "2026", "2026"),
                ("date", "'0000-00-00'", '"0000-00-00"'), ("int as (number + 1)", "default", "8")],
}


def exact(text: str | bytes) -> Any:
    """JSON with all digits of its numbers, and booleans that are no numbers."""
    return json.loads(text, parse_float=Decimal, object_hook=lambda fields: {name: (isinstance(it, bool), it) for name, it in fields.items()})


def there_and_back(database: Database) -> str:
    """A table that an export makes has typed columns, and gives the same rows back."""
    name, address = f"{database.name}-all", database.address()
    make(name, partitions=3)
    call("produce", name, "-K", "\t", given="".join(f"{key}\t{value}\n" for key, value in ROWS.items()))
    call("kv", "put", name, "ends", "{}", "--ttl", "1h")
    has(said("kv", "export", name, address, "--table", ODD), "exported 5 rows", "is stored in _rest")
    table = '"' + ODD.replace('"', '""') + '"'
    same(database.ask(f"select big - 1, huge, exact, {table} from {table} where ok and float < 1 and day = '2026-05-01' and at > '2130-05-01'".replace("float", '"float"')),
         [["9223372036854775806", "123456789012345678901234567890", "0.12345678901234567890123", "1"]])
    call("kv", "import", f"{name}-back", address, "--table", ODD)
    for key, value in ROWS.items():
        same(exact(call("kv", "get", f"{name}-back", key).stdout), exact(value))
    same(entries(f"{name}-back")["ends"], entries(name)["ends"])

    name = f"{database.name}-bytes"
    lines = [{"_key_base64": "/wA=", "_value_base64": "AP8="}, {"_key": "empty", "_value": ""}]
    call("kv", "import", name, "-", given="\n".join(map(json.dumps, lines)))
    call("kv", "export", name, address)
    call("kv", "import", f"{name}-back", address, "--table", name)
    same(*(sorted(call("kv", "export", it, "-").stdout.splitlines()) for it in (name, f"{name}-back")))
    return "numbers with all digits, times, JSON, null, odd names and keys, ends, bytes"


def their_types(database: Database) -> str:
    """A table of theirs with a key of two columns, into Weir and into its twin."""
    name, types = f"{database.name}-types", TYPES[database.name]
    columns = ", ".join(f"c{at} {declared}" for at, (declared, _, _) in enumerate(types))
    for table in ("typed", "twin"):
        database.ask(f"create table {table} (number int, shop varchar(9), {columns}, primary key (shop, number))")
    database.ask(f"insert into typed values (7, 'a/b', {', '.join(value for _, value, _ in types)})")
    call("kv", "import", name, database.address(), "--table", "typed")
    same(setting(name, "kv.key"), "string/int")
    fields = ",".join(f'"c{at}":{value}' for at, (_, _, value) in enumerate(types))
    same(exact(call("kv", "get", name, "a%2Fb/7").stdout), exact(f'{{"number":7,"shop":"a/b",{fields}}}'))
    for _ in range(2):
        call("kv", "export", name, database.address(), "--table", "twin")
    same(database.ask("select * from twin"), database.ask("select * from typed"))
    call("kv", "export", name, database.address(), "--table", "made", "--key", "shop,number")
    same(database.ask("select shop, number + 1 from made"), [["a/b", "8"]])
    return f"{len(types)} types"


def their_table(database: Database) -> str:
    """Rows and columns of theirs stay only on request, and what fails writes nothing."""
    name = f"{database.name}-people"
    export = ("kv", "export", name, database.address(), "--table", "people")
    counted = "auto_increment" if database.name == "mariadb" else ""
    database.ask(f"create table people (id int primary key {counted}, email varchar(9) unique, age int, plan varchar(9) not null default 'free', note text);"
                 "insert into people values (1, 'old', 1, 'gold', 'theirs'), (9, 'nine', 9, 'gold', null)")
    make(name)
    produce(name, {"1": {"id": 1, "email": "a", "hobby": "tea"}, "2": {"email": "b", "age": "44", "plan": "pro"}})
    has(said(*export, status=1), '"hobby" has no column', "--allow-loss")
    has(said(*export, "--allow-loss", status=1), "1 of its 3 rows are not in Weir", "--merge")
    has(said(*export, "--allow-loss", "--merge"), '"hobby" has no column, and is omitted')
    produce(name, {"1": {"id": 1, "email": "a"}, "9": {"email": "nine"}})
    has(said(*export, status=1), 'column "note" has values', "--merge")
    produce(name, {"9": None})
    expected = [["1", "a", "NULL", "free", "theirs"], ["2", "b", "44", "pro", "NULL"], ["9", "nine", "9", "gold", "NULL"]]
    same(database.ask("select * from people order by id"), expected)
    wrong: list[tuple[str, dict[str, Any], str]] = [
        ("3", {"age": 1.5}, 'row "3": cannot store "1.5" in column "age"'), ("03", {}, 'row "03"'),
        ("3", {"id": 4}, "differs from the row's key"), ("3", {"email": "a"}, "unique")]
    if database.port:
        wrong.append(("3", {"email": "far too long"}, "too long"))
    for key, value, words in wrong:
        produce(name, {key: value})
        has(said(*export, "--replace", status=1).lower(), words)
        produce(name, {key: None})
    produce(name, {"3": {"email": "nine"}})
    has(said(*export, status=1).lower(), "unique", "no row was written")
    produce(name, {"3": None})
    database.ask("create table pets (owner int, foreign key (owner) references people (id) on delete cascade)")
    has(said(*export, "--replace", status=1), '"pets"', "foreign key")
    same(database.ask("select * from people order by id"), expected)
    has(said("kv", "import", f"{name}-pets", database.address(), "--table", "pets", status=1), "no primary key")
    has(said(*export[:-1], "pets", "--key", "owner", "--allow-loss", status=1).lower(), "unique")
    has(said("kv", "import", f"{name}-none", database.address(), status=1), "the table does not exist")
    database.ask("drop table pets")
    call(*export, "--replace")
    same(database.ask("select id from people order by id"), [["1"], ["2"]])
    if database.name == "mariadb":
        database.ask("create table loose (id int primary key) engine=MyISAM")
        has(said(*export[:-1], "loose", "--allow-loss", status=1), "does not support transactions")
    if database.name == "postgres":
        database.ask('create schema "a.b"')
        call(*export, "--schema", "a.b")
        same(database.one('select count(*) from "a.b".people'), "2")
    if database.port:
        _passwords(database, name)
    return f"{len(wrong)} wrong rows"


def _passwords(database: Database, name: str) -> None:
    """One in the address counts before that of the environment, and none is ever told."""
    for password, port, status in ((ESCAPED, 0, 0), ("made-up-too", 0, 1), ("7/made-up", 0, 2), (ESCAPED, free_port(), 1)):
        address = database.address(port).replace("ana@", f"ana:{password}@")
        assert "made-up" not in said("kv", "import", name, address, "--table", "people", "--dry-run", status=status)
    assert "made-up" not in said("kv", "import", address, name, status=2)
