"""Measures the CPU time per row of an import, an index build and a view's backfill at two sizes, and of recovery from a kill.

The sizes alternate, each on a new broker, after a warm-up at the smaller one. Linux only.

Compaction is reported apart: it starts on a timer, during any step, and the smaller table has no closed segment to compact.
"""

import argparse
import contextlib
import json
import os
import statistics
import tempfile
import time
from pathlib import Path
from urllib.request import urlopen

from one_table import RELEASE, Broker, serve, write_rows

BUILD, RECOVERY = "index build", "first indexed query after a kill"


def expect_count(broker: Broker, query: str, expected: int) -> None:
    """Exits unless a query counts that many rows."""
    with urlopen(f"http://{broker.address}/kv/{query}&count") as response:
        if (found := json.load(response)["count"]) != expected:
            raise SystemExit(f"{query} counts {found} rows instead of {expected}")


def compaction_cpu(broker: Broker) -> float:
    """The CPU seconds of the log cleaner's threads so far."""
    ticks = 0
    for thread in Path(f"/proc/{broker.pid}/task").iterdir():
        with contextlib.suppress(OSError):
            name, _, fields = (thread / "stat").read_text().rpartition(")")
            ticks += sum(map(int, fields.split()[11:13])) if "weir-cleaner" in name else 0
    return ticks / os.sysconf("SC_CLK_TCK")


def other_cpu(broker: Broker) -> float:
    """The CPU seconds of all other threads so far."""
    return broker.cpu() - compaction_cpu(broker)


def write_lines(folder: Path, count: int) -> Path:
    """A JSON Lines file whose rows have their key in `id`."""
    rows, lines = folder / "rows", folder / f"{count}.jsonl"
    write_rows(rows, count)
    with rows.open() as source, lines.open("w") as target:
        target.writelines('{"id":"' + line.replace("\t{", '",', 1) for line in source)
    rows.unlink()
    return lines


def run(weir: Path, lines: Path, count: int, pause: float) -> dict[str, float]:
    """The CPU seconds of each step. An import includes its tool, and recovery includes the broker's startup."""
    with lines.open() as rows:
        email = json.loads(next(rows))["email"]
        matches = 1 + sum(email in row for row in rows)
    indexed, costs = f"users?where=email=%27{email}%27", {}
    with tempfile.TemporaryDirectory() as folder:
        with serve(weir, Path(folder)) as broker:
            before = other_cpu(broker)
            tool = broker.run("kv", "import", "users", str(lines), "--key", "id").tool
            expect_count(broker, "users?scan", count)
            costs["import"], before = tool + other_cpu(broker) - before, other_cpu(broker)
            broker.run("kv", "add-index", "users", "email")
            expect_count(broker, indexed, matches)
            costs[BUILD] = other_cpu(broker) - before
            time.sleep(pause)
            compaction = compaction_cpu(broker)
        # `serve` ends a broker with SIGKILL.
        with serve(weir, Path(folder)) as broker:
            expect_count(broker, indexed, matches)
            costs[RECOVERY] = before = other_cpu(broker)
            broker.run("view", "create", "latest", "--from", "users")
            broker.run("view", "wait", "latest")
            expect_count(broker, "latest?fresh", count)
            costs["backfill"] = other_cpu(broker) - before
            costs["compaction, in all steps"] = compaction + compaction_cpu(broker)
    return costs


def main() -> None:
    """Prints the medians."""
    parser = argparse.ArgumentParser(prog="bench/run.py scaling", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000, help="the larger size; the smaller is a tenth")
    parser.add_argument("--pause", type=float, default=5, help="seconds between the index build and the kill")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    few, many = options.rows // 10, options.rows
    with tempfile.TemporaryDirectory() as folder:
        files = {count: write_lines(Path(folder), count) for count in (few, many)}
        run(options.weir, files[few], few, 0)
        runs = [{count: run(options.weir, files[count], count, options.pause) for count in files} for _ in range(options.runs)]
    small, large = ({step: statistics.median(it[count][step] for it in runs) for step in runs[0][count]} for count in files)
    print(f"| CPU µs per row | {few:,} rows | {many:,} rows | Ratio |\n|---|---:|---:|---:|")
    for step in small:
        one, other = small[step] * 1e6 / few, large[step] * 1e6 / many
        ratio = f"{other / one:.2f}" if one else ""
        print(f"| {step} | {one:.2f} | {other:.2f} | {ratio} |")
    print(f"\nAt {many:,} rows, the {RECOVERY} takes {large[RECOVERY]:.2f} CPU seconds and an {BUILD} {large[BUILD]:.2f}: "
          f"a ratio of {large[RECOVERY] / large[BUILD]:.2f}")


if __name__ == "__main__":
    main()
