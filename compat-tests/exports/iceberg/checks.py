"""Columns, statistics, each record once, and what is refused."""

import json
import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

import tool
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.types import StringType
from tool import call, has, same, start, until

from . import catalog
from .readers import append, ask, fields, folder, rows, send, table

CLIENT = {"bootstrap.servers": os.environ["WEIR_BOOTSTRAP"]}
COMMITS = int(os.environ.get("WEIR_ICEBERG_COMMITS", "40"))


def iceberg_columns() -> str:
    """Records come back as they were sent, and their fields in columns that are added as they come."""
    call("topic", "create", "orders")
    has(append("orders"), "appended 0 records")
    same(rows("orders"), [])
    first = {"id": 1, "paid": True, "price": 3, "to": {"city": "Tromsø"}, "tags": ["a", None], "grid": [[1], [], None, [2, 3]],
             "lines": [{"n": 1}, None], "at": "2026-01-31T09:00:00+01:00", "more": {"any": [1, "x"]}}
    producer = Producer(CLIENT)
    producer.produce("orders", json.dumps(first), b"\xffkey", timestamp=1_700_000_000_123, headers=[("h", b"1"), ("h", None)])
    producer.produce("orders", None, b"gone")
    producer.produce("orders", b"\x00\xfe\xfd\xfc\xfb no JSON")
    producer.flush()
    declared = ("--column=price=double", "--column=at=timestamptz", "--column=more=json", "--accept-misfits")
    has(append("orders", *declared), "appended 3 records", "id long", "1 whose value has no fields")
    send("orders", {"id": "x", "ID": 2, "a.b": 1, "_partition": 7, "to": {"zip": 9}, "lines": [{"sku": "k"}], "mixed": [1, "a"]})
    has(append("orders", status=1), "--column id=json")
    has(append("orders", *declared), "id_string string", "to.zip long", "see _rest")
    same(append("orders"), "")
    one, gone, opaque, late = rows("orders")
    same((one["_kafka_key"], json.loads(one["_kafka_value"])), (b"\xffkey", first))
    same(one["_kafka_timestamp"], datetime(2023, 11, 14, 22, 13, 20, 123_000, UTC))
    same(one["_kafka_headers"], [{"key": "h", "value": b"1"}, {"key": "h", "value": None}])
    same(fields(one), first | {"at": datetime(2026, 1, 31, 8, tzinfo=UTC), "more": '{"any": [1, "x"]}',
                               "to": {"city": "Tromsø", "zip": None}, "lines": [{"n": 1, "sku": None}, None]})
    same((gone["_kafka_value"], gone["_kafka_headers"], fields(gone)), (None, [], {}))
    same((opaque["_kafka_value"], fields(opaque)), (b"\x00\xfe\xfd\xfc\xfb no JSON", {}))
    same(fields(late), {"id_string": "x", "ID_2": 2, "a_b": 1, "_partition_2": 7, "to": {"city": None, "zip": 9},
                        "lines": [{"n": None, "sku": "k"}], "_rest": '{"mixed":[1, "a"]}'})
    has(append("orders", "--column=id=double", status=1), "has a column of type long")
    return f"{len(one)} columns after three schemas, the same in PyIceberg and DuckDB"


def iceberg_registry() -> str:
    """Avro values get columns by their schema."""
    schema = {"type": "record", "name": "U", "fields": [{"name": "name", "type": "string"}, {"name": "age", "type": ["null", "int"]}]}
    version = {"subject": "persons-value", "version": 1}
    call("topic", "create", "_schemas", "--config=cleanup.policy=compact")
    call("topic", "create", "persons")
    producer = Producer(CLIENT)
    producer.produce("_schemas", json.dumps(version | {"id": 7, "schema": json.dumps(schema), "deleted": False}),
                     json.dumps(version | {"keytype": "SCHEMA", "magic": 1}))
    for value in (b"\0\0\0\0\x07\x06ana\x02\x3e", b"\0\0\0\0\x08unknown"):
        producer.produce("persons", value)
    producer.flush()
    has(append("persons", status=1), "cannot decode offset 1 of persons-0")
    append("persons", "--accept-misfits")
    same([fields(row) for row in rows("persons")], [{"name": "ana", "age": 31}, {}])
    return "by the registry's topic"


