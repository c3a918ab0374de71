"""Three brokers and a client's program that runs one check after the other on them, each with its kill.

A check passes if the program says so, a leader was killed before it did, another broker took the lead while that one was
dead, and all replicas were in sync again after its return.
"""

import threading
from concurrent.futures import Executor, Future
from dataclasses import replace

from ..cluster import Cluster
from ..process import Failure
from ..results import Result
from ..suite import describe
from . import leaders, moments
from .relay import Relay
from .trap import Kill, Trap


class Agenda:
    """The checks of one suite, which its lanes share out."""

    def __init__(self, suite: str):
        self.suite = suite
        self._taken: set[str] = set()
        self._lock = threading.Lock()

    def take(self, planned: list[str]) -> str | None:
        """The first of these that no lane has taken."""
        with self._lock:
            check = next((check for check in planned if check not in self._taken), None)
            if check:
                self._taken.add(check)
            return check


class Lane:
    """The `programs.Turns` of one program. Brokers come back on a thread of `healer`, and end with that thread."""

    def __init__(self, agenda: Agenda, cluster: Cluster, relay: Relay, healer: Executor):
        self._agenda = agenda
        self._cluster = cluster
        self._relay = relay
        self._healer = healer
        self._healed: Future[str] | None = None
        # The last check has not passed. It may have ended the program, or left clients that would spring the next trap.
        self.is_spoiled = False

    def begin(self, planned: list[str]) -> str | None:
        """Chooses the next check, and sets its trap."""
        check = None if self.is_spoiled else self._agenda.take(planned)
        self._healed = None
        self.is_spoiled |= check is not None
        if check and (moment := moments.of(self._agenda.suite, check)):
            self._relay.set_trap(Trap(self._cluster, moment, self._on_kill))
        return check

    def end(self, result: Result) -> Result:
        """Waits until the cluster is whole, and adds what became of the leader."""
        self._relay.set_trap(None)
        try:
            if not self._healed:
                moment = moments.of(self._agenda.suite, result.check)
                raise Failure(f"no leader was killed: there was no {moment or 'entry in moments.py'}")
            result = replace(result, detail=f"{result.detail}; {self._healed.result()}")
            leaders.await_whole(self._cluster)
        except Exception as problem:
            result = replace(result, ok=False, detail=f"{result.detail}; {describe(problem)}")
        self.is_spoiled = not result.ok
        return result if result.ok else replace(result, detail=f"{result.detail}; logs in {self._cluster.directory.name}")

    def _on_kill(self, kill: Kill) -> None:
        self._healed = self._healer.submit(self._heal, kill)

    def _heal(self, kill: Kill) -> str:
        successor = leaders.await_leader(self._cluster, kill.led)
        self._cluster.brokers[kill.lead.node].start()
        self._relay.open(kill.lead.node)
        return f"{kill}, {successor} took over"
