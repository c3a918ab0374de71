"""The table and chart that RESULTS.md begins with: Weir and Kafka with their defaults, then with the same durability."""

from . import bars, metrics, table
from .row import BROKERS, SYNCED_KAFKA, UNSYNCED_WEIR
from .summary import Summary

COMMAND = "bench/run.py --headline\nbench/run.py --headline --cluster"
CHART = "headline.svg"
TITLE = "Rate, CPU and latency on disk"
METHOD = """Records have 1 KB, and producers use acks=all. With *defaults*, Weir syncs before it acknowledges and Kafka does not.
*Perf tool* and *consumer tool* are `kafka-producer-perf-test` and `kafka-consumer-perf-test` on six partitions, at full rate from a
warm client JVM; the producer reports whole milliseconds, including the time in its own buffer. *Keyed* is 50 producers with random
keys and 10 consumers on 100 partitions; its latency is end to end, and *half rate* is half of Kafka's full rate. The
[three brokers](CLUSTER.md) keep three replicas and share one machine and disk. *Records/CPU s* is per CPU second of the brokers
and the kernel's writeback. *Written* is bytes written to the disk per byte that a replica received."""
PAIRS_METHOD = """ *Both synced*: Kafka's topic has `flush.messages=1`. *Both unsynced*: Weir's topic has `write.caching=true`. The
other side of each pair is the measurement with defaults."""

PRODUCE, KEYED, KEYED_HALF = "disk-warm/1k", "disk-keyed/top", "disk-keyed/half"
CACHED, UNCACHED = "disk-consume/cached", "disk-consume/uncached"
CLUSTER_PRODUCE, CLUSTER_KEYED = "disk-warm/1k-rf3", "disk-keyed/top-rf3"
ROWS = (PRODUCE, KEYED, KEYED_HALF, CACHED, UNCACHED)
CLUSTER_ROWS = (CLUSTER_PRODUCE, CLUSTER_KEYED)
PERF_TOOL = {"one broker": PRODUCE, "three brokers": CLUSTER_PRODUCE}
# For each panel: Kafka's and Weir's server, and the row of each case.
PANELS = {
    "Perf tool, defaults": (BROKERS, PERF_TOOL),
    "Keyed, defaults": (BROKERS, {"one broker": KEYED, "half rate": KEYED_HALF, "three brokers": CLUSTER_KEYED}),
    "Consumer tool, defaults": (BROKERS, {"cached": CACHED, "uncached": UNCACHED}),
    "Perf tool, both synced": ((SYNCED_KAFKA, "weir"), PERF_TOOL),
    "Perf tool, both unsynced": (("kafka", UNSYNCED_WEIR), PERF_TOOL),
}
RATE, PER_CPU = "records_per_s", "records_per_cpu_s"


def figures(summary: Summary) -> str:
    """The table; empty unless both servers of a pair were measured."""
    lines = [[panel, case, *_compared(summary, row, servers, RATE), *_compared(summary, row, servers, PER_CPU),
              *(_latency(summary, row, server) for server in servers),
              " / ".join(filter(None, (_figure(summary, row, server, "written_ratio") for server in servers))),
              table.rounds(summary, [(row, server) for server in servers])]
             for panel, case, row, servers in _measured(summary)]
    header = ["load", "case", "Kafka records/s", "Weir records/s", "ratio", "Kafka records/CPU s", "Weir records/CPU s", "ratio",
              "Kafka p50 / p99 ms", "Weir p50 / p99 ms", "written, Kafka / Weir", "measured"]
    return table.render(header, lines) if lines else ""


def method(summary: Summary) -> str:
    """What the table's words mean."""
    return METHOD + (PAIRS_METHOD if any(servers != BROKERS for *_, servers in _measured(summary)) else "")


def chart(summary: Summary, machine: dict[str, str]) -> str:
    """SVG text; empty if the table is."""
    panels: dict[str, list[bars.Pair]] = {}
    for panel, case, row, servers in _measured(summary):
        both = [bars.Bar(name, summary.values(row, server, RATE), (_latency(summary, row, server), _figure(summary, row, server, PER_CPU)))
                for name, server in zip(("Kafka", "Weir"), servers)]
        panels.setdefault(panel, []).append(bars.Pair(case, _ratio(summary, row, servers, RATE), both))
    if not panels:
        return ""
    rounds = table.rounds(summary, [(row, server) for _, _, row, servers in _measured(summary) for server in servers])
    return bars.chart(
        TITLE, "With defaults, Weir syncs before it acknowledges and Kafka does not.", panels,
        f"Apache Kafka {machine.get('Apache Kafka', '')}. 1 KB records, acks=all. "
        f"Clients and brokers share {machine.get('cores', '?')} cores. Median and range of {rounds}.")


def _measured(summary: Summary) -> list[tuple[str, str, str, tuple[str, str]]]:
    return [(panel, case, row, servers) for panel, (servers, cases) in PANELS.items() for case, row in cases.items()
            if all(summary.median(row, server, RATE) for server in servers)]


def _compared(summary: Summary, row: str, servers: tuple[str, str], metric: str) -> list[str]:
    return [*(_figure(summary, row, server, metric) for server in servers), _ratio(summary, row, servers, metric)]


def _figure(summary: Summary, row: str, server: str, metric: str) -> str:
    return metrics.show(metric, summary.median(row, server, metric))


def _ratio(summary: Summary, row: str, servers: tuple[str, str], metric: str) -> str:
    kafka, weir = (summary.median(row, server, metric) for server in servers)
    return f"{weir / kafka:.2f} ×" if kafka and weir else ""


def _latency(summary: Summary, row: str, server: str) -> str:
    found = (summary.median(row, server, metric) for metric in ("p50_ms", "p99_ms"))
    return " / ".join(f"{ms:,.0f}" if ms >= 10 else f"{ms:.2g}" for ms in found if ms is not None)
