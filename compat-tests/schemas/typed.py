"""Tables with `kv.value=schema`: serializers write, the table's doors read JSON, and the other way round."""

import datetime
import json
import socket
import sqlite3
import subprocess
from contextlib import closing
from decimal import Decimal
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer

from clients import _class, _client, _of, _order
from harness.brokers import COMMON, Broker, Weir
from harness.cluster import NODES, SETTINGS, Cluster
from rig import SECONDS, Sender, Site, framed, record, registry, until, weir

NOON = datetime.datetime(2030, 1, 31, 12, tzinfo=datetime.UTC)
USER = {"type": "record", "name": "User", "fields": [
    {"name": "city", "type": "string"},
    {"name": "age", "type": "int"},
    {"name": "seen", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}], "default": None},
    {"name": "owes", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, "default": "\0"},
]}


class Table:
    """A table that is made, as one broker serves it."""

    def __init__(self, broker: Broker, name: str):
        self.broker, self.name, self.site = broker, name, Site(f"http://{broker.bootstrap}")

    def make(self, *settings: str, partitions: int = 1, replicas: int = 1) -> "Table":
        """Makes its topic."""
        all_settings = ("cleanup.policy=compact", "kv.enable=true", "kv.value=schema", "kv.partitioner=crc32", *settings)
        weir(self.broker, "topic", "create", self.name, f"--partitions={partitions}", f"--replication-factor={replicas}",
             *(f"--config={setting}" for setting in all_settings))
        return self

    def produce(self, rows: dict[str, bytes]) -> None:
        """Writes records as any producer does."""
        producer = Producer({"bootstrap.servers": self.broker.bootstrap, "linger.ms": "0", "log_level": "0"})
        told: list[KafkaError | None] = []
        for key, value in rows.items():
            producer.produce(self.name, value, key.encode(), on_delivery=lambda error, _: told.append(error))
        producer.flush(SECONDS)
        assert told == [None] * len(rows), told

    def consumed(self, key: str) -> bytes | None:
        """The value of a key's row as a consumer gets it."""
        partition, offset = map(int, self.site.done("POST", f"/kv/{self.name}", {"get": [key]})["rows"][0]["revision"].split(":"))
        consumer = Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": "none", "fetch.wait.max.ms": "10", "log_level": "0"})
        consumer.assign([TopicPartition(self.name, partition, offset or OFFSET_BEGINNING)])
        message: Message | None = consumer.poll(SECONDS)
        consumer.close()
        assert message and message.key() == key.encode()
        return message.value()

    def row(self, method: str, key: str, body: object = None) -> Any:
        """The answer about a row."""
        return self.site.done(method, f"/kv/{self.name}/{key}", body)

    def refusal(self, key: str, row: object) -> str:
        """Why a row is not written."""
        status, told = self.site.ask("PUT", f"/kv/{self.name}/{key}", row)
        assert status == 400, (status, told)
        return str(told["message"])

    def search(self, **words: str) -> tuple[int, Any]:
        """The status of a search, and its answer."""
        return self.site.ask("GET", f"/kv/{self.name}?{urlencode(words)}")

    def keys(self, **words: str) -> list[str]:
        """Those that a search finds."""
        status, told = self.search(**words)
        assert status == 200, told
        return [row["key"] for row in told["rows"]]


