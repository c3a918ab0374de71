"""Of which moment a file is: snapshots and the log behind them, a cleaner at work, an export that does not end."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import tool
from tool import call, has, make, produce, rows, said, same, start, until

# A segment ends with the first write that comes a millisecond later, and is cleaned at once.
CLEANED = ("segment.ms=1", "min.cleanable.dirty.ratio=0")
# More than a consumer fetches ahead.
LARGE = {f"k{number}": {"text": "x" * 900_000} for number in range(48)}


def _clean(table: str, gone: int) -> None:
    """Waits until the records before this offset have left the log."""
    def is_clean() -> bool:
        produce(table, {"tick": {}})
        return int(call("consume", table, "-e", "--count", "1", "-f", "%o").stdout) >= gone

    until("the log is cleaned", is_clean)


@contextmanager
def _halted(table: str, file: Path) -> Iterator[subprocess.Popen[bytes]]:
    """An export that has begun to read, and stands still. On a machine that is too busy to see that, it has ended."""
    def has_read() -> bool:
        try:
            open_files = list(Path(f"/proc/{export.pid}/fd").iterdir())
            return export.poll() is not None or any(one.stat().st_size > 500_000 for one in open_files)
        except OSError:
            return export.poll() is not None

    with start("kv", "export", table, str(file), "--timeout", str(tool.SECONDS)) as export:
        try:
            until("it reads", has_read, 0.001)
            export.send_signal(signal.SIGSTOP)
            yield export
        finally:
            export.kill()


def restore() -> str:
    """The newest snapshot, with the log, without it, up to a time, and after its table is gone."""
    make("stock", "kv.indexes=code:unique")
    produce("stock", {"a": {"code": 0}})
    call("kv", "snapshot", "stock", "kept/stock")
    first = {"a": {"code": 1}, "b": {"code": 2}, "c": {"code": 3}}
    produce("stock", first)
    newest = call("kv", "snapshot", "stock", "kept/stock").stdout.decode().strip()
    produce("stock", {"a": None, "d": {"code": 1}})
    second, moment = rows("stock"), time.time_ns() // 10**6
    until("a millisecond has passed", lambda: time.time_ns() // 10**6 > moment + 1, 0.001)
    produce("stock", {"b": None, "c": None})
    told = said("kv", "restore", "kept/stock", "stock-now")
    has(told, newest, "offsets 0:4", "replayed 4 records")
    assert "weir:" not in told, told
    same(rows("stock-now"), rows("stock"))
    same(tool.setting("stock-now", "kv.indexes"), "code:unique")
    call("kv", "restore", "kept/stock", "stock-then", "--until", str(moment))
    same(rows("stock-then"), second)
    call("kv", "restore", newest, "stock-only", "--snapshot-only")
    same(rows("stock-only"), first)
    has(said("kv", "restore", "kept/stock", "stock", status=1), "has records")
    has(said("kv", "restore", "kept/nothing", "other", status=1), "no snapshot found")
    call("topic", "delete", "stock", "--yes")
    call("kv", "put", "stock", "stranger", "{}")
    has(said("kv", "restore", "kept/stock", "stock-lost"), "writes after the snapshot are not restored")
    same(rows("stock-lost"), first)
    return "4 ways to restore"


def lost_deletions() -> str:
    """A row stays deleted after its tombstone has left the log."""
    make("brief", "delete.retention.ms=1", *CLEANED)
    produce("brief", {"a": {}})
    call("kv", "snapshot", "brief", "kept/brief")
    produce("brief", {"a": None})
    _clean("brief", 2)
    has(said("kv", "restore", "kept/brief", "brief-again"), "all rows are read from the log")
    same(set(rows("brief-again")), {"tick"})
    return "the row stays deleted"


def schedule() -> str:
    """Snapshots follow each other, and the oldest go; other files stay."""
    call("kv", "put", "timed", "a", "{}")
    folder = Path("kept/timed")
    folder.mkdir(parents=True)
    others = {"notes.parquet", "other-20200101T000000.000Z.parquet"}
    for name in (*others, "timed-20200101T000000.000Z.parquet"):
        (folder / name).write_text("")
    with start("kv", "snapshot", "timed", str(folder), "--every", "1", "--keep", "1") as snapshots:
        try:
            assert snapshots.stdout
            first, second = (Path(snapshots.stdout.readline().decode().strip()) for _ in range(2))
            assert first.name < second.name
            until("the first is deleted", lambda: not first.exists())
        finally:
            snapshots.terminate()
        same(snapshots.wait(tool.SECONDS), 0)
    left = {file.name for file in folder.iterdir()}
    assert others < left and all(name >= second.name for name in left - others), left
    return "2 were taken"


def cleaner() -> str:
    """Rows that are written again while they are exported, and whose old records are cleaned away, are not missing."""
    make("busy", *CLEANED)
    produce("busy", LARGE)
    with _halted("busy", Path("busy.jsonl")) as export:
        produce("busy", {key: {"text": "new"} for key in LARGE})
        _clean("busy", len(LARGE))
        export.send_signal(signal.SIGCONT)
        same(export.wait(tool.SECONDS), 0)
    found = {row["_key"]: row.get("text") for row in map(json.loads, Path("busy.jsonl").read_text().splitlines())}
    same(set(found) - {"tick"}, set(LARGE))
    kinds = {text[:3] for text in found.values() if text}
    assert len(kinds) == 1, f"the rows are not of one moment: {kinds}"
    return f"{len(LARGE)} rows, all {kinds.pop()}"


def ended() -> str:
    """An export that is stopped or killed leaves the file that was there; one that is stopped leaves nothing else."""
    some = dict(list(LARGE.items())[:12])
    make("large")
    produce("large", some)
    interrupted = 0
    for how in (signal.SIGTERM, signal.SIGKILL):
        file = Path(how.name) / "large.csv"
        file.parent.mkdir()
        file.write_text("old")
        with _halted("large", file) as export:
            export.send_signal(how)
            export.send_signal(signal.SIGCONT)
            status = export.wait(tool.SECONDS)
        text = file.read_text()
        assert (text == "old" and status != 0) or text.count("\n") == len(some) + 1
        interrupted += text == "old"
        left = [other.name for other in file.parent.iterdir() if other != file]
        assert all(name.endswith(".partial") and how == signal.SIGKILL for name in left), left
    return f"{interrupted} of 2 were interrupted"


CHECKS: list[tool.Check] = [restore, lost_deletions, schedule, cleaner, ended]
