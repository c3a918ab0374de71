"""PyIceberg and DuckDB, as their users point them at a table."""

import json
import os
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

import duckdb
from pyiceberg.table import StaticTable
from tool import call, said, same

Row = dict[str, Any]


def send(topic: str, *values: object) -> None:
    """Writes values as JSON; a text as it is."""
    call("produce", topic, given="".join(f"{it if isinstance(it, str) else json.dumps(it)}\n" for it in values))


def append(topic: str, *options: str, place: str = "", status: int = 0) -> str:
    """Appends to the table that is called as the topic, and gives what the user is told."""
    return said("iceberg", "append", topic, place or f"lake/db/{topic}", *options, status=status)


def folder(topic: str) -> Path:
    """That of a topic's table."""
    return Path("lake/db", topic).absolute()


def table(place: Path | str) -> StaticTable:
    """The version that the hint names. With a region, nobody but the store is asked."""
    store = {"s3.endpoint": "AWS_ENDPOINT_URL", "s3.region": "AWS_REGION", "s3.access-key-id": "AWS_ACCESS_KEY_ID",
             "s3.secret-access-key": "AWS_SECRET_ACCESS_KEY"}
    return StaticTable.from_metadata(str(place), {name: os.environ[variable] for name, variable in store.items()})


def in_order(rows: list[Row]) -> list[Row]:
    """By partition and offset."""
    return sorted(rows, key=lambda row: (row["_kafka_partition"], row["_kafka_offset"]))


@cache
def _duck() -> duckdb.DuckDBPyConnection:
    duck = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ("avro", "iceberg"):
        duck.load_extension(str(files(f"duckdb_extension_{name}") / f"extensions/v{duckdb.__version__}/{name}.duckdb_extension"))
    return duck


def ask(topic: str, columns: str = "*", where: str = "true") -> list[Row]:
    """What DuckDB answers."""
    rows: list[Row] = _duck().execute(f"select {columns} from iceberg_scan('{folder(topic)}') where {where}").to_arrow_table().to_pylist()
    return rows


def rows(topic: str) -> list[Row]:
    """All rows, on which the two agree; but that PyIceberg makes an empty list of structs of one that is null."""
    def alike(rows: list[Row]) -> list[Row]:
        return [{name: None if value == [] else value for name, value in row.items()} for row in rows]

    found = in_order(ask(topic))
    same(alike(in_order(table(folder(topic)).scan().to_arrow().to_pylist())), alike(found))
    return found


def fields(row: Row) -> Row:
    """The columns of its value's fields that are not null."""
    return {name: value for name, value in row.items() if value is not None and not name.startswith("_kafka_")}
