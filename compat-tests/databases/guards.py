"""What must be refused or reported: damage to other tables, hidden rows, changed values, untrusted servers."""

import os
import subprocess
from contextlib import ExitStack

import tool
from following import Running
from once import exact
from servers import PASSWORD, Database, Server
from tool import SECONDS, call, has, make, produce, rows, said, same, until

CASCADE = "on delete cascade on update cascade"
LONG = "123456789012345678901234567"


def _trigger(database: Database, table: str, statement: str) -> str:
    """Runs a statement for each deleted row."""
    head = f"create trigger {table}_gone after delete on {table} for each row"
    if database.name == "postgres":
        return (f"create function {table}_gone() returns trigger language plpgsql as 'begin {statement}; return old; end';"
                f"{head} execute function {table}_gone();")
    return f"{head} begin {statement}; end;" if database.name == "sqlite" else f"{head} {statement};"


def other_tables(database: Database) -> str:
    """`--replace` never takes rows of another table along, and a follower says that its deletions do."""
    name = f"{database.name}-parents"
    make(name)
    produce(name, {"1": {}})

    def replace(table: str, status: int = 1) -> str:
        return said("kv", "export", name, database.address(), "--table", table, "--replace", status=status)

    def parent(table: str, rest: str = ")") -> str:
        return f"create table {table} (id int primary key {rest}; insert into {table} (id) values (1), (2);"

    def child(table: str, clause: str = "") -> str:
        return f"create table {table} (id int {clause}); insert into {table} values (1), (2);"

    def references(table: str, action: str = CASCADE) -> str:
        return f", foreign key (id) references {table} (id) {action}"

    # The table that is replaced, the one that would suffer, and how they are made.
    cases = [("nulling", "nulled", parent("nulling") + child("nulled", references("nulling", "on delete set null"))),
             ("firing", "fired", parent("firing") + child("fired") + _trigger(database, "firing", "delete from fired where id = old.id"))]
    if database.name == "postgres":
        def partitioned(table: str) -> str:
            return parent(table, f") partition by list (id); create table {table}_all partition of {table} default")
        cases += [("shown", "of_viewed", parent("viewed") + child("of_viewed", references("viewed"))
                   + "create view between_them as select * from viewed; create view shown as select id as _key from between_them"),
                  ("split", "of_part", partitioned("split") + child("of_part", references("split_all"))),
                  ("whole_all", "of_whole", partitioned("whole") + child("of_whole", references("whole"))),
                  ("base", "heir", parent("base") + child("heir", ") inherits (base")),
                  ("ruling", "ruled", parent("ruling") + child("ruled") + "create rule too as on delete to ruling do also delete from ruled"),
                  ("cutting", "cut", parent("cutting") + child("cut") + _trigger(database, "cutting", "truncate cut")),
                  ("stubborn", "stubborn", parent("stubborn") + "create rule never as on delete to stubborn do instead nothing")]
        database.ask(partitioned("harmless"))
    else:
        database.ask(parent("harmless"))
    if database.name == "sqlite":
        for module, columns, values in (("fts5", "id", "(1), (2)"), ("fts4", "id", "(1), (2)"), ("rtree", "id, x, y", "(1, 0, 0), (2, 0, 0)")):
            cases.append((f"of_{module}", module, parent(f"of_{module}") + f"create virtual table {module} using {module}({columns});"
                          f"insert into {module} values {values};" + _trigger(database, f"of_{module}", f"delete from {module}")))
        # A full-text index of the table itself stores no rows.
        database.ask("create virtual table words using fts5(id, content=searched);" + parent("searched")
                     + "insert into words (words) values ('rebuild');"
                     + _trigger(database, "searched", "insert into words (words, rowid, id) values ('delete', old.rowid, old.id)"))
        replace("searched", 0)
    for table, other, sql in cases:
        database.ask(sql)
        has(replace(table), "emptying the table", "no row was written", *([f'"{other}"'] if other in ("cut", "fts5", "fts4", "rtree") else []))
        same(database.ask(f"select id from {other} order by id"), [["1"], ["2"]])
    database.ask("create table audit (id int);" + _trigger(database, "harmless", "insert into audit values (old.id)"))
    replace("harmless", 0)
    same((database.ask("select id from harmless"), database.one("select count(*) from audit")), ([["1"]], "2"))

    if isinstance(database, Server) and database.name == "mariadb":
        database.ask(parent("lone") + parent("indexed", ", other int unique)") + parent("unreferenced"))
        database.as_admin("create database hidden;" + child("hidden.a", references("shop.lone")) + child("hidden.b", references("shop.indexed")))
        has(replace("lone"), "that this user cannot see")
        done = subprocess.run([tool.BINARY, "kv", "export", name, database.address(), "--table", "indexed", "--replace"],
                              capture_output=True, text=True, timeout=SECONDS)
        has(done.stderr, "that this user cannot see")
        same(database.as_admin("select count(*) from hidden.a, hidden.b"), [["4"]])
        assert "cannot see" not in replace("unreferenced", 0)
    if database.name == "sqlite":
        database.ask("create table greedy (id int primary key, a unique on conflict replace); insert into greedy values (2, 'a')")
        produce(name, {"1": {"a": "a"}})
        has(said("kv", "export", name, database.address(), "--table", "greedy", status=1), "UNIQUE")
    with ExitStack() as stack:
        follow = ("kv", "export", name, database.address(), "--table", "nulling", "--follow", "--merge", "--allow-loss")
        Running(stack, *follow).says('rows of "nulled" through a foreign key')
    return f"{len(cases)} ways to another table"


