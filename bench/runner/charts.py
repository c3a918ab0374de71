"""The charts of the report: what growth does to a rate, and the tail of latencies."""

from dataclasses import dataclass
from pathlib import Path

from . import headlines, published, rows
from .metrics import METRICS
from .row import Group
from .summary import Summary
from .svg import COLOURS, Chart
from .table import SERVERS

# By group: what is drawn over its rows.
GROWTH = {"connections": "requests_per_s", "partitions": "mb_per_s"}
LATENCY = ("native-produce/16k-acks-all", "disk-end-to-end/1k")
PERCENTILES = {"p50": "p50", "p90": "p90", "p99": "p99", "p999": "p99.9", "max": "max"}


@dataclass(frozen=True)
class Drawing:
    """A chart that belongs below a group's table, or without a group to the headline."""

    group: str
    file: str
    title: str
    svg: str


def draw(summary: Summary, machine: dict[str, str], headline: Summary) -> list[Drawing]:
    """Those that there are figures for."""
    drawn = [Drawing("", headlines.CHART, headlines.TITLE, headlines.chart(headline, machine))]
    drawn += [_growth(summary, group, GROWTH[group.name]) for group in rows.GROUPS if group.name in GROWTH]
    drawn += [_latency(summary, row) for row in LATENCY]
    return [drawing for drawing in drawn if drawing.svg]


def save(drawn: list[Drawing], directory: Path) -> None:
    """Writes them, and removes those of earlier reports."""
    directory.mkdir(parents=True, exist_ok=True)
    for old in directory.glob("*.svg"):
        old.unlink()
    for drawing in drawn:
        (directory / drawing.file).write_text(drawing.svg)


def _growth(summary: Summary, group: Group, metric: str) -> Drawing:
    measured = [row for row in group.rows if group.id(row) in summary.rows()]
    series = {server: [summary.median(group.id(row), server, metric) for row in measured] for server in COLOURS}
    title = f"Scaling with {group.name}"
    svg = _lines(series, [f"{int(row.name):,}" for row in measured], title, METRICS[metric].title)
    return Drawing(group.name, f"{group.name}-{metric}.svg", f"{title}, {METRICS[metric].title}", svg)


def _latency(summary: Summary, row: str) -> Drawing:
    series = {server: [summary.latency(row, server, name) for name in PERCENTILES] for server in COLOURS}
    title = published.NAMES[row]
    svg = _lines(series, list(PERCENTILES.values()), title, "ms", is_log=True)
    return Drawing(row.partition("/")[0], f"latency-{row.replace('/', '-')}.svg", f"{title}, ms", svg)


def _lines(series: dict[str, list[float | None]], names: list[str], title: str, unit: str, is_log: bool = False) -> str:
    """Nothing where there are no figures."""
    known = [value for values in series.values() for value in values if value]
    if not known:
        return ""
    chart = Chart(title, unit, max(known), min(known), is_log)
    chart.columns(names)
    for server, values in series.items():
        if any(values):
            chart.legend(server, SERVERS[server])
            chart.line(server, [value or None for value in values])
    return chart.text()
