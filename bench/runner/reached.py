"""What was to be reached and what was, for the terminal."""

from . import rows, table
from .row import Group, Row
from .summary import Summary
from .targets import Verdict


def verdicts(group: Group, summary: Summary) -> list[tuple[Row, Verdict]]:
    """Each target of a group that there are figures for."""
    checked = [(row, target.check(summary, group.id(row))) for row in group.rows for target in row.targets]
    return [(row, verdict) for row, verdict in checked if verdict.reached is not None]


def of_group(group: Group, summary: Summary) -> str:
    """A table; nothing where there are no targets."""
    lines = []
    for row, verdict in verdicts(group, summary):
        what, _, found = str(verdict).partition(": ")
        server = "" if verdict.target.server == "weir" else f"{table.SERVERS[verdict.target.server]}: "
        lines.append([row.name, server + what, found])
    return table.render(["row", "target", "result"], lines, left=3) if lines else ""


def overview(summary: Summary) -> str:
    """How many are reached, and which are not."""
    found = [(group.id(row), verdict) for group in rows.GROUPS for row, verdict in verdicts(group, summary)]
    missed = [f"  {row}: {verdict}" for row, verdict in found if not verdict.reached]
    return "\n".join([f"{len(found) - len(missed)} targets met, {len(missed)} missed", *missed])
