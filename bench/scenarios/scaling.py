"""Measures the CPU time per row of an import, an index build and a view's backfill at two sizes, and of recovery from a kill.

The sizes alternate, each on a new broker, after a warm-up at the smaller one. Linux only.

Compaction starts on a timer, during any step, and only the larger table has closed segments to compact. Compare the steps with
`--no-compaction`, and their sum without it.
"""

import argparse
import json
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


def write_lines(folder: Path, count: int) -> Path:
    """A JSON Lines file whose rows have their key in `id`."""
    rows, lines = folder / "rows", folder / f"{count}.jsonl"
    write_rows(rows, count)
    with rows.open() as source, lines.open("w") as target:
        target.writelines('{"id":"' + line.replace("\t{", '",', 1) for line in source)
    rows.unlink()
    return lines


def run(weir: Path, lines: Path, count: int, pause: float, flags: list[str]) -> dict[str, float]:
    """The CPU seconds of each step. An import includes its tool, and recovery includes the broker's startup."""
    with lines.open() as rows:
        email = json.loads(next(rows))["email"]
        matches = 1 + sum(email in row for row in rows)
    indexed, costs = f"users?where=email=%27{email}%27", {}
    with tempfile.TemporaryDirectory() as folder:
        with serve(weir, Path(folder), *flags) as broker:
            before = broker.cpu()
            tool = broker.run("kv", "import", "users", str(lines), "--key", "id").tool
            expect_count(broker, "users?scan", count)
            costs["import"], before = tool + broker.cpu() - before, broker.cpu()
            broker.run("kv", "add-index", "users", "email")
            expect_count(broker, indexed, matches)
            costs[BUILD] = broker.cpu() - before
            time.sleep(pause)
        # `serve` ends a broker with SIGKILL.
        with serve(weir, Path(folder), *flags) as broker:
            expect_count(broker, indexed, matches)
            costs[RECOVERY] = before = broker.cpu()
            broker.run("view", "create", "latest", "--from", "users")
            broker.run("view", "wait", "latest")
            expect_count(broker, "latest?fresh", count)
            costs["backfill"] = broker.cpu() - before
    costs["all three steps"] = costs["import"] + costs[BUILD] + costs["backfill"]
    return costs


def main() -> None:
    """Prints the medians."""
    parser = argparse.ArgumentParser(prog="bench/run.py scaling", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000, help="the larger size; the smaller is a tenth")
    parser.add_argument("--pause", type=float, default=5, help="seconds between the index build and the kill")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--no-compaction", action="store_true", help="disable the log cleaner")
    options = parser.parse_args()
    flags = ["--set", "log.cleaner.enable=false"] if options.no_compaction else []
    few, many = options.rows // 10, options.rows
    with tempfile.TemporaryDirectory() as folder:
        files = {count: write_lines(Path(folder), count) for count in (few, many)}
        run(options.weir, files[few], few, 0, flags)
        runs = [{count: run(options.weir, files[count], count, options.pause, flags) for count in files}
                for _ in range(options.runs)]
    small, large = ({step: statistics.median(it[count][step] for it in runs) for step in runs[0][count]} for count in files)
    print(f"| CPU µs per row | {few:,} rows | {many:,} rows | Ratio |\n|---|---:|---:|---:|")
    for step in small:
        one, other = small[step] * 1e6 / few, large[step] * 1e6 / many
        print(f"| {step} | {one:.2f} | {other:.2f} | {other / one:.2f} |")
    print(f"\nAt {many:,} rows, the {RECOVERY} takes {large[RECOVERY]:.2f} CPU seconds and an {BUILD} {large[BUILD]:.2f}: "
          f"a ratio of {large[RECOVERY] / large[BUILD]:.2f}")


if __name__ == "__main__":
    main()
