"""The suite of SQL: psql, drivers and libraries, at one node, a cluster and a secured broker. Its binary has the feature sql."""

import json
import os
import shlex
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from . import install, java, paths, scattered
from .brokers import COMMON, Broker, Weir
from .cluster import Cluster
from .process import Failure, run
from .scattered import Scattered
from .suite import Run, Suite

SOURCES = paths.SOURCES / "sql"
TARGET = paths.TARGET / "sql"
PYTHON = TARGET / "venv" / "bin" / "python"
SECONDS = 300

VIEWS = "shop.page-views"
USERS = {f"u{age}": {"city": ["Oslo", "Rome", "Bergen"][age % 3], "age": age, "score": age / 4, "active": age % 2 == 0} for age in range(100)}
# Each is answered the same by every node, whichever has the rows.
ANSWERS = {
    "select city, count(*) from users where age > 18 group by city order by 1": "Bergen|27\nOslo|27\nRome|27\n",
    "select key from users where city = 'Rome' order by age desc limit 2": "u97\nu94\n",
    "select age from users where key in ('u7', 'nobody', '')": "7\n",
    "select sum(age) from users": "4950\n",
    f'select count(*), max(ms) from "{VIEWS}" where timestamp >= \'2023-11-14 22:20:00Z\'': "20|59\n",
    f'select count(*) from "{VIEWS}" v join users u on u.key = v.key where u.city = \'Oslo\'': "20\n",
}

# psql's commands, with a part of what each prints, and those that find nothing.
LISTINGS = {
    r"\d": "users", r"\d+": "users", r"\d+ users": "score|numeric||||main", r"\d shop*": "timestamp with time zone", r"\dt+": "users",
    r"\dtS": "pg_class", r"\d pg_class": "relname|name", r"\l": "weir|weir|UTF8", r"\l+": "pg_default", r"\dn": "public", r"\dn+": "public",
    r"\du": "ANONYMOUS", r"\dp": "users", r"\db": "pg_default", r"\dT int8": "bigint", r"\df chr": "chr|text|integer|func", r"\da sum": "numeric",
    r"\dconfig time*": "TimeZone|UTC",
}
NOTHING_TO_LIST = [rf"\d{letters}" for letters in ("f", "T", "D", "x", "y", "P", "X", "Rp", "es", "dp", "O", "Rs", "l")]


def _call(command: list[str], given: str = "", refusal: str = "", **environment: str) -> str:
    """What a program prints. With `refusal` it has to fail, and say that."""
    done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=SECONDS, env=os.environ | environment, check=False)
    if (done.returncode != 0) != bool(refusal) or refusal not in done.stderr:
        raise AssertionError(f"{command[-2:]} ended with {done.returncode}: {done.stdout[-300:]} {done.stderr[-1500:]}")
    return done.stdout


def _weir(broker: Broker, *words: str, given: str = "", refusal: str = "", **environment: str) -> str:
    return _call([str(Weir.binary), *words], given, refusal, WEIR_BOOTSTRAP=broker.bootstrap, **environment)


def _place(broker: Broker, more: str = "user=ana") -> str:
    host, port = broker.bootstrap.rsplit(":", 1)
    return f"host={host} port={port} dbname=weir {more}"


def _psql(place: str, query: str, refusal: str = "") -> str:
    return _call(["psql", "-XAt", place, "-c", query], refusal=refusal)


def _same(found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"expected {expected!r}, found {found!r}")


def _fill(broker: Broker, *options: str, partitions: int = 3, **environment: str) -> None:
    """A table with an index, and a topic with a record each ten seconds."""
    table = [f"--config={setting}" for setting in ("cleanup.policy=compact", "kv.enable=true", "kv.indexes=city+age age")]
    _weir(broker, "topic", "create", "users", *table, *options, **environment)
    _weir(broker, "topic", "create", VIEWS, f"--partitions={partitions}", "--config=retention.ms=-1", *options, **environment)
    _weir(broker, "produce", "users", "-K", "\t", given="".join(f"{key}\t{json.dumps(row)}\n" for key, row in USERS.items()), **environment)
    views = [{"key": f"u{at}", "value": json.dumps({"ms": at}), "timestamp": 1_700_000_000_000 + 10_000 * at} for at in range(60)]
    _weir(broker, "produce", VIEWS, "--input=json", given="".join(json.dumps(view) + "\n" for view in views), **environment)


