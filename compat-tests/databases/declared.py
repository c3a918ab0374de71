"""Declared columns: an import takes them from the database, and an export gives them back."""

from contextlib import ExitStack

from following import Running
from servers import Database
from tool import call, has, produce, rows, said, same, setting, until

DECLARED = {"sqlite": "id bigint not null, name text, version bigint, primary key (id)",
            "postgres": "id integer not null, name varchar(3), price numeric(4,1), version integer, primary key (id)"}
WIDEN = {"sqlite": "",
         "postgres": "alter table goods alter id type bigint, alter name type varchar(9), alter price type numeric(9,3);",
         "mariadb": "alter table goods modify id bigint, modify name varchar(9), modify price numeric(9,3);"}


def evolving_columns(database: Database) -> str:
    """A change of the source's columns passes through a polling import and a following export."""
    name, address = f"{database.name}-goods", database.address()
    database.ask("create table goods (id int not null primary key, name varchar(3), price numeric(4,1), version int);"
                 "insert into goods values (1, 'tea', 1.5, 1)")
    with ExitStack() as stack:
        poller = Running(stack, "kv", "import", name, address, "--table=goods", "--follow", "--every=100ms", "--changed=version")
        poller.says("now following")
        same(setting(name, "kv.columns"), DECLARED.get(database.name, DECLARED["postgres"]))
        follower = Running(stack, "kv", "export", name, address, "--table=goods_copy", "--key=id", "--follow").says("following")
        database.ask(f"{WIDEN[database.name]} alter table goods add stock bigint")
        poller.says("stock bigint")
        database.ask("insert into goods values (5000000000, 'coffee', 12345.678, 2, null)")
        until("the row arrives", lambda: poller.said() and follower.said() and database.one("select count(*) from goods_copy") == "2")
        same(*(database.ask(f"select id, name, price, stock + 1 from {it} order by id") for it in ("goods_copy", "goods")))
        poller.stop()
        call("kv", "columns", name, "--no-strict")
        produce(name, {"3": {"id": 3, "name": "far too long a name", "price": "free", "version": 2**40}})
        until("the misfits arrive", lambda: follower.said() and database.one("select count(*) from goods_copy") == "3")
    call("kv", "import", f"{name}-back", address, "--table=goods_copy")
    same(rows(f"{name}-back"), rows(name))
    return "added and widened columns, and values that do not fit"


def unreliable_types(database: Database) -> str:
    """A column is not declared with a type that its values contradict, and a strict table gets all rows or none."""
    name = f"{database.name}-lax"
    odd, value, declared = {"sqlite": ("int", "'many'", ""), "postgres": ("int[]", "'{{1},{2}}'", " odd jsonb,"),
                            "mariadb": ("date", "'0000-00-00'", "")}[database.name]
    database.ask(f"create table lax (id bigint not null primary key, odd {odd}); insert into lax values (1, null), (2, {value})")
    words = ("kv", "import", name, database.address(), "--table=lax")
    has(said(*words, "--strict", "--columns=odd uuid", status=1), 'row "2"', "not a valid uuid")
    call(*words)
    same(setting(name, "kv.columns"), f"id bigint not null,{declared} primary key (id)")
    has(said(*words, "--strict", status=1), "already exists")
    return f"{value} in {odd}"
