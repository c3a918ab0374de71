"""Weir's figures beside Kafka's, in plain words."""

from dataclasses import dataclass

from . import table
from .metrics import METRICS
from .row import REDIS
from .summary import Summary

# The metrics that say who is ahead: what each is where a rate does not go without saying, and its unit. Memory for each
# connection is not among them: Kafka's comes out of a heap that it holds from the start.
COMPARED = {
    "mb_per_s": ("", "MB/s"),
    "requests_per_s": ("", "requests/s"),
    "records_per_s": ("", "records/s"),
    "transactions_per_s": ("", "transactions/s"),
    "p50_ms": ("median latency", "ms"),
    "p99_ms": ("p99 latency", "ms"),
    "cpu_us": ("broker CPU", "µs/request"),
    "cpu_s_per_gb": ("broker CPU", "s/GB"),
    "cpu_us_per_transaction": ("broker CPU", "µs/transaction"),
    "join_ms": ("time until all members have joined", "ms"),
    "join_cpu_ms": ("broker CPU until all members have joined", "ms"),
    "leave_ms": ("time until one member has left", "ms"),
    "leave_cpu_ms": ("broker CPU until one member has left", "ms"),
    "ready_ms": ("time until ready", "ms"),
    "memory_mb": ("memory", "MB"),
    "p99_over_alone": ("p99 latency relative to no cold reader", "×"),
    "p99_over_harmless": ("p99 latency relative to benign clients", "×"),
    "cleaned_mb_per_core_s": ("cleaned per CPU second", "MB"),
}


@dataclass(frozen=True)
class Comparison:
    """One metric of one load."""

    load: str
    metric: str
    kafka: float
    weir: float
    # Follows the load's name.
    mark: str = ""

    @property
    def ratio(self) -> float:
        """How many times better Weir is; below 1 it is behind."""
        return self.weir / self.kafka if METRICS[self.metric].more_is_better else self.kafka / self.weir


def compare(summary: Summary, row: str, metric: str, load: str, server: str = "weir",
            mark: str = "") -> Comparison | None:
    """None where either figure is missing. In rows of its protocol, Redis takes Kafka's place."""
    peer, mark = (REDIS, " (against Redis)") if summary.has(row, REDIS) else ("kafka", mark)
    kafka, weir = summary.median(row, peer, metric), summary.median(row, server, metric)
    # A latency in whole milliseconds can be 0.
    is_known = kafka or (kafka == 0 and not METRICS[metric].more_is_better)
    return Comparison(load, metric, kafka, weir, mark) if is_known and weir else None


def render(comparisons: list[Comparison]) -> str:
    """A line for each load, with its ratios. The figures are in the groups' tables."""
    loads: dict[str, list[str]] = {}
    for each in comparisons:
        what, unit = COMPARED[each.metric]
        loads.setdefault(each.load + each.mark, []).append(f"{what or unit} {_digits(each.ratio)} ×")
    return table.render(["load", "ratios"], [[load, "; ".join(ratios)] for load, ratios in loads.items()])


def _digits(ratio: float) -> str:
    return f"{ratio:,.{0 if ratio >= 10 else 1 if ratio >= 2 else 2}f}"
