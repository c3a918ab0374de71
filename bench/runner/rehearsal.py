"""Warms Kafka with a row's own load: short, discarded runs, until its rate has levelled off and its code is compiled."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from .sampler import compiler_cpu, cpu

# The default of --warm-up: seconds of load per broker, at most.
LIMIT_SECONDS = 90
# The rate has levelled off if none of the latest runs is this much faster than the best before them.
LEVEL = 1.05
# The code is compiled if the JIT compilers used less than this share of the CPU time in the latest runs.
COMPILER_SHARE = 0.05
# How many runs are the latest, and the share of the limit. Another shape of the same load mostly uses compiled code.
FIRST, LATER = (3, 1.0), (1, 1 / 3)


@dataclass(frozen=True)
class Outcome:
    rates: list[float]
    is_rising: bool
    compiler_share: float

    def __str__(self) -> str:
        return (f"{len(self.rates)} discarded runs, the last at {', '.join(f'{rate:,.0f}' for rate in self.rates[-4:])} records/s"
                f"{' and still rising' if self.is_rising else ''}; JIT compilers at {self.compiler_share:.0%} of the CPU time")


class Rehearsals:
    """The loads that an arena's Kafka has been warmed for. A load is a tuple of its tool and its shape."""

    def __init__(self, limit_seconds: float, run_seconds: float):
        # The limit per broker, in runs.
        self.max_runs = math.ceil(limit_seconds / run_seconds)
        self._outcomes: dict[tuple[object, ...], Outcome] = {}

    def is_due(self, server: str, load: tuple[object, ...]) -> bool:
        return server == "kafka" and self.max_runs > 0 and load not in self._outcomes

    def run(self, load: tuple[object, ...], pids: list[int], once: Callable[[], float]) -> None:
        """`once` runs the load and returns its rate."""
        window, share = LATER if any(known[0] == load[0] for known in self._outcomes) else FIRST
        self._outcomes[load] = until_level(once, pids, window, math.ceil(self.max_runs * len(pids) * share))
        print(f"kafka, {load[0]}: {self._outcomes[load]}", flush=True)

    def note(self, server: str, load: tuple[object, ...]) -> dict[str, bool]:
        """What a measurement saves, so that the report can warn of a warm-up that was too short."""
        outcome = self._outcomes.get(load)
        return {"is_still_warming": True} if server == "kafka" and (not outcome or outcome.is_rising) else {}


def until_level(once: Callable[[], float], pids: list[int], window: int, max_runs: int) -> Outcome:
    """Repeats a run until the last `window` runs were neither faster nor spent compiling."""
    def used() -> tuple[float, float]:
        return sum(map(compiler_cpu, pids)), sum(sum(cpu(pid)) for pid in pids)

    rates: list[float] = []
    readings = [used()]
    while True:
        rates.append(once())
        readings.append(used())
        compiling, total = (now - then for now, then in zip(readings[-1], readings[max(0, len(rates) - window)]))
        is_rising = len(rates) <= window or max(rates[-window:]) > LEVEL * max(rates[:-window])
        outcome = Outcome(rates, is_rising, compiling / total if total else 0)
        if len(rates) >= max_runs or not is_rising and outcome.compiler_share < COMPILER_SHARE:
            return outcome