def _answers(broker: Broker) -> str:
    for query, answer in ANSWERS.items():
        _same(_psql(_place(broker), query), answer)
    return f"{len(ANSWERS)} queries"


def _catalogs(broker: Broker) -> str:
    place = _place(broker)
    _same(_psql(place, r"\dt"), f"public|{VIEWS}|table|weir\npublic|users|table|weir\n")
    columns = "key|text|||\ncity|text|||\nage|bigint|||\nscore|numeric|||\nactive|boolean|||\nvalue|text|||\n"
    _same(_psql(place, r"\d users"), columns)
    for command, shown in LISTINGS.items():
        if shown not in _psql(place, command):
            raise AssertionError(f"{command} does not show {shown}")
    for command in NOTHING_TO_LIST:
        _same((command, _psql(place, command)), (command, ""))
    return f"{2 + len(LISTINGS) + len(NOTHING_TO_LIST)} commands"


def _command(broker: Broker) -> str:
    query = "select key, score, '=1,\"2\"' as odd, null as nothing from users where age = 1"
    _same(json.loads(_weir(broker, "sql", "--output=json", query))["rows"], [["u1", 0.25, '=1,"2"', None]])
    _same(_weir(broker, "sql", "--output=csv", "-", given=query), 'key,score,odd,nothing\nu1,0.25,"\'=1,""2""",\n')
    _weir(broker, "sql", "drop table users", refusal="read-only")
    return "as JSON and CSV"


def _odd_rows(broker: Broker, partitions: int = 2) -> str:
    """A value of another kind is found though the sample lacks it, and the index has it elsewhere."""
    for name, odd in {"text": '"5"', "list": "[7]", "object": "{}", "bool": "true"}.items():
        _weir(broker, "topic", "create", name, f"--partitions={partitions}", "--config=cleanup.policy=compact", "--config=kv.enable=true", "--config=kv.indexes=n")
        # The sample is the first 1,000 rows of the first partition, and `odd` lies in the second.
        rows = "".join(f'k{at}\t{{"n":{at + 10}}}\n' for at in range(2400)) + f'odd\t{{"n":{odd}}}\n'
        _weir(broker, "produce", name, "-K", "\t", given=rows)
        if name == "text":
            _same(_psql(_place(broker), "select key from text where n < 10"), "odd\n")
        else:
            _psql(_place(broker), f'select key from "{name}" where n < 10', refusal="invalid input syntax")
        _weir(broker, "topic", "delete", name, "--yes")
    return "a text, a list, an object and a boolean among numbers"