def colliding_keys(database: Database) -> str:
    """Two keys never become one row, and a deletion never takes the row of another key."""
    name = f"{database.name}-keys"
    loose = {"sqlite": "text collate nocase", "mariadb": "varchar(9)", "postgres": "text collate loose"}[database.name]
    if database.name == "postgres":
        database.ask("create collation loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
    database.ask(f"create table folded (id {loose} primary key, n int); create table bare (id {loose} primary key);"
                 "create table amounts (id decimal(6,2) primary key)")
    export = ("kv", "export", name, database.address(), "--allow-loss", "--table")
    make(name)
    produce(name, {"Ana": {"n": 1}})
    for table in ("folded", "bare") * 2:
        call(*export, table)
    produce(name, {"ana": {"n": 2}})
    for table in ("folded", "bare"):
        has(said(*export, table, status=1), "two different keys")
        has(said(*export, table, "--replace", status=1), "two different keys")
    produce(name, {"Ana": None})
    for table in ("folded", "bare"):
        has(said(*export, table, status=1), "two different keys")
    produce(name, {"ana": None, "bo": {"n": 3}})
    with ExitStack() as stack:
        Running(stack, *export, "folded", "--follow", "--merge").says("following")
        produce(name, {"ana": None, "bo": None})
        until("bo is deleted", lambda: not database.ask("select n from folded where n = 3"))
    same(database.ask("select * from folded"), [["Ana", "1"]])
    produce(name, {"1.5": {}, "1.50": {}})
    has(said(*export, "amounts", status=1), "1.5")
    same(database.ask("select * from amounts"), [])
    return "by collation and by spelling"


def changed_values(database: Database) -> str:
    """A value comes back exactly, or is refused, or is rounded on request."""
    name, address = f"{database.name}-exact", database.address()
    first = f'{{"nested":{{"id":{LONG}}},"floats":[0.9999999999999999,10.837000000000001],"mixed":{LONG},"plain":[1]}}'
    written = {"a": first, "b": '{"mixed":"text"}'}

    def round_trip() -> None:
        call("produce", name, "-K", "\t", given="".join(f"{key}\t{value}\n" for key, value in written.items()))
        call("kv", "export", name, address)
        call("kv", "import", f"{name}-back", address, "--table", name)
        for key, value in written.items():
            same(exact(call("kv", "get", f"{name}-back", key).stdout), exact(value))

    make(name)
    round_trip()
    has(database.one(f'select nested from "{name}" where _key = \'a\''), LONG)
    written |= {"c": f'{{"plain":[{LONG}]}}', "d": '{"plain":[0.9999999999999999,10.837000000000001]}'}
    round_trip()

    name = f"{database.name}-narrow"
    make(name)
    rounded = [("double precision", 9007199254740993)] + ([] if database.name == "sqlite" else [
        ("decimal(6,2)", 1.005), ("date", "2030-01-31T08:00:00Z"), ("timestamp(0)", "2030-01-31T08:00:00.5"), ("time(0)", "08:00:00.5"),
        ("char(3)", "a "), ("varchar(2)", "ab ")])
    refused: dict[str, list[tuple[str, object]]] = {
        "sqlite": [("string", "007"), ("json", int(LONG))], "postgres": [("name", "x" * 64)],
        "mariadb": [("enum('a','b')", "2"), ("year", 26), ("varchar(9) character set latin1", "🦀"), ("int unsigned", -1)]}
    for at, (declared, value) in enumerate([*rounded, *refused[database.name]]):
        database.ask(f"create table narrow{at} (id int primary key, field {declared})")
        produce(name, {"1": {"field": value}})
        export = ("kv", "export", name, address, "--table", f"narrow{at}")
        has(said(*export, status=1), "no row was written")
        told = said(*export, "--allow-loss", status=int(at >= len(rounded)))
        has(told, "may round or truncate" if at < len(rounded) else "no row was written")
    return f"{len(rounded)} rounded, {len(refused[database.name])} refused"


def large_rows(database: Database) -> str:
    """A row above the record limit is refused by its key or position, and never loaded."""
    name, limit = f"{database.name}-large", "exceeds the limit of 16777216 bytes"

    def text(megabytes: int) -> str:
        return f"printf('%.*c', {megabytes}000000, 'x')" if database.name == "sqlite" else f"repeat('x', {megabytes}000000)"

    def refusal(table: str, *options: str) -> str:
        done = subprocess.run(["prlimit", f"--data={128 << 20}", tool.BINARY, "kv", "import", name, database.address(), "--table", table,
                               "--key", "id", *options], capture_output=True, text=True, timeout=SECONDS)
        assert done.returncode == 1, done.stderr
        return done.stderr

    long = "longtext" if database.name == "mariadb" else "text"
    columns = [f"c{at}" for at in range(10)]
    database.ask(f"create table wide (id {long}, n int, {', '.join(f'{it} {long}' for it in columns)});"
                 "insert into wide (id, n) values ('small', 1), ('large', 2);"
                 f"update wide set {', '.join(f'{it} = {text(15)}' for it in columns)} where n = 2")
    has(refusal("wide"), f'row "large" {limit}', "max.message.bytes")
    has(refusal("wide", "--follow", "--changed", "n"), f'row "large" {limit}')
    database.ask(f"update wide set id = c0, {', '.join(f'{it} = null' for it in columns[2:])} where n = 2")
    has(refusal("wide"), f"row number 2 {limit}")
    database.ask("update wide set id = 'large' where n = 2")
    has(said("kv", "import", name, database.address(), "--table", "wide", "--key", "id", "--config", "max.message.bytes=40000000", "--dry-run"),
        "would import 2 rows")
    if database.name != "mariadb":
        database.ask(f"update wide set c0 = {text(150)} where n = 2")
        has(refusal("wide"), f'row "large" {limit}')
    database.ask("drop table wide")
    return "one large cell, many cells, a large key"


def endless_value() -> str:
    """`kv put` stops reading its standard input at the record limit."""
    with open("/dev/zero", "rb") as zeros:
        done = subprocess.run(["prlimit", f"--data={512 << 20}", tool.BINARY, "kv", "put", "endless", "key"], stdin=zeros,
                              capture_output=True, text=True, timeout=SECONDS)
    same(done.returncode, 1)
    has(done.stderr, "standard input exceeds the limit of 134217728 bytes")
    return "refused at 128 MiB"


def hidden_rows(database: Server) -> str:
    """An import gets all rows or fails."""
    name = f"{database.name}-hidden"
    database.ask("create table tenants (id int primary key); insert into tenants values (1), (2), (3)")
    if database.name == "mariadb":
        # The server limits every SELECT to two rows.
        database.as_admin("set global sql_select_limit = 2")
        try:
            call("kv", "import", name, database.address(), "--table", "tenants")
        finally:
            database.as_admin("set global sql_select_limit = default")
        same(len(rows(name)), 3)
        return "sql_select_limit"
    database.ask(f"create user bo password '{PASSWORD}'; grant all on all tables in schema public to bo;"
                 "alter table tenants enable row level security; create policy one on tenants using (id = 1)")
    address = database.address().replace("ana@", "bo@")
    for follow in ((), ("--follow", "--changed", "id")):
        has(said("kv", "import", name, address, "--table", "tenants", *follow, status=1), "row-level security", "row_security=on")
    call("kv", "import", name, f"{address}&options=-c%20row_security=on", "--table", "tenants")
    same(list(rows(name)), ["1"])
    call("kv", "export", name, address, "--table", "tenants", "--merge")
    for replace in ((), ("--replace",)):
        has(said("kv", "export", name, address, "--table", "tenants", *replace, status=1), "row-level security")
    return "row-level security"


def certificates(database: Server) -> str:
    """A given CA is the only one that is trusted, even if the system trusts the server's."""
    name, files = f"{database.name}-tls", database.certificates
    database.ask("create table secured (id int primary key)")
    right, wrong, empty = files / "ca.pem", files / "other-ca.pem", files / "empty.pem"
    ca, require, by_ca, by_host = (("sslrootcert", "require", "verify-ca", "verify-full") if database.name == "postgres"
                                   else ("ssl-ca", "required", "verify_ca", "verify_identity"))
    base = database.address().partition("?")[0]
    # The certificate is for 127.0.0.1 alone.
    renamed = base.replace("127.0.0.1", "localhost")

    def connect(address: str, system: object, refusal: str = "") -> None:
        done = subprocess.run([tool.BINARY, "kv", "import", name, address, "--table", "secured", "--dry-run"], capture_output=True, text=True,
                              timeout=SECONDS, env=os.environ | {"SSL_CERT_FILE": str(system)})
        assert done.returncode == bool(refusal) and refusal in done.stderr, f"{address}: {done.stderr}"

    for mode in ("", f"sslmode={require}&", f"sslmode={by_ca}&", f"sslmode={by_host}&"):
        connect(f"{base}?{mode}{ca}={right}", wrong)
        connect(f"{base}?{mode}{ca}={wrong}", right, f"certificate to {ca}")
    connect(f"{base}?sslmode={by_ca}&{ca}={empty}", right, ca)
    connect(f"{base}?sslmode={by_ca}&{ca}=absent.pem", right, "cannot read absent.pem")
    connect(f"{renamed}?sslmode={by_ca}&{ca}={right}", wrong)
    connect(f"{renamed}?sslmode={by_host}&{ca}={right}", wrong, "is not valid for localhost")
    connect(f"{renamed}?sslmode={by_ca}", right, "is not valid for localhost")
    connect(f"{base}?sslmode={by_host}", right)
    connect(f"{base}?sslmode={by_host}", wrong, "untrusted issuer")
    connect(f"{base}?sslmode={require}", wrong)

    database.as_admin("create user carl superuser" if database.name == "postgres" else
                      f"create user carl@'127.0.0.1' identified by '{PASSWORD}' require x509; grant all on shop.* to carl@'127.0.0.1'")
    as_carl = f"{base.replace('ana@', 'carl@')}?{ca}={right}"
    connect(as_carl, wrong, "database error")
    connect(f"{as_carl}&sslcert={files / 'carl.pem'}&sslkey={files / 'carl.key'}", wrong)
    return "each mode with the right and a wrong CA; host names; a client certificate"
