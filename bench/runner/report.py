"""bench/RESULTS.md: first what a reader decides by, then where Weir is behind, all tables, and how it was measured."""

import textwrap

from . import behind, compare, disks, headlines, kinds, method, paths, published, reached, reference, rows, table
from .charts import Drawing
from .results import Result
from .row import Group
from .summary import Summary


def text(results: list[Result], machine: dict[str, str], drawn: list[Drawing], headline: Summary) -> str:
    """The report on the results of one commit, with these charts. `headline` includes the cluster's rows."""
    summary = Summary(results)
    doubts = reference.doubts(summary)
    marks = dict.fromkeys(doubts, " †")
    groups = [group for group in rows.GROUPS if any(group.id(row) in summary.rows() for row in group.rows)]
    # Starts and memory are measured first, and are of the least interest.
    groups.sort(key=lambda group: group.rows[0].kind in kinds.OWN_SERVERS)
    parts = ["# Weir compared with Apache Kafka", _compared(results[0].commit, machine), _headline(headline), _targets(groups, summary),
             _behind(groups, summary, marks), *(_group(group, summary, marks, drawn) for group in groups),
             method.text(results, summary, machine, doubts)]
    return "\n\n".join(part for part in parts if part) + "\n"


def _compared(commit: str, machine: dict[str, str]) -> str:
    """What was compared, in a sentence, and the difference that a reader must know of."""
    kafka, weir = machine.get("Apache Kafka", ""), machine.get("Weir", "")
    cores, memory = machine.get("cores", "?"), machine.get("memory", "?")
    return filled(
        f"Apache Kafka {kafka} and Weir {weir} (commit `{commit}`) ran the same loads on one machine "
        f"with {cores} cores and {memory} of memory. Each is one node unless a row says otherwise. "
        "By default Weir acknowledges acks=all once the data is synced to disk, and Kafka once it "
        "is in the page cache. Ratios show how many times better Weir is; below 1, it is worse.")


def _headline(summary: Summary) -> str:
    if not (figures := headlines.figures(summary)):
        return ""
    return "\n\n".join([f"## {headlines.TITLE}", f"![{headlines.TITLE}]({paths.CHARTS.name}/{headlines.CHART})", figures,
                        filled(headlines.method(summary) + _cluster_warning(summary)), f"To reproduce:\n\n```\n{headlines.COMMAND}\n```"])


def _cluster_warning(summary: Summary) -> str:
    found = reference.doubts(summary).get((headlines.CLUSTER_PRODUCE, "kafka"))
    return f" **The ratios for three brokers may favour Weir**: Kafka was slower than on an idle machine ({found})." if found else ""


def _targets(groups: list[Group], summary: Summary) -> str:
    lines = [[group.id(row), *str(verdict).split(": ")] for group in groups for row, verdict in reached.verdicts(group, summary)]
    note = filled("""In this table, a ratio is Weir's result divided by the target's baseline. If the durable floor itself misses a
        target for rate or CPU, the target is relative to that floor.""")
    return f"## Targets\n\n{note}\n\n{table.render(['row', 'target', 'Weir'], lines)}" if lines else ""


def _behind(groups: list[Group], summary: Summary, marks: dict[tuple[str, str], str]) -> str:
    if not (compared := behind.comparisons(groups, summary, marks)):
        return ""
    losses = behind.losses(compared)
    return "## Where Weir is behind\n\n" + (compare.render(losses) if losses else "No result is more than 5 % worse.")


def _group(group: Group, summary: Summary, marks: dict[tuple[str, str], str], drawn: list[Drawing]) -> str:
    charts = [f"![{each.title}]({paths.CHARTS.name}/{each.file})" for each in drawn if each.group == group.name]
    is_published = all(group.id(row) in published.ROWS for row in group.rows if group.id(row) in summary.rows())
    command = f"bench/run.py {'--published ' if is_published else ''}--only {group.name}"
    return "\n\n".join(filter(None, [f"## {group.title}", filled(group.method or disks.DESCRIPTIONS.get(group.medium, "")),
                                     f"`{command}`, {rounds(group, summary)}:", table.group(group, summary, marks), *charts]))


def filled(paragraph: str) -> str:
    """A paragraph, wrapped."""
    return textwrap.fill(" ".join(paragraph.split()), 120, break_on_hyphens=False)


def rounds(group: Group, summary: Summary) -> str:
    """How many a group has had, in words."""
    return table.rounds(summary, [(group.id(row), server) for row in group.rows for server in row.servers])