def avro_table(broker: Broker) -> str:
    """Conditions, orders, sums, an index, a watch and a transaction's search, over two versions; what the doors write is Avro."""
    users, of = Table(broker, "t-avro").make("kv.indexes=city+age", partitions=2), _of("t-avro")
    assert "t-avro-value has no schema" in users.refusal("ana", {"city": "Oslo"})
    write, read = AvroSerializer(_client(broker), json.dumps(USER)), AvroDeserializer(_client(broker))
    ana = write({"city": "Oslo", "age": 31, "seen": NOON + datetime.timedelta(milliseconds=500), "owes": Decimal("1.25")}, of)
    users.produce({"ana": ana, "bo": write({"city": "Oslo", "age": 44, "seen": NOON, "owes": Decimal("-3.50")}, of)})
    assert users.row("GET", "ana") == {"city": "Oslo", "age": 31, "seen": "2030-01-31T12:00:00.500Z", "owes": 1.25}
    assert "index" in users.search(where="city = 'Oslo'", explain="")[1]["explain"]
    assert users.keys(where="city = 'Oslo'", order="age desc", limit="1") == ["bo"] and users.keys(order="seen") == ["bo", "ana"]
    assert users.search(group="city", sum="age,owes")[1]["groups"] == [["Oslo", 2, 75, -2.25]]
    assert not any(Sender(broker.bootstrap).takes("t-avro", value) for value in (b"{}", ana[:-1], framed(2**30, b"")))

    nick = {"name": "nick", "type": "string", "default": "none"}
    later = registry(broker).register("t-avro-value", USER | {"fields": [*USER["fields"], nick]})
    seen = users.search(where="age > 50", seen="")[1]["seen"]
    users.row("PUT", "cy", {"city": "Rome", "age": 7, "nick": "C", "owes": 0.1})
    users.row("PATCH", "bo", {"age": 45})
    assert read(users.consumed("cy"), of) == {"city": "Rome", "age": 7, "seen": None, "owes": Decimal("0.10"), "nick": "C"}
    assert read(users.consumed("bo"), of) == {"city": "Oslo", "age": 45, "seen": NOON, "owes": Decimal("-3.50"), "nick": "none"}
    users.site.done("POST", "/kv/t-avro", {"writes": [{"key": "ana", "touch": True, "ttl": 3600}]})
    assert users.consumed("ana") == ana
    assert f"schema {later}: at age: " in users.refusal("di", {"city": "Rome", "age": "7"})
    assert "at shoe: the schema has no such field" in users.refusal("di", {"city": "Rome", "age": 7, "shoe": 30})
    both = {"searches": [{"topic": "t-avro", "where": "age > 50", "seen": seen}],
            "writes": [{"topic": "t-avro", "key": "di", "put": {"city": "Rome", "age": 70}}, {"topic": "t-avro", "key": "cy", "merge": {"age": 8}}]}
    assert [users.site.ask("POST", "/kv", both)[0] for _ in range(2)] == [200, 412]
    assert users.keys(where="city = 'Rome'", order="age") == ["cy", "di"] and read(users.consumed("di"), of)["age"] == 70
    watched = weir(broker, "kv", "watch", "t-avro", "--current", "-n", "4")
    assert all(f'"age":{age}' in watched for age in (31, 45, 8, 70)), watched
    with socket.create_connection(("127.0.0.1", int(broker.bootstrap.rsplit(":")[1])), SECONDS) as redis, redis.makefile("rb") as lines:
        for command in ((b"SELECT", b"t-avro"), (b"SET", b"eve", b'{"city":"Bonn","age":1}'), (b"GET", b"bo")):
            redis.sendall(b"*%d\r\n" % len(command) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in command))
            assert (line := lines.readline())[:1] in b"+$", line
        assert json.loads(lines.readline())["age"] == 45 and read(users.consumed("eve"), of)["city"] == "Bonn"
    return "2 versions; HTTP, transactions, a watch and Redis' protocol"


