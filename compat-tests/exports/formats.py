"""Tables out and in again, in every format; and what is said of files that are wrong."""

import csv
import os
import stat
from pathlib import Path
from typing import Any

import tool
from tool import call, entries, has, make, produce, rows, said, same, setting

FORMATS = ("parquet", "csv", "jsonl")
# So many rows stand before the last, which has a field of its own.
ROWS = int(os.environ.get("WEIR_EXPORT_ROWS", "300"))

ODD: dict[str, Any] = {
    "nested": {"home": {"zip": "01234", "at": [59.9, 10]}, "orders": [{"sku": "tea", "count": 2}, None, {}], "tags": []},
    "mixed": {"age": "unknown", "home": None, "large": 2**64 - 1, "huge": -(10**45)},
    "text/ü": {"city": '=1+1, "x"\n', "_key": "its own", "": "", "large": -(2**63)},
    "empty": {},
}


def _back_again(table: str, *settings: str, formats: tuple[str, ...] = FORMATS) -> None:
    """Each format gives the same rows. Only Parquet has the settings; the others are told them."""
    expected = entries(table)
    assert expected
    for kind in formats:
        call("kv", "export", table, f"{table}.{kind}")
        told = [f"--config={one}" for one in settings if kind != "parquet"]
        call("kv", "import", f"{table}-{kind}", f"{table}.{kind}", *told)
        same(entries(f"{table}-{kind}"), expected)


def round_trip() -> str:
    """Values of all shapes, rows that were written again, deleted, or end; partitions and settings."""
    make("people", "kv.indexes=city", "kv.partitioner=crc32", "kv.invalid=skip", partitions=3)
    produce("people", {f"p{number}": {"city": "gone", "old": True} for number in range(ROWS + 1)})
    produce("people", {f"p{number}": {"city": f"c{number % 7}", "age": number} for number in range(ROWS)} | ODD)
    produce("people", {f"p{ROWS}": None, "p1": ["no", "row"]})
    produce("people", {"p2": {"city": "ended"}}, "--header=expires=1000000000000")
    produce("people", {"last": {"late": 0.1}}, "--header=expires=4102444800123")
    _back_again("people")
    has(said("kv", "export", "people", "-"), f"exported {ROWS + 3} rows", "offsets 0:", " 2:", "skipped 1 key")
    same([setting("people-parquet", name) for name in ("kv.indexes", "kv.partitioner")], ["city", "crc32"])
    has(said("kv", "export", "people-parquet", "-"), " 2:")
    expected = entries("people")
    for kind in FORMATS:
        call("kv", "import", f"piped-{kind}", "-", given=call("kv", "export", "people", "-", "--format", kind).stdout)
        same(entries(f"piped-{kind}"), expected)
    changed = Path("people.parquet").read_bytes().replace(b"unknown", b"unknowN")
    has(said("kv", "import", "changed", "-", given=changed, status=1), "corrupt", "nothing was written")
    with open("people.csv", newline="") as file:
        cells = [cell for row in csv.reader(file) for cell in row]
    same([cell for cell in cells if "1+1" in cell], ["'" + ODD["text/ü"]["city"]])
    return f"{ROWS + 3} rows in {len(FORMATS)} formats"


def keys() -> str:
    """Keys of every kind, and values that are bytes."""
    kinds = {"string": ["a b", "007"], "int": ["-5", str(2**64 - 1)], "integer": ["-1", "7"], "long": [str(-(2**63)), "0"],
             "uuid": ["0f8fad5b-d9cb-469f-a165-70867728950e"], "time": ["2026-05-01", "2026-05-01T09:30:00.50Z"],
             "string/int": ["a%2Fb/7"]}
    for kind, some in kinds.items():
        table = "keys-" + kind.replace("/", "-")
        make(table, f"kv.key={kind}", partitions=2)
        for key in some:
            call("kv", "put", table, key, '{"a":1}')
        # CSV and JSON lines write every key as a text: one kind that is stored so and one that is not show it.
        _back_again(table, f"kv.key={kind}", formats=FORMATS if kind in ("string", "long") else ("parquet",))
        same(setting(f"{table}-parquet", "kv.key"), kind)
    make("raw", "kv.value=bytes")
    call("produce", "raw", "-K", ":", "-D", "|", given=b"\xff\x00:\x80\n\x00|plain:=text|none:|")
    _back_again("raw")
    # As the records of Redis' collections, where all happen to be UTF-8.
    make("zeros", "kv.value=bytes")
    call("produce", "zeros", "-K", ":", "-D", "|", given=b"a\0k:\1h\0\r\n|\0m:\1|\0c\0\0e :\0\0 |")
    _back_again("zeros")
    return f"{len(kinds) + 1} kinds of keys"


def sheets() -> str:
    """CSV as a spreadsheet saves it, and files that are wrong: these leave the table as it was."""
    text = "Nr;Name;Zip;Price\r\n1;Zoë;01234;1,5\r\n2;\"Bo; jr\";99999;\r\n"
    expected = {"1": {"Nr": 1, "Name": "Zoë", "Zip": "01234", "Price": 1.5}, "2": {"Nr": 2, "Name": "Bo; jr", "Zip": "99999"}}
    for encoding in ("utf-8-sig", "utf-16", "cp1252"):
        named = ["--encoding", encoding] if encoding == "cp1252" else []
        call("kv", "import", f"sheet-{encoding}", "-", "--key", "nr", *named, given=text.encode(encoding))
        same(rows(f"sheet-{encoding}"), expected)
    table = "sheet-cp1252"
    has(said("kv", "import", table, "-", "--key", "Nr", given=text + "3;c;1;1\r\n4;d\r\n", status=1), "line 5", "nothing was written")
    has(said("kv", "import", table, "-", given=text, status=1), "--key COLUMN", '"Zip"')
    twice = text + "1;c;1;1\r\n"
    has(said("kv", "import", table, "-", "--key", "Nr", given=twice, status=1), "line 2 and line 4", "--allow-duplicates")
    has(said("kv", "import", table, "-", "--key", "Nr", "--dry-run", "--allow-duplicates", given=twice), "would import 2")
    has(said("kv", "import", "keys-new", "-", "--key=Name", "-c", "kv.key=int", given=text, status=1), "line 2", "kv.key=int")
    has(said("kv", "export", "keys-new", "x.csv", status=1), "table keys-new does not exist")
    same(rows(table), expected)
    make("unique", "kv.indexes=mail:unique")
    call("kv", "put", "unique", "a", '{"mail":"m"}')
    has(said("kv", "import", "unique", "-", given='{"_key":"b","mail":"m"}', status=1), "0 of 1 row", "mail")
    return "3 encodings, 6 refusals"


def replacing() -> str:
    """A file that is replaced keeps who may read it, and a link to it stays one."""
    call("kv", "put", "small", "a", "{}")
    Path("private.csv").write_text("old")
    Path("private.csv").chmod(0o600)
    Path("link.csv").symlink_to("private.csv")
    call("kv", "export", "small", "link.csv")
    same((Path("private.csv").read_text(), stat.S_IMODE(Path("private.csv").stat().st_mode)), ("_key\na\n", 0o600))
    assert Path("link.csv").is_symlink()
    has(said("kv", "export", "small", "missing/x.csv", status=1), "cannot write missing/x.csv")
    has(said("kv", "export", "small", "x.txt", status=2), "--format")
    return "mode and link stay"


CHECKS: list[tool.Check] = [round_trip, keys, sheets, replacing]
