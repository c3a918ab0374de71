"""Where Weir is behind Kafka."""

from . import published
from .compare import COMPARED, Comparison, compare
from .row import UNSYNCED_WEIR, Group
from .summary import Summary

TOLERANCE = 0.05
SETTINGS = {"weir": "", "weir-caching": ", with `write.caching`", UNSYNCED_WEIR: ", both unsynced"}


def comparisons(groups: list[Group], summary: Summary, marks: dict[tuple[str, str], str]) -> list[Comparison]:
    """Everything that both have a figure for."""
    found = []
    for group in groups:
        for row in group.rows:
            mark = marks.get((group.id(row), "kafka"), "")
            name = published.name(group, row)
            for metric in dict.fromkeys((row.rate, "p50_ms", "p99_ms", row.cpu, *group.columns)):
                if metric in COMPARED:
                    found += [compare(summary, group.id(row), metric, name + setting, server, mark)
                              for server, setting in SETTINGS.items()]
    return [each for each in found if each]


def losses(compared: list[Comparison]) -> list[Comparison]:
    """What is more than 5 % worse than Kafka's, the largest loss first."""
    return sorted((each for each in compared if each.ratio * (1 + TOLERANCE) < 1), key=lambda each: each.ratio)
