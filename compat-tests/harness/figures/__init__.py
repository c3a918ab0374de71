"""Compares the figures that six brokers report with a known workload, after each of a series of changes."""

import os
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack

from .. import install
from ..brokers import COMMON, Broker, Weir
from ..cluster import SECONDS
from ..process import Failure
from ..replicated import leaders
from ..suite import Run, Suite, describe
from . import answers, metrics
from .scrapes import Scrapes
from .workload import NODES, Figures, Workload


def _settle(*sources: Callable[[], Figures]) -> str:
    """Waits until all figures of each source are as expected at once; brokers refresh some only every few seconds."""
    count = 0
    for source in sources:
        end = time.monotonic() + SECONDS
        while True:
            try:
                figures = list(source())
                wrong = [f"{name}: {_difference(found, expected)}" for name, found, expected in figures if found != expected]
            except (Failure, OSError, LookupError, ValueError) as problem:
                wrong = [describe(problem)]
            if not wrong:
                break
            assert time.monotonic() < end, "; ".join(wrong)
            time.sleep(1)
        count += len(figures)
    return f"{count} comparisons"


def _difference(found: object, expected: object) -> str:
    if isinstance(found, dict) and isinstance(expected, dict):
        keys = [key for key in found | expected if found.get(key) != expected.get(key)][:3]
        return ", ".join(f"{key} is {_difference(found.get(key), expected.get(key))}" for key in keys)
    return f"{found} instead of {expected}"


def _move_leaders(six: Workload, scrapes: Scrapes) -> None:
    """Makes the second replica of every partition its leader, which also moves the coordinators."""
    before = scrapes.of("weir_leader_elections_total")
    target = {topic: [nodes[1:] + nodes[:1] for nodes in lists] for topic, lists in leaders.placement(six).items()}
    old = six.partitions()
    leaders.reassign(six, target)
    leaders.await_placement(six, target)

    def elected() -> Figures:
        six.ask(1, "ElectLeaders", 2, TopicPartitions=None, TimeoutMs=30_000)
        parts = six.partitions()
        yield "leaders", [key for key, it in parts.items() if it["LeaderId"] != it["ReplicaNodes"][0]], []
        scrapes.refresh()
        moved = sum(it["LeaderId"] != old[key]["LeaderId"] for key, it in parts.items())
        epochs = sum(it["LeaderEpoch"] - old[key]["LeaderEpoch"] for key, it in parts.items())
        # An election that nobody wins uses up an epoch, and the metadata may have had an election too.
        possible = range(moved, epochs + 2)
        for key, count in scrapes.of("weir_leader_elections_total").items():
            yield f"{count - before[key]} elections in {possible}", count - before[key] in possible, True

    _settle(elected)
    six.append("strict")


def _reassign(six: Workload, _: Scrapes) -> None:
    """Moves all partitions, also the internal ones, three brokers further."""
    target = {topic: [[NODES[(node + 2) % len(NODES)] for node in nodes] for nodes in lists]
              for topic, lists in leaders.placement(six).items()}
    leaders.reassign(six, target)
    leaders.await_placement(six, target)
    six.append("orders")


def _bystander(six: Workload) -> int:
    """A broker that coordinates no group that reads `single`, so the coordinators remember its high watermark."""
    busy = {part["LeaderId"] for (topic, _), part in six.partitions().items() if topic == "__share_group_state"}
    busy.add(leaders.await_leader(six, leaders.Group("fragile")))
    return next(node for node in NODES if node not in busy)


def _freeze(six: Workload, scrapes: Scrapes) -> None:
    """A leader that keeps its connections open and does not respond."""
    broker = six.brokers[_bystander(six)]
    process, broker.process = broker.process, None
    os.kill(process.pid, signal.SIGSTOP)
    try:
        _settle(lambda: metrics.lags(six, scrapes.refresh()))
    finally:
        broker.process = process
        os.kill(process.pid, signal.SIGCONT)


def _kill(six: Workload, scrapes: Scrapes) -> None:
    victim = _bystander(six)
    scrapes.retire(victim)
    six.brokers[victim].kill()
    six.append("orders")
    # A move to the dead broker cannot finish. The old replicas are in sync, so the partition is not under-replicated.
    lists = leaders.placement(six)["orders"]
    index = next(index for index, nodes in enumerate(lists) if victim not in nodes)
    before = list(lists)
    lists[index] = [*lists[index][:2], victim]
    leaders.reassign(six, {"orders": lists})

    def moving() -> Figures:
        parts = six.partitions()
        yield "replicas", len(parts["orders", index]["ReplicaNodes"]), 4
        degraded = sum(victim in it["ReplicaNodes"] and len(it["ReplicaNodes"]) == 3 for it in parts.values())
        yield "under-replicated", scrapes.refresh().total("weir_partitions_under_replicated"), degraded

    _settle(moving)
    leaders.reassign(six, {"orders": before})
    leaders.await_placement(six, {"orders": before})


def _restart(six: Workload, _: Scrapes) -> None:
    for node in set(NODES) - set(six.running()):
        six.brokers[node].start()


def _delete(six: Workload, _: Scrapes) -> None:
    for group in ("audit", "mailers"):
        six.delete_group(group)
    for topic in ("halted", "latest", "users", "strict", "cold"):
        six.delete_topic(topic)


def _recreate(six: Workload, _: Scrapes) -> None:
    """A topic with an old name inherits nothing."""
    six.create("strict", 3, "-c min.insync.replicas=3")
    six.append("strict")
    six.commit("billing", "strict", 1)


STEPS = {"steady": lambda *_: None, "leaders_moved": _move_leaders, "reassigned": _reassign, "frozen": _freeze, "killed": _kill,
         "restarted": _restart, "deleted": _delete, "recreated": _recreate}


def _run(run: Run, _: Broker) -> None:
    if run.kind != "weir" or not any(run.wants(f"figures.{name}") for name in [*STEPS, "coverage"]):
        return
    with ExitStack() as running:
        six = running.enter_context(Workload(run.directory / "figures"))
        six.fill(running.enter_context(Weir(six.directory / "source", COMMON)))
        scrapes = Scrapes(six)

        def check(step: Callable[[Workload, Scrapes], None]) -> str:
            step(six, scrapes)
            return _settle(lambda: answers.kafka(six), lambda: metrics.figures(six, scrapes.refresh()),
                           lambda: answers.commands(six), lambda: answers.console(six))

        # Each step builds on the ones before it.
        for name, step in STEPS.items():
            run.check("figures", f"figures.{name}", lambda: check(step), always=True)
        run.check("figures", "figures.coverage", lambda: metrics.coverage(scrapes), always=True)


SUITES = [
    Suite("figures", "Metrics, console and describe responses on six brokers", lambda: "this tree", install.libs, body=_run,
          restarts=False),
]
