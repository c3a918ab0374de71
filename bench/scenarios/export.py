"""Measures `weir kv export` and `import`: bytes of keys and values per CPU second of tool and broker combined.

It starts a broker on the loopback address, fills a table, and removes both afterwards. Linux only.
"""

import argparse
import statistics
import tempfile
from pathlib import Path

from one_table import RELEASE, Cost, fill, serve

FORMATS = ("parquet", "csv", "jsonl")
TARGET_MB = 200


def report(what: str, costs: list[Cost], size: int, file: Path) -> float:
    """Prints the run of middle cost, and gives its MB a second and core."""
    middle = statistics.median_low(cost.tool + cost.broker for cost in costs)
    cost = next(cost for cost in costs if cost.tool + cost.broker == middle)
    rate = size / 1e6 / middle
    print(f"| {what} | {rate:.0f} | {cost.tool:.2f} + {cost.broker:.2f} | {cost.seconds:.2f} | {cost.memory_mib:.0f} | "
          f"{file.stat().st_size / 1e6:.0f} |", flush=True)
    return rate


def main() -> None:
    """Measures each format."""
    parser = argparse.ArgumentParser(prog="bench/run.py export", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000)
    parser.add_argument("--runs", type=int, default=3, help="runs per export")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, serve(options.weir, Path(name)) as broker:
        folder = Path(name)
        size = fill(broker, folder, options.rows)
        print("| | MB/s per core | s of CPU, tool + broker | s | tool's MiB | file's MB |\n|---|---|---|---|---|---|")
        rates = []
        for kind in FORMATS:
            file = folder / f"users.{kind}"
            costs = [broker.run("kv", "export", "users", str(file)) for _ in range(options.runs)]
            rates.append(report(f"export, {kind}", costs, size, file))
        file = folder / "users.parquet"
        report("import, parquet", [broker.run("kv", "import", "back", str(file))], size, file)
    print(f"\n{sum(rate >= TARGET_MB for rate in rates)} of {len(rates)} exports reach {TARGET_MB} MB/s per core")


if __name__ == "__main__":
    main()
