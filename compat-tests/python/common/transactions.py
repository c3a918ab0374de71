"""Transactions, whatever the client. Each check ends with one that commits on all partitions, so a record too many is read
before its end."""

from contextlib import AbstractContextManager, closing
from typing import Protocol

from .checks import Checks, equal, eventually, true
from .cluster import Cluster
from .lines import Record, offset_of, partition_of, place, same
from .samples import records

# Longer than any run of the checks.
LONG_TIMEOUT_MS = 900_000
SHORTEST_TIMEOUT_MS, LONGEST_TIMEOUT_MS = 2_000, 64_000
# Records of one transaction of the copy loop.
COPIED = 30
COMMITTED, UNCOMMITTED = "read_committed", "read_uncommitted"


class Reader(Protocol):
    """A consumer that begins at the beginning, or where its group has committed."""

    def take(self, count: int) -> list[str]:
        """The lines of exactly so many records."""

    def is_silent(self) -> bool:
        """Whether nothing comes for half a second."""

    def stable_end(self, topic: str) -> int:
        """The end of the first partition, at its isolation level."""

    def close(self) -> None:
        """Leaves its group, if it has one."""


class Transactor(Protocol):
    """A producer with a transactional id. A transaction begins with the first record after the last one's end."""

    def send(self, topic: str, batch: list[Record]) -> list[str]:
        """Waits for the answers, and returns the lines that are in the log now."""

    def send_offset(self, member: Reader, topic: str, offset: int) -> None:
        """Adds an offset of the first partition, for the member's group."""

    def end(self, commits: bool) -> None:
        """Commits or aborts."""


class Library(Protocol):
    """A client."""

    error: type[Exception]

    def transactor(self, name: str, timeout_ms: int) -> AbstractContextManager[Transactor]:
        """It has its epoch."""

    def reader(self, topic: str, partitions: int, isolation: str) -> Reader:
        """Of these partitions, by assignment."""

    def member(self, topic: str, group: str) -> Reader:
        """It reads what is committed."""


def register(checks: Checks, cluster: Cluster, library: Library) -> None:
    for name, body in (("timeout", _timeout), ("copy", _copy), ("commit_abort", _commit_abort), ("open", _open),
                       ("fencing", _fencing)):
        checks.add(f"transaction.{name}", lambda body=body: body(cluster, library))


def _commit_abort(cluster: Cluster, library: Library) -> str:
    """Two producers write among each other to three partitions; each commits once and aborts once."""
    topic = cluster.topic("commit-abort", 3)
    with library.transactor(f"{topic}-a", LONG_TIMEOUT_MS) as a, library.transactor(f"{topic}-b", LONG_TIMEOUT_MS) as b:
        kept = a.send(topic, records(3, 30, 1))
        dropped = b.send(topic, records(3, 30, 2))
        kept += a.send(topic, records(3, 30, 3))
        a.end(commits=True)
        b.end(commits=False)
        dropped += a.send(topic, records(3, 30, 4))
        kept += b.send(topic, records(3, 30, 5))
        a.end(commits=False)
        b.end(commits=True)
    _expect(library, topic, 3, UNCOMMITTED, kept + dropped)
    return _expect(library, topic, 3, COMMITTED, kept)


def _open(cluster: Cluster, library: Library) -> str:
    """What is committed behind an open transaction waits for it."""
    topic = cluster.topic("open", 1)
    with (library.transactor(f"{topic}-a", LONG_TIMEOUT_MS) as a, library.transactor(f"{topic}-b", LONG_TIMEOUT_MS) as b,
          closing(library.reader(topic, 1, COMMITTED)) as reader):
        before = b.send(topic, records(1, 10, 1))
        b.end(commits=True)
        held = a.send(topic, records(1, 10, 2)) + b.send(topic, records(1, 10, 3))
        b.end(commits=True)
        same(before, reader.take(len(before)))
        _expect(library, topic, 1, UNCOMMITTED, before + held)
        true(reader.is_silent(), "records came from behind an open transaction")
        equal(offset_of(held[0]), reader.stable_end(topic), "last stable offset")
        a.end(commits=True)
        return same(held, reader.take(len(held)))


def _fencing(cluster: Cluster, library: Library) -> str:
    """A second producer with the id aborts what the first has open, and the first can do no more."""
    topic = cluster.topic("fencing", 2)
    with library.transactor(topic, LONG_TIMEOUT_MS) as old:
        old.send(topic, records(2, 10, 1))
        with library.transactor(topic, LONG_TIMEOUT_MS) as new:
            kept = new.send(topic, records(2, 10, 2))
            _expect_fenced(library, old)
            new.end(commits=True)
    return _expect(library, topic, 2, COMMITTED, kept)


def _timeout(cluster: Cluster, library: Library, ms: int = SHORTEST_TIMEOUT_MS) -> str:
    """The broker aborts a transaction whose time is up, which lets readers go on."""
    topic = cluster.topic(f"timeout-{ms}", 1)
    with library.transactor(f"{topic}-slow", ms) as slow:
        try:
            slow.send(topic, records(1, 10, 1))
        except library.error:
            # On a busy machine the time is up before the records are written.
            if ms == LONGEST_TIMEOUT_MS:
                raise
            return _timeout(cluster, library, 2 * ms)
        with library.transactor(f"{topic}-other", LONG_TIMEOUT_MS) as other:
            kept = other.send(topic, records(1, 10, 2))
            other.end(commits=True)
        detail = _expect(library, topic, 1, COMMITTED, kept)
        _expect_fenced(library, slow)
    return f"{detail} after {ms} ms"


def _copy(cluster: Cluster, library: Library) -> str:
    """Offsets move with their transaction: the next member reads again what an aborted one had read."""
    source, target = cluster.topic("copy-from", 1), cluster.topic("copy-to", 1)
    originals = records(1, 3 * COPIED, 1)
    lines = cluster.send(source, originals)
    kept: list[str] = []
    with library.transactor(target, LONG_TIMEOUT_MS) as copier:
        for commits in (True, False, True, True):
            due = slice(len(kept), len(kept) + COPIED)
            with closing(library.member(source, target)) as member:
                same(lines[due], member.take(COPIED))
                written = copier.send(target, originals[due])
                copier.send_offset(member, source, due.stop)
                copier.end(commits)
            kept += written if commits else []
            # Not every client waits for offsets that are pending.
            eventually(f"{len(kept)} is committed", lambda: cluster.committed(target, source, 1) == {0: len(kept)})
    return _expect(library, target, 1, COMMITTED, kept)


def _expect(library: Library, topic: str, partitions: int, isolation: str, lines: list[str]) -> str:
    """A reader finds these lines first."""
    with closing(library.reader(topic, partitions, isolation)) as reader:
        return same(sorted(lines, key=place), sorted(reader.take(len(lines)), key=partition_of))


def _expect_fenced(library: Library, transactor: Transactor) -> None:
    try:
        transactor.end(commits=True)
    except library.error as problem:
        true("FENCED" in repr(problem).upper(), f"the commit failed with {problem!r}")
        return
    raise AssertionError("a producer that is fenced has committed")
