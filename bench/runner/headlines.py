"""What RESULTS.md begins with: Kafka's perf tool with its defaults on the disk, then the other main figures."""

from . import bars, compare, metrics, table
from .summary import Summary

COMMAND = "bench/run.py --headline"
CHART = "headline.svg"
TITLE = "kafka-producer-perf-test with its defaults, on a disk"
# By row: the size of its records.
ROWS = {"disk-perf/100b-default-acks-all": "100 B", "disk-perf/1k-default-acks-all": "1 KB"}
SERVERS = {"weir": "Weir", "kafka": "Kafka", "floor": "bare server"}
METRICS = ("records_per_s", "cpu_s_per_gb", "p50_ms", "p99_ms")
PANELS = {"records_per_s": "records/s (more is better)", "cpu_s_per_gb": "broker CPU s/GB (less is better)"}

# The second table: rows in order, each with the metric that counts.
OTHERS = (
    ("disk-produce/16k-1x5", "mb_per_s"),
    ("disk-produce/16k-4x8", "mb_per_s"),
    ("disk-end-to-end/1k", "p50_ms"),
    ("disk-end-to-end/1k", "p99_ms"),
    ("disk-transactions/begin-to-commit", "p50_ms"),
    ("disk-redis/set-1", "requests_per_s"),
    ("disk-redis/set-50", "requests_per_s"),
    ("xfs/perf-1k", "records_per_s"),
    ("slow-sync/perf-1k", "records_per_s"),
    ("native-produce/16k-acks-all", "mb_per_s"),
    ("native-produce/one-4x32-acks-all", "requests_per_s"),
    ("start/empty", "ready_ms"),
    ("memory/idle", "memory_mb"),
)


def figures(summary: Summary, marks: dict[tuple[str, str], str]) -> str:
    """The first table; empty unless both brokers were measured."""
    found = [compare.compare(summary, row, metric, f"Records of {size}", mark=marks.get((row, "kafka"), ""))
             for row, size in ROWS.items() for metric in METRICS]
    known = [each for each in found if each]
    return compare.render(known) if known else ""


def chart(summary: Summary, machine: dict[str, str]) -> str:
    """SVG text; empty if nothing was measured."""
    panels = {f"{size} records: {heading}": found for metric, heading in PANELS.items() for row, size in ROWS.items()
              if (found := _bars(summary, row, metric))}
    if not panels:
        return ""
    rounds = min(filter(None, (summary.rounds(row, server) for row in ROWS for server in SERVERS)))
    return bars.chart(
        TITLE, f"acks=all: Weir syncs before it acknowledges, Apache Kafka {machine.get('Apache Kafka', '')} does not. "
               f"One broker, 6 partitions.", panels,
        f"Median and range of {table.count(rounds, 'round')}. Client and broker share {machine.get('cores', '?')} cores. "
        "The bare server only writes to the page cache.")


def _bars(summary: Summary, row: str, metric: str) -> list[bars.Bar]:
    return [bars.Bar(server, name, metrics.show(metric, median), median, min(values), max(values))
            for server, name in SERVERS.items()
            if (median := summary.median(row, server, metric)) and (values := summary.values(row, server, metric))]
