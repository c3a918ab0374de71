"""A run: all chosen rows on all chosen servers, round by round, so that each server meets the same minutes."""

import time

from . import kinds, machine, media
from .arena import Arena
from .ballast import Ballast, NoBallast
from .choice import MEDIA, Choice
from .progress import Progress, span
from .results import Result, Results
from .row import Group, Row
from .summary import Summary
from .table import line
from harness.process import Failure


class Session:
    """Runs a choice; each measurement is saved and shown when it is there, each group as a table."""

    def __init__(self, choice: Choice, results: Results, commit: str = ""):
        self._choice = choice
        self._results = results
        self.run_id = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        self._commit = commit or machine.commit()
        self._begin = time.monotonic()
        self.failed = 0

    def run(self, show) -> None:
        """`show` is given each group that is complete, and a way to print."""
        self._progress = Progress(self._choice.whole())
        self._progress.say(f"about {span(self._progress.left())}")
        try:
            for name in MEDIA:
                if groups := self._choice.on(name):
                    if self._choice.warms(name):
                        self._progress.step(f"{name}: warming the memory")
                    with Ballast() if self._choice.warms(name) else NoBallast() as ballast:
                        self._progress.done(self._choice.warming(name))
                        medium = media.medium(name, ballast)
                        self._on(Arena(medium, self._choice.is_quick, self._choice.seconds, self._median,
                                       self._choice.is_cluster, any(row.has_tls for group in groups for row in group.rows),
                                       self._choice.warm_up_seconds), groups, show)
        finally:
            self._progress.close()

    def _on(self, arena: Arena, groups: list[Group], show) -> None:
        with arena:
            for group in groups:
                for name in self._choice.running([group]):
                    if name not in arena.servers:
                        self._progress.step(f"{arena.medium.name}: starting and warming {name}")
                        arena.server(name, self._progress.say, self._choice.warms_servers(arena.medium.name))
                        self._progress.done(self._choice.start(name, arena.medium.name))
                self._progress.step(f"{arena.medium.name}: probing the hardware")
                arena.probes.take()
                self._progress.done(arena.probes.cost())
                self._rounds(arena, group)
                self._progress.close()
                show(group, self._progress.say)

    def _rounds(self, arena: Arena, group: Group) -> None:
        last = 0.0
        for round_ in self._choice.group_rounds(group):
            begin, pairs = time.monotonic(), self._choice.pairs(group, round_)
            if round_ and pairs and not self._choice.has_time(group, begin - self._begin + last):
                self._progress.say(f"{group.name}: out of time, skipping round {round_ + 1}")
                return
            for row, name in pairs:
                self._measure(arena, group, row, name, round_)
            last = time.monotonic() - begin

    def _measure(self, arena: Arena, group: Group, row: Row, name: str, round_: int) -> None:
        id_ = group.id(row)
        self._progress.step(f"{id_}, {name}, round {round_ + 1}")
        load, error = {}, ""
        try:
            if row.has_rehearsal and (id_, name) not in arena.rehearsed:
                kinds.KINDS[row.kind](arena, name, row)
                arena.rehearsed.add((id_, name))
            arena.await_quiet()
            arena.medium.ballast.fill()
            if row.probes:
                # For as long as what is compared with it, so that it meets as much memory that nobody used of late.
                arena.probes.take(row.probes, self._choice.seconds)
                arena.medium.ballast.fill()
            load = kinds.KINDS[row.kind](arena, name, row)
            if load.get("requests") == 0:
                raise Failure("no request completed during the measurement")
        except Failure as problem:
            error = str(problem)
            self.failed += 1
            arena.keep_logs(name)
            arena.restart_dead(self._progress.say)
        result = Result(self.run_id, self._commit, id_, name, round_ + 1, round(time.time(), 1), load,
                        dict(arena.probes.latest), error)
        self._results.add(result)
        self._progress.done(self._choice.cost(row, name, round_), line(row, result))
        if not error and (kept := arena.settle(name)):
            self._progress.say(kept)

    def _median(self, row: str, server: str, metric: str) -> float | None:
        return Summary(self._results.all).median(row, server, metric)
