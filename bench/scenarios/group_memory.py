"""Measures the memory per group of an aggregate view. Linux only.

New brokers alternately sum the same number of records into many groups and into a tenth as many, so that buffers cancel out.
"""

import argparse
import statistics
import tempfile
from pathlib import Path

from one_table import RELEASE, serve
from scaling import expect_count


def resident_bytes(weir: Path, records: int, groups: int) -> int:
    """The broker's anonymous memory after it has built the view and opened its table."""
    with tempfile.TemporaryDirectory() as folder, serve(weir, Path(folder)) as broker:
        sales = Path(folder, "sales")
        with sales.open("w") as lines:
            lines.writelines(f'{{"shop":"shop-{number % groups:08}","cents":{number % 9973}}}\n' for number in range(records))
        broker.run("topic", "create", "sales")
        broker.run("produce", "sales", given=sales)
        broker.run("view", "create", "totals", "--from", "sales", "--group-by", "shop", "--sum", "cents")
        broker.run("view", "wait", "totals")
        expect_count(broker, "totals?fresh", groups)
        return 1024 * int(Path(f"/proc/{broker.pid}/status").read_text().partition("RssAnon:")[2].split()[0])


def main() -> None:
    """Prints the median and the range."""
    parser = argparse.ArgumentParser(prog="bench/run.py group-memory", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--groups", type=int, default=1_000_000)
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    few, many = options.groups // 10, options.groups
    sizes = [(resident_bytes(options.weir, many, many) - resident_bytes(options.weir, many, few)) / (many - few)
             for _ in range(options.runs)]
    print(f"{statistics.median(sizes):.0f} resident bytes per group, with the view's table ({min(sizes):.0f} to {max(sizes):.0f})")


if __name__ == "__main__":
    main()