def _declared(broker: Broker, partitions: int = 2) -> str:
    """Declared columns in lookups and catalogs, with a row under another key than its own, and one that does not fit."""
    columns = "shop varchar(9), id integer, total numeric(12,2) not null, at timestamptz, primary key (shop, id)"
    settings = ("cleanup.policy=compact", "kv.enable=true", "kv.indexes=total at", f"kv.columns=lenient ({columns})")
    _weir(broker, "topic", "create", "orders", f"--partitions={partitions}", *(f"--config={it}" for it in settings))
    rows = {f"7/{n}": {"shop": "7", "id": n, "total": n / 10, "at": f"2026-03-01T12:00:00+0{n}:00"} for n in range(9)}
    rows["stray"] = rows.pop("7/8")
    _weir(broker, "produce", "orders", "-K", "\t", given="".join(f"{key}\t{json.dumps(row)}\n" for key, row in rows.items()))
    place, latest = _place(broker), "select key from orders order by at desc limit 2"
    _same(_psql(place, "select total * 3 from orders where shop = '7' and id in (1, 8, 99) order by 1"), "0.30\n2.40\n")
    _same(_psql(place, "select sum(id) from orders where total > 0.6"), "15\n")
    _same(_psql(place, latest), "7/0\n7/1\n")
    _weir(broker, "kv", "put", "orders", "odd", '{"at": "soon", "added": 1}')
    _same(_psql(place, "select sum(added) from orders"), "1\n")
    _psql(place, latest, refusal="key 'odd'")
    _same("key 'odd'" in json.loads(_weir(broker, "sql", "--output=json", "select at from orders"))["warnings"][0], True)
    _weir(broker, "kv", "put", "orders", "odd", '{"at": "infinity"}')
    _same(_psql(place, latest), "odd\n7/0\n")
    described = " ".join(_call(["psql", "-X", place, "-c", r"\d orders"]).split())
    for part in ("total | numeric(12,2) | | not null", '"orders_pkey" PRIMARY KEY, btree (shop, id)'):
        if part not in described:
            raise AssertionError(f"{described} lacks {part}")
    _library("declared", "postgresql+psycopg", broker)
    with ThreadPoolExecutor(1) as pool:
        # A query must not use the index under other types than it was planned for.
        sums = pool.submit(_call, ["psql", "-XAt", place], "select sum(id) from orders where total > 0.65;\n" * 100)
        while not sums.done():
            for change in ("--drop=total", "--set=total numeric(12,2)"):
                _weir(broker, "kv", "columns", "orders", "--yes", change)
        _same(sums.result().split(), ["15"] * 100)
    _weir(broker, "topic", "delete", "orders", "--yes")
    return "a composite key, decimals and timestamps"


def _isolation(broker: Broker) -> str:
    """A topic is read up to its last stable offset, without aborted records. Levels above READ COMMITTED are rejected."""
    _weir(broker, "topic", "create", "ledger", "--partitions=1")
    _call([str(paths.VENV / "bin" / "python"), "-B", str(SOURCES / "transactions.py"), broker.bootstrap, "ledger"])
    place = _place(broker)
    _same(_psql(place, "select key from ledger order by key").split(), ["after-aborted", "after-committed", "committed"])
    _same(_psql(place, "select count(*) from ledger"), "3\n")
    for level in ("repeatable read", "serializable"):
        _psql(place, f"begin isolation level {level}", refusal="only the READ COMMITTED")
    _weir(broker, "topic", "delete", "ledger", "--yes")
    return "3 of 6 records are visible"


def _leaving(broker: Broker) -> str:
    """The broker has one place for queries. It is free again when a client has gone, and nonsense ends no more than its connection."""
    host, port = broker.bootstrap.rsplit(":", 1)
    endless = b"select max(v % 7) from generate_series(1, 9000000000000000000) v"
    start = struct.pack(">II", 18, 3 << 16) + b"user\0ana\0\0"
    for sent, awaited in [(start + b"Q" + struct.pack(">I", len(endless) + 5) + endless + b"\0", b""), (start + b"B\0\0\0\5x", b"08P01"),
                          (b"POST /sql HTTP/1.1\r\nHost: weir\r\nContent-Length: %d\r\n\r\n%s" % (len(endless), endless), b"")]:
        with socket.create_connection((host, int(port)), SECONDS) as client:
            client.sendall(sent)
            if awaited:
                _same(awaited in client.makefile("rb").read(), True)
            else:
                while subprocess.run(["psql", "-X", _place(broker), "-c", "set statement_timeout = 500; select 1"], capture_output=True, timeout=SECONDS, check=False).returncode == 0:
                    pass
        _same(_psql(_place(broker), "select 1"), "1\n")
    return "over both protocols"


def _cluster(directory: Path) -> str:
    with Cluster("weir", directory) as cluster:
        _fill(cluster.brokers[1], "--replication-factor=1")
        return ", ".join(_answers(broker) for broker in cluster.brokers.values())


