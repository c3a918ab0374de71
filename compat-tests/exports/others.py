"""DuckDB, pyarrow and pandas read what Weir writes, and write what it reads; moto stores it."""

import json
import os
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import duckdb
import pandas  # type: ignore[import-untyped]
import pyarrow  # type: ignore[import-untyped]
import pyarrow.fs  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]

import tool
from tool import call, entries, has, make, produce, rows, said, same

# Nothing is fetched: Parquet and JSON are built in.
DUCK = duckdb.connect(config={"autoinstall_known_extensions": False})


def _ask(query: str) -> list[tuple[Any, ...]]:
    return DUCK.execute(query).fetchall()


def read_by_others() -> str:
    """Columns have their types, and are queried as any others. What DuckDB makes of them comes back."""
    make("shop", "kv.key=int")
    produce("shop", {
        "1": {"city": "Oslo", "age": 31, "score": 1.5, "vip": True, "tags": ["a", "b"], "home": {"zip": "0150"}, "any": 1},
        "2": {"city": "Oslo", "age": 44, "score": 2, "vip": False, "tags": [], "orders": [{"sku": "tea"}], "any": "x"},
    })
    produce("shop", {"3": {"city": "Rome", "age": 7, "hash": 2**64 - 1}}, "--header=expires=4102444800000")
    for kind in ("parquet", "csv", "jsonl"):
        call("kv", "export", "shop", f"shop.{kind}")
        same(_ask(f"select city, count(*), sum(age) from 'shop.{kind}' group by city order by city"), [("Oslo", 2, 75), ("Rome", 1, 7)])
    same({name: kind for name, kind, *_ in _ask("describe 'shop.parquet'")}, {
        "_key": "BIGINT", "city": "VARCHAR", "age": "BIGINT", "score": "DOUBLE", "vip": "BOOLEAN", "tags": "VARCHAR[]",
        "home": "STRUCT(zip VARCHAR)", "any": "JSON", "orders": "STRUCT(sku VARCHAR)[]", "hash": "DECIMAL(38,0)",
        "_expires": "TIMESTAMP WITH TIME ZONE"})
    same(_ask("select _key, home.zip, orders[1].sku from 'shop.parquet' where 'b' in tags or not vip"), [(1, "0150", None), (2, None, "tea")])
    table = pyarrow.parquet.read_table("shop.parquet")
    same(table.column("tags").to_pylist(), [["a", "b"], [], None])
    same(table.column("_expires").to_pylist()[2], datetime(2100, 1, 1, tzinfo=UTC))
    same(json.loads(pyarrow.parquet.read_metadata("shop.parquet").metadata[b"weir"])["offsets"], [3])
    same(pandas.read_parquet("shop.parquet")["score"].sum(), 3.5)
    # It keeps the metadata, and not the checksum.
    pyarrow.parquet.write_table(table.slice(0, 2), "fewer.parquet")
    has(said("kv", "import", "shop", "fewer.parquet", "--dry-run"), "would import 2 rows")
    _ask("copy (select _key, age + 1 as age, _expires from 'shop.parquet' where city = 'Rome') to 'older.parquet'")
    call("kv", "import", "shop", "older.parquet")
    same(entries("shop")["3"], ({"age": 8}, 4102444800000))
    return "11 typed columns"


