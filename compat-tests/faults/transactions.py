"""The transactions of a history, and what must not be among them. Pure."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter

from .anomaly import Anomaly, Place
from .history import Event, Kind


@dataclass(eq=False)
class Transaction:
    """What one client did between a begin and the next."""

    name: str
    group: str
    sent: list[str] = field(default_factory=list)
    polled: list[str] = field(default_factory=list)
    # When its client was about to commit it.
    ending_ms: int | None = None
    # ENDED or ABORTED, if its client was told.
    outcome: Kind | None = None

    @property
    def is_aborted(self) -> bool:
        """In a history that has ended: whether it is certain not to be committed."""
        return self.ending_ms is None or self.outcome == Kind.ABORTED


class Transactions:
    """Takes all events; those of clients without transactions change nothing."""

    def __init__(self) -> None:
        self._all: list[Transaction] = []
        self._current: dict[str, Transaction] = {}
        self._writer: dict[str, Transaction] = {}
        self._first_read_ms: dict[str, int] = {}

    def take(self, event: Event) -> None:
        """The next event."""
        if event.kind == Kind.BEGIN:
            self._all.append(Transaction(f"{event.who} from {event.ms}", event.group))
            self._current[event.who] = self._all[-1]
        elif event.kind == Kind.POLL:
            self._first_read_ms[event.text] = min(event.ms, self._first_read_ms.get(event.text, event.ms))
        if not (transaction := self._current.get(event.who)):
            return
        match event.kind:
            case Kind.SEND:
                transaction.sent.append(event.text)
                self._writer[event.text] = transaction
            case Kind.POLL:
                transaction.polled.append(event.text)
            case Kind.ENDING:
                transaction.ending_ms = event.ms
            case Kind.ENDED | Kind.ABORTED:
                transaction.outcome = event.kind

    def of(self, who: str) -> Transaction | None:
        """The last one that a client began."""
        return self._current.get(who)

    def torn(self) -> set[str]:
        """The values that nobody has read, of transactions that somebody has read from."""
        return {value for it in self._all if self._was_read(it) for value in it.sent if value not in self._first_read_ms}

    def verdict(self, place_of: Mapping[str, Place]) -> list[Anomaly]:
        """The anomalies of a history that has ended."""
        torn = [Anomaly("torn-transaction", f"{value} is missing, and the rest of {self._writer[value].name} was read")
                for value in sorted(self.torn()) if not self._writer[value].is_aborted]
        return [*torn, *self._read_too_early(place_of), *self._cycles(), *self._not_once(place_of)]

    def _was_read(self, transaction: Transaction) -> bool:
        return any(value in self._first_read_ms for value in transaction.sent)

    def _read_too_early(self, place_of: Mapping[str, Place]) -> Iterator[Anomaly]:
        for value, read_ms in sorted(self._first_read_ms.items()):
            if not (writer := self._writer.get(value)):
                continue
            if writer.is_aborted:
                yield Anomaly("aborted-read", f"{value} at {place_of[value]} is of {writer.name}, which was aborted")
            # All clients have one clock.
            elif value in writer.polled or read_ms < (writer.ending_ms or 0):
                yield Anomaly("precommitted-read", f"{value} at {place_of[value]} was read while {writer.name} was open")

    def _cycles(self) -> Iterator[Anomaly]:
        """Kafka lets writes of transactions lie among each other, so only reads order them."""
        read_from = {it: {self._writer[value] for value in it.polled if value in self._writer} - {it} for it in self._all}
        try:
            TopologicalSorter(read_from).prepare()
        except CycleError as cycle:
            yield Anomaly("cyclic-reads", "each was read by the next: " + ", ".join(it.name for it in cycle.args[1]))

    def _not_once(self, place_of: Mapping[str, Place]) -> Iterator[Anomaly]:
        """Offsets move with their transaction: of a group's committed ones, exactly one has polled each value."""
        done: dict[tuple[str, str], Transaction] = {}
        perhaps: set[tuple[str, str]] = set()
        highest: defaultdict[str, dict[str, int]] = defaultdict(dict)
        for it in self._all:
            is_committed = not it.is_aborted and (it.outcome == Kind.ENDED or self._was_read(it))
            for value in [] if it.is_aborted else it.polled:
                perhaps.add((it.group, value))
                if not is_committed:
                    continue
                if (other := done.setdefault((it.group, value), it)) is not it:
                    yield Anomaly("consumed-twice", f"{value} at {place_of[value]}, by {other.name} and {it.name}")
                partition, offset = place_of[value]
                highest[it.group][partition] = max(offset, highest[it.group].get(partition, -1))
        for group, offsets in highest.items():
            for value in self._first_read_ms:
                place = place_of[value]
                if place.offset < offsets.get(place.partition, -1) and (group, value) not in perhaps:
                    yield Anomaly("never-consumed", f"{group} has gone past {value} at {place}, and committed no read of it")
