"""Rows that change against the target's schema: unique values that move, required columns, and values that outgrow a column."""

import json
import os
import random
from contextlib import ExitStack
from decimal import Decimal
from typing import Any

from following import SEED, Running
from once import exact
from servers import PASSWORD, Database, Server, Sqlite
from tool import call, has, make, produce, said, same, until

ROUNDS = int(os.environ.get("WEIR_FOLLOWER_ROUNDS", "8"))
# A field's values, in the order in which they arrive.
OUTGROWING = {
    "price": ["20", "19.99", "0.125"], "wide": ["1", "18446744073709551616", "1e300"], "odd": ["9007199254740993", "0.5", "1"],
    "exact": ["0.30000000000000004", "0.12345678901234567890123", "9007199254740993"], "tiny": ["1", "1e-40", "2"],
    "word": ["7", '"007"', "[1]"], "mixed": ["1", "0.5", '"many"'], "flag": ["true", "1", "false"], "count": ["1", "true", "0"],
    "long": ['"a"', json.dumps("b" * 70_000), '"c"'], "day": ['"2026-05-01"', '"2026-05-01T09:30:00Z"', '"never"'],
    "seen": ['"2026-05-01T09:30:00Z"', '"2026-05-01T09:30:00.25Z"', "5"], "local": ['"2026-05-01T09:30:00"', '"soon"', '"later"'],
    "list": ["[1]", "[123456789012345678901234567]", "{}"],
}


def _arrives(database: Database, follower: Running, sql: str, expected: list[list[str]]) -> None:
    until(f"{sql} gives {expected}", lambda: follower.said() and database.ask(sql) == expected, 0.1)


def moving_values(database: Database) -> str:
    """Two rows swap values under each kind of unique index, and keep their other columns and the rows that reference them."""
    name = f"{database.name}-moving"
    cases: list[tuple[str, Any, Any]] = [
        ("varchar(1) not null unique", "x", "y"), ("varchar(9) not null unique check (v like '%@x.org')", "a@x.org", "b@x.org"),
        ("smallint not null unique check (v > 0)", 1, 2), ("date not null unique", "2026-05-01", "2026-05-02"),
        ("decimal(3,2) not null unique", 1.25, 2.25), ("int unique check (v in (1, 2))", 1, 2), ("text not null unique", "x", "y"),
        ("uuid not null unique", "123e4567-e89b-12d3-a456-426614174000", "223e4567-e89b-12d3-a456-426614174000"),
        ("int, unique (v), foreign key (v) references desks (id)", 1, 2), ("int not null, shop int default 1, unique (shop, v)", 1, 2),
        ("varchar(9) not null, folded varchar(9) generated always as (lower(v)) stored unique", "X", "Y")]
    if database.name == "postgres":
        cases += [("int not null unique deferrable check (v in (1, 2))", 1, 2), ("int, unique nulls not distinct (v)", 1, 2),
                  ("inet not null, exclude (v with =)", "10.0.0.1", "10.0.0.2")]
    database.ask("create table desks (id int primary key); insert into desks values (1), (2);" + "".join(
        f"create table moving{at} (id varchar(9) primary key, extra int not null, v {declared});"
        f"insert into moving{at} (id, extra, v) values ('a', 1, '{one}'), ('b', 2, '{other}');"
        f"create table moving{at}_child (id varchar(9), foreign key (id) references moving{at} (id) on delete cascade);"
        f"insert into moving{at}_child values ('a'), ('b');" for at, (declared, one, other) in enumerate(cases)))
    make(name)
    for at, (_, one, other) in enumerate(cases):
        produce(name, {"a": {"v": other}, "b": {"v": one}})
        call("kv", "export", name, database.address(), "--table", f"moving{at}", "--merge")
        same(database.ask(f"select id, extra, v from moving{at} join moving{at}_child using (id) order by id"),
             [["a", "1", str(other)], ["b", "2", str(one)]])

    database.ask("create table moved (id varchar(9) primary key, v varchar(9) not null unique)")
    export, select = ("kv", "export", name, database.address(), "--table", "moved", "--follow"), "select v from moved order by id"
    produce(name, {"a": {"v": "x"}, "b": {"v": "y"}})
    with ExitStack() as stack:
        Running(stack, *export).says("following").stop()
        for key, value in ("az", "bx", "az"):
            produce(name, {key: {"v": value}})
        follower = Running(stack, *export)
        _arrives(database, follower, select, [["z"], ["x"]])
        produce(name, {"a": {"v": "x"}})
        follower.says("waiting up to")
        produce(name, {"b": {"v": "z"}})
        _arrives(database, follower, select, [["x"], ["z"]])
    return f"{len(cases)} kinds of index; a move and a swap in two batches"


