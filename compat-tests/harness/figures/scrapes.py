"""The latest scrape of each broker. Asserts that no series appears twice and that no counter decreases."""

import re
import time
from collections import Counter

from .workload import Workload

# A metric's name, and its labels with their values.
Series = tuple[str, tuple[tuple[str, str], ...]]


class Scrapes:
    def __init__(self, six: Workload):
        self._six = six
        self._latest: dict[int, dict[Series, float]] = {}
        self._retired: Counter[Series] = Counter()
        self.types: dict[str, str] = {}
        self.started_at = 0.0
        # The metrics that a check has read.
        self.read: set[str] = set()

    def refresh(self) -> "Scrapes":
        self.started_at = time.time()
        for node in self._six.running():
            text = self._six.get(node, "metrics")
            self.types |= dict(re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE))
            lines = re.findall(r"^(\w+)(.*) (\S+)$", text, re.MULTILINE)
            now = {(name, tuple(re.findall(r'(\w+)="([^"]*)"', labels))): float(value) for name, labels, value in lines}
            assert len(now) == len(lines), f"broker {node} repeats a series"
            before, self._latest[node] = self._latest.get(node, {}), now
            for series, value in before.items():
                assert self.types.get(series[0]) == "gauge" or now.get(series, value) >= value, f"{series} fell on {node}"
        topics = {topic for topic, _ in self._six.partitions()} | {None}
        self._retired = Counter({key: value for key, value in self._retired.items() if dict(key[1]).get("topic") in topics})
        return self

    def retire(self, node: int) -> None:
        """Keeps the counts of a broker that is about to be killed, for `ever`."""
        self.refresh()
        self._retired.update(self._latest.pop(node))

    def of(self, name: str, *labels: str, **where: str) -> dict[tuple, float]:
        """A metric by node and these labels, summed over the other labels."""
        assert name.removesuffix("_count") in self.types, f"no broker has {name}"
        self.read.add(name.removesuffix("_count"))
        sums: Counter[tuple] = Counter()
        for node in self._six.running():
            for (found, pairs), value in self._latest[node].items():
                if found == name and where.items() <= set(pairs):
                    values = (dict(pairs)[label] for label in labels)
                    sums[node, *(int(it) if it.isdigit() else it for it in values)] += value
        return dict(sums)

    def summed(self, name: str, *labels: str) -> dict[tuple, float]:
        """A metric by these labels, summed over the nodes."""
        sums: Counter[tuple] = Counter()
        for (_, *key), value in self.of(name, *labels).items():
            sums[tuple(key)] += value
        return dict(sums)

    def total(self, name: str, **where: str) -> float:
        return sum(self.of(name, **where).values())

    def ever(self, name: str, **where: str) -> float:
        """A counter's total, including killed processes."""
        lost = (value for (found, pairs), value in self._retired.items() if found == name and where.items() <= set(pairs))
        return self.total(name, **where) + sum(lost)

    def labelled(self, label: str) -> set[tuple[str, str]]:
        """Each metric that has this label, with each of its values."""
        return {(name, dict(pairs)[label]) for node in self._six.running() for name, pairs in self._latest[node]
                if label in dict(pairs)}