def _secured(directory: Path) -> str:
    directory.mkdir()
    key, certificate = directory / "key.pem", directory / "certificate.pem"
    _call(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=weir", "-addext",
           "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-keyout", str(key), "-out", str(certificate)])
    (directory / "broker.pem").write_text(key.read_text() + certificate.read_text())
    (directory / "password").write_text("the admin's")
    (directory / "admin").write_text(
        f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={certificate}\nsasl.mechanism=SCRAM-SHA-512\n"
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"the admin's\";\n")
    settings = {"listener.security.protocol.map": "PLAINTEXT:SASL_SSL", "ssl.keystore.type": "PEM", "ssl.keystore.location": str(directory / "broker.pem"),
                "sasl.enabled.mechanisms": "SCRAM-SHA-512", "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "weir.admin.user": "admin", "weir.admin.password.file": str(directory / "password"), "weir.audit.to": f"file:{directory / 'audit'}"}
    with Weir(directory, COMMON | settings) as broker:
        admin = {"WEIR_COMMAND_CONFIG": str(directory / "admin")}
        _fill(broker, **admin)
        _weir(broker, "user", "add", "ana", given="ana's\n", **admin)
        _weir(broker, "acl", "allow", "ana", "read", f"topic:{VIEWS}", **admin)
        ana = _place(broker, f"user=ana password=ana\\'s sslmode=verify-full sslrootcert={certificate}")
        _same(_psql(ana, f'select current_user, count(*) from "{VIEWS}"'), "ana|60\n")
        _same(_psql(ana, "show tables"), f"{VIEWS}\n")
        for table in ("users", "nothing"):
            _psql(ana, f"table {table}", refusal=f"not allowed to read the topic '{table}'")
        _psql(f"{ana} password=wrong", "select 1", refusal="authentication failed")
        _psql(f"{ana} sslmode=disable", "select 1", refusal="speaks TLS")
        _same(_weir(broker, "sql", "--output=csv", "select count(*) from users", **admin), "count\n100\n")
        for table in ("users", "nothing"):
            _weir(broker, "acl", "allow", "ana", "read", f"topic:{table}", **admin)
        _call([str(PYTHON), "-B", str(SOURCES / "driver.py"), "session", ana])
        delete = ["env", *map("=".join, admin.items()), str(Weir.binary), "user", "delete", "ana", "--yes", "-b", broker.bootstrap]
        _call(["psql", "-X", ana, "-v", "VERBOSITY=verbose", "-c", "select 1", "-c", rf"\! {shlex.join(delete)}", "-c", "select 2"],
              refusal="FATAL:  28000: the login has expired or was revoked")
    if not any("User:ana" in line and "Topic:nothing" in line for line in (directory / "audit").read_text().splitlines()):
        raise AssertionError("the audit log lacks the refusal")
    return "TLS, a login, rules, the audit log, a query called off, and a deleted user"


def _psycopg(name: str, broker: Broker) -> str:
    return _call([str(PYTHON), "-B", str(SOURCES / "driver.py"), name, _place(broker)])


def _transcript(broker: Broker) -> str:
    return _call([str(PYTHON), "-B", str(SOURCES / "transcript.py"), str(SOURCES / "session.txt"), _place(broker)])


def _library(name: str, scheme: str, broker: Broker) -> str:
    return _call([str(PYTHON), "-B", str(SOURCES / "libraries.py"), name, f"{scheme}://ana@{broker.bootstrap}/weir"])


def _jdbc(name: str, broker: Broker) -> str:
    classes = f"{TARGET / 'jars'}/*:{TARGET / 'classes'}"
    return _call([java.binary("java"), *java.SHORT_LIVED, "-Duser.timezone=UTC", "-cp", classes, "Jdbc", f"{broker.bootstrap}/weir", name])


# The checks of a broker that `_fill` has filled.
CHECKS: dict[str, Callable[[Broker], str]] = {
    "psql": _answers, "psql_catalogs": _catalogs, "command": _command,
    **{f"psycopg_{name}": partial(_psycopg, name) for name in ("types", "session", "grafana")},
    "jdbc": partial(_jdbc, "queries"), "jdbc_metadata": partial(_jdbc, "metadata"), "odd_rows": _odd_rows, "declared": _declared,
}
# These ask the same of any cluster, so one broker is enough.
CLIENTS: dict[str, Callable[[Broker], str]] = {
    "session": _transcript, "asyncpg": partial(_library, "asyncpg", "postgresql"), "pandas": partial(_library, "pandas", "postgresql+psycopg"),
    **{f"sqlalchemy_{driver}": partial(_library, "sqlalchemy", f"postgresql+{driver}") for driver in ("psycopg2", "psycopg")},
    **{f"{tool}_queries": partial(_jdbc, tool) for tool in ("metabase", "dbeaver")},
}
NOT_SCATTERED = {"it tests a client, whose reads the other checks cover": ", ".join(CLIENTS),
                 "it reads one partition of a plain topic": "isolation",
                 "it tests one broker's query slots, and reads no table": "leaving", "it configures its own broker": "secured"}


def _run_scattered(pass_: Run, mode: str) -> None:
    def filled(check: Callable[[Broker], str], six: Scattered) -> str:
        _fill(six.entry, partitions=scattered.PARTITIONS)
        six.disturb()
        return check(six.entry)

    def everywhere(six: Scattered) -> str:
        return filled(lambda _: ", ".join(_answers(broker) for broker in six.brokers.values() if broker.process), six)

    checks = CHECKS | {name: partial(CHECKS[name], partitions=scattered.PARTITIONS) for name in ("odd_rows", "declared")}
    on_six = {name: partial(filled, check) for name, check in checks.items()}
    scattered.run_checks(pass_, "sql", mode, on_six | {"cluster": everywhere})


def _run(pass_: Run, _: Broker) -> None:
    """Apache Kafka has no SQL, so there is nothing to ask of it."""
    if pass_.kind != "weir":
        return
    with Weir(pass_.directory / "sql", COMMON | {"weir.sql.max.queries": "1", "weir.sql.timeout.ms": str(2000 * SECONDS)}) as broker:
        _fill(broker)
        for name, check in (CHECKS | CLIENTS | {"leaving": _leaving, "isolation": _isolation}).items():
            pass_.check("sql", f"sql.{name}", lambda: check(broker))
    pass_.check("sql", "sql.cluster", lambda: _cluster(pass_.directory / "sql-cluster"))
    pass_.check("sql", "sql.secured", lambda: _secured(pass_.directory / "sql-secured"))


def _prepare() -> None:
    if not shutil.which("psql"):
        raise Failure("psql is not installed: it is in Debian's package postgresql-client")
    TARGET.mkdir(parents=True, exist_ok=True)
    requirements, pom, program = SOURCES / "requirements.txt", SOURCES / "pom.xml", SOURCES / "Jdbc.java"

    def python() -> None:
        run([sys.executable, "-m", "venv", "--clear", str(TARGET / "venv")], TARGET / "pip.log", "making a Python environment")
        run([str(PYTHON), "-m", "pip", "install", "-q", "-r", str(requirements)], TARGET / "pip.log", "installing the Python clients")

    install.venv()
    install.when_changed("sql-python", [requirements], python)
    install.when_changed("sql-jars", [pom], lambda: install.copy_jars(pom, TARGET / "jars"))
    javac = [java.binary("javac"), "-d", str(TARGET / "classes"), str(program)]
    install.when_changed("sql-java", [program], lambda: run(javac, TARGET / "javac.log", "compiling the program for JDBC"))


SUITES = [
    Suite("sql", "SQL: psql, Python libraries, JDBC", lambda: "this tree", _prepare, body=_run, restarts=False, is_by_hand=True,
          scattered=_run_scattered, not_scattered=NOT_SCATTERED),
]
