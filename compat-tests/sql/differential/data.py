"""The tables that Weir and PostgreSQL both get."""

import json
import os
import random
import subprocess

import psycopg

Row = dict[str, object]
TYPES = {"id": "bigint", "qty": "bigint", "price": "numeric", "name": "text", "ok": "boolean", "ts": "text", "doc": "text"}
NAMES = ["", "a", "A", "ab", "a b", " pad ", "Ørsted", "straße", "10", "-3", "x%y", "it's", "日本"]
TIMES = ["2024-01-31 00:00:00", "2024-02-29 23:59:59.5", "2024-03-31 01:30:00", "2023-10-29 02:30:00", "1999-12-31 12:00:00.123456"]
DOCUMENTS = [{"qty": 12}, {"qty": 3, "tags": ["a", "b"]}, {"a": {"b": [1, 2.50, None]}, "qty": "7"}, {"zz": True, "a": None}, {}, [1, "a"]]


def tables() -> dict[str, list[Row]]:
    """Each has duplicates and NULLs in every column but `key`. Prices are multiples of 1/4, so that their sums are exact as floats too."""
    rng = random.Random(0)

    def row() -> Row:
        values: Row = {
            "id": rng.randrange(8), "qty": rng.choice([0, 1, 2, 3, 3, 5, 12, -4, 100]), "price": rng.randrange(-8, 40) / 4,
            "name": rng.choice(NAMES), "ok": rng.random() < 0.5, "ts": rng.choice(TIMES), "doc": rng.choice(DOCUMENTS),
        }
        return {name: value for name, value in values.items() if rng.random() > 0.15}

    first: Row = {"id": 1, "qty": 3, "price": 0.25, "name": "a", "ok": True, "ts": TIMES[0], "doc": DOCUMENTS[0]}
    return {name: [first, *(row() for _ in range(count))] for name, count in (("a", 15), ("b", 11), ("c", 4))}


def load_weir(binary: str, bootstrap: str) -> None:
    environment = os.environ | {"WEIR_BOOTSTRAP": bootstrap}
    for table, rows in tables().items():
        settings = ["--config=cleanup.policy=compact", "--config=kv.enable=true", "--config=kv.indexes=qty name"]
        subprocess.run([binary, "topic", "create", table, *settings], check=True, capture_output=True, env=environment)
        lines = "".join(f"k{at:02}\t{json.dumps(row)}\n" for at, row in enumerate(rows))
        subprocess.run([binary, "produce", table, "-K", "\t"], input=lines.encode(), check=True, capture_output=True, env=environment)


def load_postgres(connection: psycopg.Connection) -> None:
    for table, rows in tables().items():
        columns = ", ".join(f"{name} {of}" for name, of in TYPES.items())
        connection.execute(f"create temporary table {table} (key text, {columns}, value text)".encode())
        for at, row in enumerate(rows):
            values = [json.dumps(row[name]) if name in ("doc", "price") and name in row else row.get(name) for name in TYPES]
            insert = f"insert into {table} values ({', '.join(['%s'] * (len(TYPES) + 2))})"
            connection.execute(insert.encode(), [f"k{at:02}", *values, json.dumps(row)])
        connection.execute(f"analyze {table}".encode())
