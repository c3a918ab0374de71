"""Weir beside another build of it: what a change costs, as ratios within one run."""

from . import table
from .metrics import METRICS
from .row import OTHER, Group
from .summary import Summary

TOLERANCE = 0.05
# The columns that are judged besides the rate and the CPU. Tail latencies of short runs are too noisy.
JUDGED = ("ready_ms", "memory_mb", "join_ms", "leave_ms", "kb_per_connection", "idle_cpu_percent", "cleaned_mb_per_core_s",
          "copied_mb_per_s", "p50_ms")


def regressions(groups: list[Group], summary: Summary) -> str:
    """The rows that are more than 5 % worse than with the other build, and how to check them."""
    compared = [(group, row) for group in groups for row in group.rows
                if summary.has(group.id(row), OTHER) and summary.has(group.id(row), "weir")]
    lines = []
    for group, row in compared:
        for column in group.columns:
            name = {"rate": row.rate, "cpu": row.cpu}.get(column, column)
            own, other = (summary.median(group.id(row), server, name) for server in ("weir", OTHER))
            if column in ("rate", "cpu", *JUDGED) and own and other:
                if (1 - own / other if METRICS[name].more_is_better else own / other - 1) > TOLERANCE:
                    lines.append([group.id(row), METRICS[name].title, f"{own / other:.2f}"])
    worse = list(dict.fromkeys(line[0] for line in lines))
    verdict = f"More than 5 % worse than the other build: {len(worse)} of {table.count(len(compared), 'row')}."
    if not worse:
        return verdict
    return "\n\n".join([verdict, table.render(["row", "metric", "this build / other build"], lines),
                        f"Noise can exceed 5 %. To check, measure only these rows again: --rounds 10 --only {','.join(worse)}"])


def ratios(group: Group, summary: Summary) -> str:
    """Of each row the medians of this build, divided by the other's; empty where a run has no other."""
    lines = []
    for row in group.rows:
        id_ = group.id(row)
        if not summary.has(id_, OTHER) or not summary.has(id_, "weir"):
            continue
        names = {column: {"rate": row.rate, "cpu": row.cpu}.get(column, column) for column in group.columns}
        pairs = {column: (summary.median(id_, "weir", name), summary.median(id_, OTHER, name))
                 for column, name in names.items()}
        lines.append([row.name, *(f"{own / other:.2f}" if own and other else "" for own, other in pairs.values())])
    if not lines:
        return ""
    header = ["this build / other build", *(table.title(column) for column in group.columns)]
    return table.render(header, lines, left=1)
