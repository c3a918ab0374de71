"""The table and chart that RESULTS.md begins with: Weir and Kafka in pairs with the same durability, and with their defaults."""

from . import bars, metrics, table
from .row import SYNCED_KAFKA, UNSYNCED_WEIR
from .summary import Summary

COMMAND = "bench/run.py --headline\nbench/run.py --headline --cluster"
CHART = "headline.svg"
TITLE = "Kafka's perf tools on disk, like for like"
METHOD = """`kafka-producer-perf-test` and `kafka-consumer-perf-test` with their defaults (acks=all), records of 1 KB and six
partitions, at full rate from a warm client JVM. *Both synced*: Kafka's topic has `flush.messages=1`. *Both unsynced*: Weir's topic
has `write.caching=true`. *Both with defaults*: Weir syncs before it acknowledges and Kafka does not; this pair reuses one
measurement from each of the other two. The [three brokers](CLUSTER.md) keep three replicas and share one machine and disk. The
producer reports whole milliseconds, including the time in its own buffer; the consumer reports no latency."""

PRODUCE, CLUSTER_ROW, CACHED, UNCACHED = "disk-warm/1k", "disk-warm/1k-rf3", "disk-consume/cached", "disk-consume/uncached"
ROWS = (PRODUCE, CACHED, UNCACHED)
PAIRS = {"both synced": (SYNCED_KAFKA, "weir"), "both unsynced": ("kafka", UNSYNCED_WEIR), "both with defaults": ("kafka", "weir")}
# For each load and pair: the row, Kafka's server and Weir's.
LOADS = {
    "Produce, one broker": {pair: (PRODUCE, *servers) for pair, servers in PAIRS.items()},
    "Produce, three brokers": {pair: (CLUSTER_ROW, *servers) for pair, servers in PAIRS.items()},
    "Consume, one broker": {"defaults, cached": (CACHED, "kafka", "weir"), "defaults, uncached": (UNCACHED, "kafka", "weir")},
}
RATE, CPU = "records_per_s", "cpu_s_per_gb"


def shown(summary: Summary) -> set[tuple[str, str]]:
    """The rows and servers that the headline has, so that other tables need not repeat them."""
    return {(row, server) for _, _, row, servers in _measured(summary) for server in servers}


def figures(summary: Summary) -> str:
    """The table; empty unless both servers of a pair were measured."""
    lines = [[load, pair, *(_figure(summary, row, server, RATE) for server in servers), _ratio(summary, row, servers),
              *(_latency(summary, row, server) for server in servers), *(_figure(summary, row, server, CPU) for server in servers)]
             for load, pair, row, servers in _measured(summary)]
    header = ["load", "pair", "Kafka records/s", "Weir records/s", "ratio", "Kafka p50 / p99 ms", "Weir p50 / p99 ms",
              "Kafka CPU s/GB", "Weir CPU s/GB"]
    return table.render(header, lines) if lines else ""


def chart(summary: Summary, machine: dict[str, str]) -> str:
    """SVG text; empty if the table is."""
    panels: dict[str, list[bars.Pair]] = {}
    for load, pair, row, servers in _measured(summary):
        both = [bars.Bar(name, summary.values(row, server, RATE), (_latency(summary, row, server), _figure(summary, row, server, CPU)))
                for name, server in zip(("Kafka", "Weir"), servers)]
        panels.setdefault(load, []).append(bars.Pair(pair, _ratio(summary, row, servers), both))
    if not panels:
        return ""
    return bars.chart(
        TITLE, "Synced Kafka has flush.messages=1, unsynced Weir write.caching=true. With defaults, Weir syncs and Kafka does not.", panels,
        f"Apache Kafka {machine.get('Apache Kafka', '')}. 1 KB records, 6 partitions, acks=all, warm client. "
        f"Client and brokers share {machine.get('cores', '?')} cores. Median and range.")


def _measured(summary: Summary) -> list[tuple[str, str, str, list[str]]]:
    return [(load, pair, row, servers) for load, pairs in LOADS.items() for pair, (row, *servers) in pairs.items()
            if all(summary.median(row, server, RATE) for server in servers)]


def _figure(summary: Summary, row: str, server: str, metric: str) -> str:
    return metrics.show(metric, summary.median(row, server, metric))


def _ratio(summary: Summary, row: str, servers: list[str]) -> str:
    kafka, weir = (summary.median(row, server, RATE) for server in servers)
    return f"{weir / kafka:.2f} ×" if kafka and weir else ""


def _latency(summary: Summary, row: str, server: str) -> str:
    return " / ".join(f"{ms:,.0f}" for metric in ("p50_ms", "p99_ms") if (ms := summary.median(row, server, metric)) is not None)
