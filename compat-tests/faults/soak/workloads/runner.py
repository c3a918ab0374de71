"""Runs each application in a thread, and verifies their ledgers against a cluster or its restored copy."""

import traceback
from contextlib import closing
from dataclasses import replace
from enum import Enum, auto
from threading import Event, Thread
from typing import NamedTuple

from harness.process import Failure

from .client import CONVERGENCE_TIMEOUT, RETRY_TIMEOUT, Client, Endpoint
from .workload import Options, Workload


class Restore(Enum):
    # From a backup taken after `stop`: everything is exact.
    BACKUP = auto()
    # From the store, after `seal` and its uploads: tiered topics are exact, views are rebuilt, and other tables are empty.
    BUCKET = auto()


class Progress(NamedTuple):
    """Totals since the start. `errors` counts retriable errors; any other error fails the run."""

    steps: int
    errors: int
    last_error: str


class Workloads:
    def __init__(
        self, endpoint: Endpoint, seed: int = 1, rate: float = 1, replicas: int = 3, tiered: bool = True, sql: bool = True
    ):
        # Imported here so that the ledgers' tests need no client libraries.
        from . import events, jobs, leases, orders, transfers

        options = Options(seed, replicas, tiered, sql)
        watch = orders.Watch(endpoint, options)
        kinds = (transfers.Transfers, transfers.Audits, leases.Leases, events.Events, jobs.Jobs)
        # They stop in this order: the watch has to outlast the writer that waits for it.
        self._workloads = [*(kind(endpoint, options) for kind in kinds), orders.Orders(endpoint, options, watch.copy), watch]
        self._endpoint, self._rate = endpoint, rate
        self._threads: list[tuple[Thread, Event]] = []
        self._failures: list[str] = []

    def set_up(self) -> None:
        """Needs all nodes, and the endpoint's user."""
        self._endpoint.admin("acl", "allow", self._endpoint.user, "read", "topic:app_*", "group:app_*")
        self._endpoint.admin("acl", "allow", self._endpoint.user, "write", "topic:app_*", "transactional-id:app_*")
        for workload in self._workloads:
            workload.set_up()

    def start(self) -> None:
        for workload in self._workloads:
            stopping = Event()
            thread = Thread(target=self._run, args=(workload, stopping), name=workload.name, daemon=True)
            thread.start()
            self._threads.append((thread, stopping))

    def progress(self) -> dict[str, Progress]:
        """Raises `Failure` if an application has failed."""
        if self._failures:
            raise Failure("\n".join(self._failures))
        return {it.name: Progress(it.steps, it.client.errors, it.client.last_error) for it in self._workloads}

    def stop(self) -> None:
        """Completes the steps in progress, which needs an available cluster."""
        for thread, stopping in self._threads:
            stopping.set()
            thread.join(RETRY_TIMEOUT + CONVERGENCE_TIMEOUT)
            if thread.is_alive():
                self._failures.append(f"{thread.name} did not stop")
        if idle := [name for name, it in self.progress().items() if not it.steps]:
            raise Failure(f"no step completed in {', '.join(idle)}")

    def seal(self) -> None:
        """Makes the active segments due for upload."""
        for workload in self._workloads:
            for topic in workload.tiered_topics:
                self._endpoint.admin("config", "set", "segment.ms=1000", "--topic", topic)

    def verify(self, endpoint: Endpoint | None = None, restore: Restore | None = None) -> None:
        """After `stop`, checks every ledger through every broker."""
        endpoint = endpoint or self._endpoint
        for address in endpoint.addresses:
            with closing(Client(replace(endpoint, addresses=[address]))) as client:
                for workload in self._workloads:
                    try:
                        (workload.verify_from_bucket if restore is Restore.BUCKET else workload.verify)(client)
                    except Failure as failure:
                        raise Failure(f"{workload.name} on {address}: {failure}") from failure

    def _run(self, workload: Workload, stopping: Event) -> None:
        try:
            while not stopping.wait(workload.interval / self._rate):
                workload.step()
                workload.steps += 1
            workload.close()
        except Exception as error:
            detail = error if isinstance(error, Failure) else traceback.format_exc()
            self._failures.append(f"{workload.name}, step {workload.steps}, on {workload.client.address}: {detail}")