def written_by_duckdb() -> str:
    """All its usual types, with each codec, in several groups of rows."""
    columns = {
        "12.50::decimal(6,2)": 12.5, "-1234567890123456789012::decimal(38,0)": -1234567890123456789012, "255::utinyint": 255,
        "18446744073709551615::ubigint": 2**64 - 1, "0.1::float": 0.1, "'nan'::double": "NaN", "date '1969-12-31'": "1969-12-31",
        "time '08:30:00.5'": "08:30:00.500000", "timestamp '9999-12-31 23:59:59'": "9999-12-31T23:59:59.000000",
        "make_timestamp_ns(1)": "1970-01-01T00:00:00.000000001", "to_timestamp(86400)": "1970-01-02T00:00:00.000000Z",
        "uuid '0f8fad5b-d9cb-469f-a165-70867728950e'": "0f8fad5b-d9cb-469f-a165-70867728950e", "'\\xff'::blob": "/w==",
        "[[1, null], [], null]": [[1, None], [], None], "[{'a': ['x'], 'b': null::int}, null]": [{"a": ["x"], "b": None}, None],
        "map {1: 'one', 2: null}": {"1": "one", "2": None}, "'{\"a\": [1]}'::json": {"a": [1]}, "null": None,
        "interval 3 day": {"months": 0, "days": 3, "milliseconds": 0}, "'b'::enum('a', 'b')": "b",
    }
    selected = ", ".join(f"{column} as c{number}" for number, column in enumerate(columns))
    expected = {f"c{number}": value for number, value in enumerate(columns.values())}
    codecs = ("snappy", "zstd", "gzip", "lz4", "uncompressed")
    for codec in codecs:
        _ask(f"copy (select 7 as id, {selected}) to 'duck.parquet' (compression {codec})")
        call("kv", "import", f"duck-{codec}", "duck.parquet", "--key", "id")
        same(rows(f"duck-{codec}"), {"7": {"id": 7} | expected})
    _ask("copy (select range as id, range(range % 4) as list from range(4200)) to 'many.parquet' (row_group_size 2048, parquet_version v2)")
    call("kv", "import", "duck-many", "many.parquet", "--key", "id")
    same(rows("duck-many"), {str(number): {"id": number, "list": list(range(number % 4))} for number in range(4200)})
    _ask("copy (select 1 as id where false) to 'none.parquet'")
    has(said("kv", "import", "duck-many", "none.parquet", "--key", "id"), "imported 0 rows")
    _ask("copy (select 1 as id) to 'brotli.parquet' (compression brotli)")
    has(said("kv", "import", "brotli", "brotli.parquet", "--key", "id", status=1), "Brotli", "zstd")
    return f"{len(columns)} types, {len(codecs)} codecs"


def written_by_pyarrow() -> str:
    """Old and new pages and lists, and a frame of pandas with its index and its missing values."""
    table = pyarrow.table({
        "shop": ["a/b", "c"], "nr": [1, 2], "day": [date(2024, 2, 29), None], "price": [Decimal("-0.05"), None],
        "at": pyarrow.array([datetime(2024, 1, 1, 12, tzinfo=UTC), None], pyarrow.timestamp("ns", "UTC")),
        "items": [[{"sku": "tea", "sizes": [1, 2]}, {"sku": None, "sizes": []}], None], "none": [None, None],
        "map": pyarrow.array([[("k", 1)], []], pyarrow.map_(pyarrow.string(), pyarrow.int8())),
    })
    expected = {
        "a%2Fb/1": {"shop": "a/b", "nr": 1, "day": "2024-02-29", "price": -0.05, "at": "2024-01-01T12:00:00.000000000Z",
                    "items": [{"sku": "tea", "sizes": [1, 2]}, {"sku": None, "sizes": []}], "none": None, "map": {"k": 1}},
        "c/2": {"shop": "c", "nr": 2, "day": None, "price": None, "at": None, "items": None, "none": None, "map": {}},
    }
    ways: list[dict[str, Any]] = [{}, {"data_page_version": "2.0", "compression": "zstd", "store_decimal_as_integer": True},
                                  {"use_deprecated_int96_timestamps": True, "use_compliant_nested_type": False, "compression": "gzip"}]
    for number, way in enumerate(ways):
        pyarrow.parquet.write_table(table, "arrow.parquet", **way)
        call("kv", "import", f"arrow-{number}", "arrow.parquet", "--key", "shop,nr")
        same(rows(f"arrow-{number}"), expected)
    has(said("kv", "import", "arrow-0", "arrow.parquet", "--key", "day,nr", status=1), "row 2", '"day"', "nothing was written")
    frame = pandas.DataFrame({"score": [0.5, float("nan")], "kind": pandas.Categorical(["x", "y"])}, pandas.Index(["a", "b"], name="id"))
    frame.to_parquet("frame.parquet")
    frame.to_csv("frame.csv")
    frame.reset_index().to_json("frame.json", orient="records", indent=2)
    for kind in ("parquet", "csv", "json"):
        call("kv", "import", f"frame-{kind}", f"frame.{kind}", "--key", "id")
        same({key: (row["kind"], row.get("score")) for key, row in rows(f"frame-{kind}").items()}, {"a": ("x", 0.5), "b": ("y", None)})
    return f"{len(ways)} ways of pyarrow, 3 of pandas"