def random_writes(database: Database) -> str:
    """Random swaps, moves, deletions and kills in three partitions. The target equals the table at the end."""
    name, chance = f"{database.name}-random", random.Random(SEED)
    pools: dict[str, list[Any]] = {"email": [f"{at}@x" for at in range(40)], "place": list(range(40))}
    table: dict[str, dict[str, Any]] = {str(key): {"email": f"{key}@x", "place": key} for key in range(30)}
    database.ask("create table shuffled (id int primary key, email varchar(5) not null unique, place int not null unique, extra int default -1);"
                 "insert into shuffled values " + ", ".join(f"({key}, '{key}@x', {key}, {key})" for key in table))
    export = ("kv", "export", name, database.address(), "--table", "shuffled", "--follow")
    make(name, partitions=3)
    produce(name, table)

    def change(may_delete: bool) -> list[str]:
        """Returns the records. Rows below 20 are never deleted, so they must keep `extra`."""
        key, column = str(chance.randrange(36 if may_delete else 30)), chance.choice(list(pools))
        keys = [key]
        if key not in table:
            table[key] = {it: chance.choice([value for value in pool if all(row[it] != value for row in table.values())])
                          for it, pool in pools.items()}
        elif may_delete and int(key) >= 20 and chance.random() < 0.5:
            del table[key]
        else:
            value = chance.choice(pools[column])
            keys += [other for other, row in table.items() if row[column] == value]
            table[keys[-1]][column], table[key][column] = table[key][column], value
        return [f"{it}\t{json.dumps(table[it]) if it in table else ''}\n" for it in keys]

    def write(may_delete: bool) -> None:
        records = [record for _ in range(chance.randint(5, 40)) for record in change(may_delete)]
        cut = chance.randint(1, len(records) - 1)
        for part in (records[:cut], records[cut:]):
            call("produce", name, "-K", "\t", "--null", given="".join(part))

    with ExitStack() as stack:
        write(may_delete=False)
        follower = Running(stack, *export).says("following")
        for _ in range(ROUNDS):
            if is_killed := chance.random() < 0.4:
                follower.said()
                follower.process.kill()
            write(may_delete=True)
            follower = Running(stack, *export) if is_killed else follower
        _arrives(database, follower, "select id, email, place from shuffled order by id",
                 [[key, table[key]["email"], str(table[key]["place"])] for key in sorted(table, key=int)])
    same(database.one("select count(*) from shuffled where id < 20 and extra = id"), "20")
    return f"{ROUNDS} rounds of seed {SEED}"


def lasting_duplicate() -> str:
    """A follower gives up on a duplicate that no write resolves, and resumes after one does."""
    database, name = Sqlite("duplicate.db"), "duplicate"
    database.ask("create table duplicate (id text primary key, v text unique)")
    export = ("kv", "export", name, database.address(), "--follow")
    make(name)
    produce(name, {"a": {"v": "x"}, "b": {"v": "y"}})
    with ExitStack() as stack:
        follower = Running(stack, *export).says("following")
        produce(name, {"b": {"v": "x"}})
        follower.says('row "b"')
        until("it exits", lambda: follower.process.poll() is not None, 0.5)
        same((follower.process.returncode, database.ask("select v from duplicate order by id")), (1, [["x"], ["y"]]))
        produce(name, {"a": None})
        _arrives(database, Running(stack, *export), "select * from duplicate", [["b", "x"]])
    return "exits after 30 s"


def required_columns(database: Database) -> str:
    """An update keeps a NOT NULL or checked column that rows lack. A new row cannot, and is refused."""
    name = f"{database.name}-required"
    database.ask("create table owned (id varchar(9) primary key, n int, plan varchar(9) default 'free', owner varchar(9) not null);"
                 "insert into owned values ('a', 0, 'gold', 'ana'), ('b', 0, 'gold', 'bo');"
                 "create table checked (id varchar(9) primary key, n int, approver varchar(9), check (n < 5 or approver is not null));"
                 "insert into checked values ('a', 0, 'ana')")
    export = ("kv", "export", name, database.address(), "--merge", "--table")
    make(name)
    produce(name, {"a": {}, "b": {}})
    call(*export, "owned")
    produce(name, {"a": {"n": 7}, "b": {"n": 1}})
    call(*export, "checked")
    same(database.ask("select * from checked order by id"), [["a", "7", "ana"], ["b", "1", "NULL"]])
    expected = [["a", "8", "free", "ana"], ["b", "NULL", "pro", "bo"]]
    with ExitStack() as stack:
        follower = Running(stack, *export, "owned", "--follow").says("following")
        produce(name, {"a": {"n": 8}, "b": {"plan": "pro"}})
        _arrives(database, follower, "select * from owned order by id", expected)
        follower.stop()
    produce(name, {"a": {"n": 9}, "A": {"n": 1}})
    has(said(*export, "owned", "--follow", status=1), "owner", "give the column a default")
    same(database.ask("select * from owned order by id"), expected)
    return "NOT NULL and CHECK"