def other_tables(broker: Broker) -> str:
    """Protobuf and JSON Schema, both ways; files have JSON, and a snapshot the bytes."""
    orders, of = Table(broker, "t-proto").make("kv.indexes=user.name"), _of("t-proto")
    orders.produce({"1": ProtobufSerializer(_class("shop.Order"), _client(broker))(_order(), of)})
    read = ProtobufDeserializer(_class("shop.Order"), None, _client(broker))
    row = orders.row("GET", "1")
    assert (row["counts"], row["at"]) == ({"tea": -2}, "1970-01-01T00:01:00.000000000Z"), row
    assert '"@type"' in orders.refusal("2", {name: value for name, value in row.items() if name != "@type"})
    orders.row("PUT", "2", row)
    orders.row("PATCH", "1", {"user": {"name": "Bo"}})
    assert read(orders.consumed("2"), of) == _order() and read(orders.consumed("1"), of).user.name == "Bo"
    assert orders.keys(where="user.name = 'Ana'") == ["2"]

    notes, of = Table(broker, "t-json").make(), _of("t-json")
    schema = json.dumps({"title": "Note", "type": "object", "properties": {"n": {"type": "integer"}}, "required": ["n"]})
    first = JSONSerializer(schema, _client(broker))({"n": 1}, of)
    notes.produce({"a": first})
    notes.row("PUT", "b", {"n": 2})
    assert JSONDeserializer(schema)(notes.consumed("b"), of) == {"n": 2} and "at n: required" in notes.refusal("c", {})
    exported = weir(broker, "kv", "export", "t-json", "-")
    assert sorted(json.loads(line)["n"] for line in exported.splitlines()) == [1, 2], exported
    folder = broker.directory / "snapshots"
    weir(broker, "kv", "snapshot", "t-json", str(folder))
    weir(broker, "kv", "restore", str(folder), "t-back", "--of=t-json")
    assert Table(broker, "t-back").consumed("a") == first and Table(broker, "t-back").row("GET", "a") == {"n": 1}
    weir(broker, "kv", "import", "t-json", "-", given=exported.replace('"n":2', '"n":3'))
    assert JSONDeserializer(schema)(notes.consumed("b"), of) == {"n": 3}
    file = broker.directory / "notes.db"
    there = ["t-json", f"sqlite:{file}", "--table=notes"]
    weir(broker, "kv", "export", *there)
    with closing(sqlite3.connect(file)) as theirs:
        assert theirs.execute("select _key, n from notes order by 1").fetchall() == [("a", 1), ("b", 3)]
        theirs.executescript("update notes set n = 4 where _key = 'b'")
    weir(broker, "kv", "import", *there)
    assert JSONDeserializer(schema)(notes.consumed("b"), of) == {"n": 4}
    as_json = str(broker.directory / "notes.parquet")
    weir(broker, "kv", "export", "t-json", as_json)
    Table(broker, "t-empty").make()
    for arguments, why in [(["import", "t-json", "-"], "at n: "), (["add-index", "t-json", "n:unique"], "supports only plain indexes"),
                           (["restore", as_json, "t-empty", "--snapshot-only"], "weir kv import"),
                           (["export", *there, "--follow"], "omit --follow"),
                           (["import", *there, "--follow", "--changed=n"], "omit --follow")]:
        ran = subprocess.run([str(Weir.binary), "kv", *arguments, "-b", broker.bootstrap], input='{"_key":"b","n":5}{"_key":"c","n":"x"}', capture_output=True,
                             text=True, timeout=SECONDS)
        assert ran.returncode and why in ran.stderr, ran.stderr
    assert JSONDeserializer(schema)(notes.consumed("b"), of) == {"n": 4}, "the rejected import has written a row"
    backups, restored = str(broker.directory / "backups"), broker.directory / "restored"
    weir(broker, "backup", backups)
    subprocess.run([str(Weir.binary), "restore", backups, f"--data-dir={restored}", "--topic=t-json"], capture_output=True, timeout=SECONDS,
                   check=True)
    assert (restored / "_schemas-0").is_dir(), "the rows are restored without their schemas"
    return "export, import, snapshot and restore"


def late_schema(directory: Path) -> str:
    """Rows that come before their schema are missed by no search, and after a kill the first request finds all."""
    with Weir(directory, COMMON) as broker:
        table = Table(broker, "late").make("kv.indexes=a", "kv.invalid=skip")
        table.produce({"plain": b"{}"})
        assert table.keys(where="a = 1") == []
        table.produce({"early": framed(1, b"\2"), "other": framed(1, b"\4"), "broken": framed(1, b"\2\2")})
        status, told = table.search(where="a = 1")
        assert status == 503 and "schema 1 is not registered" in told["message"], told
        assert registry(broker).register("late-value", record("a")) == 1
        assert table.search(where="a = 1")[1]["key"] == "broken" and table.site.ask("GET", "/kv/late/broken")[1]["error"] == "decode"
        assert table.keys(where="a = 1", skip_invalid="") == ["early"]
        broker.kill()
        broker.start()
        assert Table(broker, "late").keys(where="a >= 1", order="a desc", skip_invalid="") == ["other", "early"]
        Table(broker, "late").produce({"never": framed(99, b"\2")})
        # Connections take turns at the threads, one of which also serves the registry: none of them may wait for it.
        for _ in range(8):
            with socket.create_connection(("127.0.0.1", int(broker.bootstrap.rsplit(":")[1])), SECONDS) as redis, redis.makefile("rb") as lines:
                redis.sendall(b"*2\r\n$6\r\nSELECT\r\n$4\r\nlate\r\n*2\r\n$3\r\nGET\r\n$5\r\nnever\r\n")
                assert lines.readline() == b"+OK\r\n"
                assert b"cannot decode row 'never' of table late: its schema" in (line := lines.readline()), line
    return "refused until it is registered, found after that"