def iceberg_many_commits() -> str:
    """Metadata stays small, snapshots can be travelled to, and readers leave out the files that they can."""
    call("topic", "create", "ticks")
    send("ticks", *({"n": n, "half": n / 2, "odd": n % 2 == 1, "in": {"text": f"{n:05}" + "é" * 30}} for n in range(COMMITS)))
    append("ticks", "--commit-bytes=1", "--keep=5")
    same([row["n"] for row in rows("ticks")], list(range(COMMITS)))
    ticks = table(folder("ticks"))
    same(len(ticks.snapshots()), 5)
    same(ticks.scan(snapshot_id=ticks.snapshots()[0].snapshot_id).count(), COMMITS - 4)
    for where, count in (("n = 7", 1), ("half < 1.5", 3), ("_kafka_offset >= 3 and _kafka_offset < 5", 2), ("odd = true", COMMITS // 2),
                         (f"\"in\".text = '00012{'é' * 30}'", 1), ("n is null", 0), ("_kafka_timestamp < '2020-01-01T00:00:00+00:00'", 0)):
        same((where, len(list(ticks.scan(where).plan_files()))), (where, count))
        same(ask("ticks", "count(*) as count", where), [{"count": count}])
    kept = len(list((folder("ticks") / "metadata").iterdir()))
    assert kept < 60 + COMMITS // 1000, kept
    return f"{COMMITS} commits leave {kept} files of metadata"


def iceberg_once() -> str:
    """Two writers that are killed again and again, transactions that are aborted or open, and a partition that is added."""
    def version() -> int:
        hint = folder("paid") / "metadata/version-hint.text"
        return int(hint.read_text()) if hint.exists() else 0

    call("topic", "create", "paid", "--partitions=3")
    producer = Producer(CLIENT | {"transactional.id": "iceberg"})
    producer.init_transactions()
    for numbers, end in ((range(COMMITS), producer.commit_transaction), (range(-9, 0), producer.abort_transaction),
                         (range(COMMITS, 2 * COMMITS), None)):
        producer.begin_transaction()
        for n in numbers:
            producer.produce("paid", json.dumps({"n": n}), partition=n % 3)
        producer.flush()
        if end:
            end()
    words = ("iceberg", "append", "paid", str(folder("paid")), "--commit-bytes=1", "--keep=3", "--follow", "--every=1")
    kills = 0
    while (seen := version()) < COMMITS // 2:
        with start(*words) as one, start(*words) as other:
            try:
                until("they commit", lambda: version() > seen + 2 or one.poll() is not None or other.poll() is not None, 0.001)
                same((one.poll(), other.poll()), (None, None))
            finally:
                one.kill()
                other.kill()
        kills += 2
    append("paid")
    same(sorted(row["n"] for row in ask("paid", "n")), list(range(COMMITS)))
    with start(*(word for word in words if word != "--commit-bytes=1")) as follower:
        try:
            assert follower.stdout and follower.stdout.readline()
            producer.commit_transaction()
            call("topic", "add-partitions", "paid", "--total=4")
            call("produce", "paid", "--partition=3", given=json.dumps({"n": 2 * COMMITS}))
            until("all has come", lambda: follower.poll() is not None or len(ask("paid", "n")) > 2 * COMMITS, 0.2)
        finally:
            follower.terminate()
        same(follower.wait(), 0)
    same(sorted(row["n"] for row in rows("paid")), list(range(2 * COMMITS + 1)))
    return f"{kills} kills"


def iceberg_in_s3() -> str:
    """Two writers at once, in an object store."""
    call("topic", "create", "far", "--partitions=2")
    send("far", *({"n": n} for n in range(6)))
    words = ("iceberg", "append", "far", "s3://tables/lake/far", "--commit-bytes=1", "--keep=2")
    with start(*words) as one:
        address = call(*words).stdout.decode().strip()
        same(one.wait(tool.SECONDS), 0)
    for place in (address, "s3://tables/lake/far"):
        same(sorted(table(place).scan().to_arrow()["n"].to_pylist()), list(range(6)))
    return address


def iceberg_catalog() -> str:
    """A REST catalog gets the table, its new columns and snapshots; also those that it has missed."""
    call("topic", "create", "listed")
    with catalog.serve() as served:
        for n, options in enumerate((served.options(), served.options(), [], [], [], served.options())):
            send("listed", {"n": n, f"f{n}": True})
            append("listed", "--keep=2", *options)
        found = RestCatalog("lake", uri=served.url, token=catalog.TOKEN).load_table(catalog.NAME)
        same(sorted(found.scan().to_arrow()["n"].to_pylist()), list(range(6)))
        same((len(found.snapshots()), found.schema().column_names[-1], found.properties["gc.enabled"]), (2, "f5", "false"))
        has(append("listed", *served.options(), place="lake/db/second", status=1), "a different table with that name")
        has(append("listed", *served.options()[:4], status=1), "401", "who are you")
    return "read by its name"


def iceberg_catalog_columns() -> str:
    """A column that is added through the catalog never shows another field's values; a rename in the table reaches the catalog."""
    call("topic", "create", "altered")
    with catalog.serve() as served:
        send("altered", {"n": 0, "old": 0})
        append("altered", *served.options())
        rest = RestCatalog("lake", uri=served.url, token=catalog.TOKEN)
        with rest.load_table(catalog.NAME).update_schema() as update:
            update.add_column("note", StringType())
        send("altered", {"n": 1, "city": "Oslo"})
        has(append("altered", *served.options(), status=1), "changed through the catalog", '"note"')
        same(rest.load_table(catalog.NAME).scan().to_arrow()["note"].to_pylist(), [None])
        served.metadata = ""
        append("altered", *served.options())
        # As the Hadoop catalog renames one column and drops another.
        versions = folder("altered") / "metadata"
        metadata = json.loads((versions / "v2.metadata.json").read_text())
        kept = [field for field in metadata["schemas"][-1]["fields"] if field["name"] != "old"]
        kept[-1] = kept[-1] | {"name": "town"}
        metadata["schemas"].append({"type": "struct", "schema-id": 9, "fields": kept})
        (versions / "v3.metadata.json").write_text(json.dumps(metadata | {"current-schema-id": 9}))
        append("altered", *served.options())
        found = rest.load_table(catalog.NAME).scan().to_arrow().sort_by("n")
        same((found.column_names[7:], found["town"].to_pylist()), (["n", "town"], [None, "Oslo"]))
    return "refused, then registered again"


def iceberg_refusals() -> str:
    """Nothing is appended to the table of another topic, and no record is missed unsaid."""
    for topic in ("short", "other"):
        call("topic", "create", topic)
    send("short", {"n": 0})
    append("short")
    has(append("other", place="lake/db/short", status=1), "contains records of topic short")
    shutil.copytree(folder("short"), "moved")
    has(append("short", place="moved", status=1), "was created as")
    Path("moved/metadata/v2.metadata.json").write_text("{")
    has(append("short", place="moved", status=1), "v2.metadata.json of the table: ")
    send("short", {"n": 1}, {"n": 2})
    admin = AdminClient(CLIENT)
    for deleted in admin.delete_records([TopicPartition("short", 0, 2)]).values():
        deleted.result()
    has(append("short", status=1), "offsets 1 to 1 of short-0", "--accept-gaps")
    has(append("short", "--accept-gaps"), "THEY ARE MISSING FROM THE TABLE")
    call("topic", "delete", "short", "--yes")
    call("topic", "create", "short")
    has(append("short", status=1), "the topic was recreated")
    same([row["n"] for row in rows("short")], [0, 2])
    return "another topic, a table that was moved or is damaged, a gap"


CHECKS = [iceberg_columns, iceberg_registry, iceberg_many_commits, iceberg_once, iceberg_in_s3, iceberg_catalog, iceberg_catalog_columns,
          iceberg_refusals]
if os.environ.get("WEIR_COMPAT_SPARK_JARS"):
    from .spark import iceberg_spark

    CHECKS.append(iceberg_spark)