def s3() -> str:
    """To moto and back; pyarrow reads the object there."""
    some = {f"k{number}": {"number": number} for number in range(200)}
    make("stored")
    produce("stored", some)
    call("kv", "export", "stored", "s3://tables/out/stored.parquet")
    store = pyarrow.fs.S3FileSystem(access_key=os.environ["AWS_ACCESS_KEY_ID"], secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
                                    region=os.environ["AWS_REGION"], endpoint_override=os.environ["AWS_ENDPOINT_URL"])
    same(pyarrow.parquet.read_table("tables/out/stored.parquet", filesystem=store).column("number").to_pylist(), list(range(200)))
    call("kv", "import", "stored-back", "s3://tables/out/stored.parquet")
    same(rows("stored-back"), some)
    taken = [call("kv", "snapshot", "stored", "s3://tables/kept/", "--keep", "2").stdout.decode().strip() for _ in range(3)]
    same(sorted(f"s3://{file.path}" for file in store.get_file_info(pyarrow.fs.FileSelector("tables/kept"))), taken[1:])
    produce("stored", {"k0": None, "new": {}})
    call("kv", "restore", "s3://tables/kept", "stored-again")
    same(rows("stored-again"), rows("stored"))
    make("stored-empty")
    call("kv", "export", "stored-empty", "s3://tables/empty.jsonl")
    has(said("kv", "import", "stored-empty", "s3://tables/empty.jsonl"), "imported 0 rows")
    has(said("kv", "import", "x", "s3://tables/missing.csv", status=1), "the object does not exist")
    has(said("kv", "export", "stored", "s3://missing/x.csv", status=1), "cannot write s3://missing/x.csv")
    return "export, import, 3 snapshots, restore"


def folders() -> str:
    """Partitioned folders of pyarrow and DuckDB, on disk and on S3."""
    some = [{"customer": {"id": f"c{number}"}, "year": 2024 + number % 2, "city": city}
            for number, city in enumerate(["Oslo", "S\u00e3o Paulo/x+y=1%", None, "NULL"])]
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(some), "whole.parquet")
    DUCK.execute("copy (from 'whole.parquet') to 'by-duckdb' (format parquet, partition_by (year, city))")
    store = pyarrow.fs.S3FileSystem(access_key=os.environ["AWS_ACCESS_KEY_ID"], secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
                                    region=os.environ["AWS_REGION"], endpoint_override=os.environ["AWS_ENDPOINT_URL"])
    for path, filesystem in (("by-pyarrow", None), ("tables/sales", store)):
        pyarrow.parquet.write_to_dataset(pyarrow.Table.from_pylist(some), path, ["year", "city"], filesystem=filesystem)
    sources = ["by-duckdb", "by-pyarrow", "s3://tables/sales", "s3://tables/sales/"]
    for number, source in enumerate(sources):
        call("kv", "import", f"folder-{number}", source, "--key", "customer.id")
        same(rows(f"folder-{number}"), {f"c{at}": row for at, row in enumerate(some)})
    return f"{len(sources)} folders"


def plain_topic() -> str:
    """DuckDB reads the export of a topic that is not a table."""
    call("topic", "create", "events", "--partitions=1")
    call("produce", "events", "-K", "=", "--null", given='a={"n":1}\n=text\na=\n')
    call("kv", "export", "events", "events.parquet")
    same(_ask("select _key, _offset, n, _value, _tombstone, epoch(_timestamp) > 1e9 from 'events.parquet' order by _offset"),
         [("a", 0, 1, None, None, True), (None, 1, None, "text", None, True), ("a", 2, None, None, True, True)])
    return "3 records"


CHECKS: list[tool.Check] = [read_by_others, written_by_duckdb, written_by_pyarrow, s3, folders, plain_topic]