def widening(database: Database) -> str:
    """After each batch, the columns alone have every value exactly, and an import returns the same rows."""
    name = f"{database.name}-widening"
    written: dict[str, str] = {}
    make(name)
    with ExitStack() as stack:
        follower = Running(stack, "kv", "export", name, database.address(), "--table", "grown", "--follow")
        for step in range(3):
            fields = [f'"{field}":{values[step]}' for field, values in OUTGROWING.items()] + [f'"new{step}":{step}']
            written[str(step)] = "{" + ",".join(fields) + "}"
            call("kv", "put", name, str(step), written[str(step)])
            follower.says("following")
            _arrives(database, follower, "select count(*) from grown", [[str(step + 1)]])
            for field, values in OUTGROWING.items():
                stored = [value for [value] in database.ask(f'select "{field}" from grown order by _key')]
                if not (field == "flag" and step == 0 or field in ("day", "local") and step == 0 or field == "seen" and step < 2):
                    same((field, list(map(_parsed, stored))), (field, list(map(_parsed, values[:step + 1]))))
            same(database.one(f"select sum(new{step}) from grown"), str(step))
            call("kv", "import", f"{name}-{step}", database.address(), "--table", "grown")
            for key, value in written.items():
                same(exact(call("kv", "get", f"{name}-{step}", key).stdout), exact(value))
        has(follower.said(), 'widened column "price"')
    same(database.ask("select _key from grown where price = 19.99 and _rest is null"), [["1"]])
    return f"{len(OUTGROWING)} fields"


def _parsed(text: str) -> tuple[bool, Any]:
    """A value of JSON or a bare text, with all digits."""
    try:
        value = json.loads(text, parse_float=Decimal)
    except ValueError:
        value = text
    return isinstance(value, bool), value


def earlier_release(database: Database) -> str:
    """Values that an earlier release left in `_rest` beside a NULL move to their columns at the next start."""
    name = f"{database.name}-earlier"
    export = ("kv", "export", name, database.address(), "--table", "earlier", "--key", "shop,id", "--follow")
    make(name, "kv.key=string/int")
    produce(name, {"a/0": {"price": 20}})
    with ExitStack() as stack:
        Running(stack, *export).says("following").stop()
        database.ask("insert into earlier (shop, id, _rest) values "
                     + ", ".join(f"""('{"aB"[at % 2]}', {at}, '{{"price":19.99,"tag":"x"}}')""" for at in range(1, 601)))
        Running(stack, *export).says("following").stop()
    same(database.one("select count(*) from earlier where price = 19.99 and tag = 'x' and _rest is null"), "600")
    return "600 rows"


def refused_widening(database: Server) -> str:
    """Without the right to alter the table, a new field stays in `_rest` and a value that does not fit is an error."""
    name = f"{database.name}-refused"
    make(name)
    produce(name, {"a": {"price": 20}})
    call("kv", "export", name, database.address(), "--table", "refused")
    user, password = ("dee", "password") if database.name == "postgres" else ("dee@'127.0.0.1'", "identified by")
    database.as_admin(f"create user {user} {password} '{PASSWORD}'; grant select, insert, update, delete on refused to {user}"
                      + ("; grant select on all tables in schema public to dee" if database.name == "postgres" else ""))
    export = ("kv", "export", name, database.address().replace("ana@", "dee@"), "--table", "refused")
    produce(name, {"a": {"price": 21, "tag": "x"}})
    has(said(*export), "cannot add columns", "is stored in _rest")
    produce(name, {"a": {"price": 19.99}})
    has(said(*export, status=1), 'cannot widen column "price"', "19.99", "no row was written")
    same(database.ask("select price, _rest from refused"), [["21", '{"tag":"x"}']])
    return "a notice and an error"