def cluster_table(directory: Path) -> str:
    """Each node's index has the row of a schema that was registered just before, at another node; also after a node was killed."""
    with Cluster("weir", directory, SETTINGS) as three:
        Table(three.brokers[1], "spread").make("kv.indexes=a", partitions=3, replicas=3)
        tables = [Table(three.brokers[node], "spread") for node in NODES]
        keys: list[str] = []
        for turn, table in enumerate(tables):
            assert all(it.keys(where="a = 1", order="a") == keys for it in tables)
            fields = ["a", *(f"f{number}" for number in range(turn + 1))]
            schema = registry(tables[turn - 1].broker).register("spread-value", record(*fields))
            table.produce({f"k{turn}a": framed(schema, b"\2" * len(fields))})
            writes = [{"topic": "spread", "key": f"k{turn}{letter}", "put": {"a": 1, fields[-1]: 5}} for letter in "bcde"]
            table.site.done("POST", "/kv", {"writes": [*writes, {"topic": "spread", "key": f"k{turn}a", "merge": {"f0": 9}}]})
            keys += [f"k{turn}{letter}" for letter in "abcde"]
        assert all(it.keys(where="a = 1", order="a") == keys for it in tables)
        three.brokers[1].kill()
        until("another node takes a row", lambda: tables[1].site.ask("PUT", "/kv/spread/last", {"a": 1})[0] < 300)
        three.brokers[1].start()
        again = Table(three.brokers[1], "spread")
        until("the node serves again", lambda: again.search(where="a = 1")[0] == 200)
        assert again.keys(where="a = 1", order="a") == [*keys, "last"] and again.row("GET", "k2a") == {"a": 1, "f0": 9, "f1": 1, "f2": 1}
    return f"{len(keys)} rows of 3 versions at 3 nodes"


def _times(*names: str) -> dict[str, Any]:
    time = {"type": "long", "logicalType": "timestamp-nanos"}
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": ["null", time], "default": None} for name in names]}


def registry_types(directory: Path) -> str:
    """Conditions, indexes, watches and transactions compare by the registry's types, from the first request after a kill."""
    with Weir(directory, COMMON) as broker:
        table = Table(broker, "times").make("kv.indexes=at")
        registry(broker).register("times-value", _times("at"))
        for key, time in (("a", "11:00:00"), ("b", "12:00:00"), ("c", "12:00:00.000000001")):
            table.row("PUT", key, {"at": f"2030-01-31T{time}Z"})
        noon = "at = '2030-01-31 13:00+01'"
        assert table.keys(where=noon) == ["b"] and "index at" in table.search(where=noon, explain="")[1]["explain"]
        broker.kill()
        broker.start()
        table = Table(broker, "times")
        assert table.keys(where="at >= '2030-01-31 12:00'", order="at desc") == ["c", "b"]
        assert table.keys(where="at starts with '2030-01-31T11'") == ["a"]
        with closing(HTTPConnection(broker.bootstrap, timeout=SECONDS)) as watch:
            watch.request("GET", f"/kv/times?watch&current&{urlencode({'where': noon})}")
            assert b"T12:00:00.000000000Z" in next(line for line in watch.getresponse() if b'"at"' in line)
        for time, status in (("15:00:00", 200), ("12:00:00", 412)):
            table.row("PUT", "b", {})
            search = {"topic": "times", "where": noon, "seen": table.search(where=noon, seen="")[1]["seen"]}
            table.row("PUT", "phantom", {"at": f"2030-01-31T{time}Z"})
            commit = {"searches": [search], "writes": [{"topic": "times", "key": "d", "put": {}}]}
            assert table.site.ask("POST", "/kv", commit)[0] == status
    return "an index, a watch and a transaction"


def scattered_registry_types(directory: Path) -> str:
    """The parts of a query agree on the types, whichever node is the first to know a new schema."""
    with Cluster("weir", directory, SETTINGS) as three:
        Table(three.brokers[1], "times").make(partitions=3)
        tables, keys = [Table(three.brokers[node], "times") for node in NODES], list("abcdef")
        registry(tables[0].broker).register("times-value", _times("at"))
        for hour, key in enumerate(keys):
            tables[0].row("PUT", key, {"at": f"2030-01-31T0{hour}:00:00Z"})
        for turn, table in enumerate(tables):
            registry(tables[0].broker).register("times-value", _times("at", f"new{turn}"))
            assert table.keys(where="at >= '2030-01-31 02:00'", order="at") == keys[2:]
    return "4 versions at 3 nodes"
