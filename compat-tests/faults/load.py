"""The client programs as processes, and how far each has come."""

import subprocess
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from harness import go, install, java, paths
from harness.process import Failure, run, start, stop, tail

from .history import Event, Kind, Tail

FAMILIES = ("java", "librdkafka", "franz-go")
SOURCES = Path(__file__).resolve().parent / "clients"
JAVA, GO = sorted(SOURCES.glob("*.java")), sorted(SOURCES.glob("*.go"))
BUILT = paths.TARGET / "fault-clients"
# Of each process.
CONSUMERS = 2


def prepare() -> None:
    """Installs the libraries, and builds the programs."""
    install.libs()
    install.venv()

    def build() -> None:
        BUILT.mkdir(exist_ok=True)
        log = BUILT / "build.log"
        run([java.binary("javac"), *(f"-J{flag}" for flag in java.SHORT_LIVED), "-Xlint:all,-path", "-Werror", "-proc:none",
             "-d", str(BUILT), "-cp", f"{paths.LIBS}/*", *map(str, JAVA)], log, "compiling the Java client")
        # In the module of the other Go clients, whose versions it shares.
        go.build(BUILT / "franz", *map(str, GO))

    install.when_changed("fault-clients", [*JAVA, *GO, go.SOURCES / "go.sum"], build)


def _program(family: str) -> list[str]:
    logging = f"-Dlog4j2.configurationFile={SOURCES / 'log4j2.xml'}"
    return {
        "java": [java.binary("java"), *java.SHORT_LIVED, "-Xmx256m", logging, "-cp", f"{BUILT}:{paths.LIBS}/*", "Client"],
        "librdkafka": [str(paths.VENV / "bin" / "python"), str(SOURCES / "librdkafka.py")],
        "franz-go": [str(BUILT / "franz")],
    }[family]


class Client:
    """A process with a producer, which sends `rate` records a second, and all consumers of a group.

    With transactions each consumer has a producer, and they share the rate.
    """

    def __init__(self, family: str, group: str, life: int, directory: Path, bootstrap: str, partitions: list[str], rate: int,
                 has_transactions: bool):
        self.family, self.group, self.life = family, group, life
        self.name = f"{group}.{life}"
        self._has_transactions = has_transactions
        self._producers = CONSUMERS if has_transactions else 1
        self._log = directory / f"{self.name}.log"
        history = self._log.with_suffix(".history")
        with open(history, "wb") as output:
            mode = "transactions" if has_transactions else "plain"
            command = [*_program(family), mode, bootstrap, self.name, str(rate), str(CONSUMERS), *partitions]
            self._process = start(command, self._log, stdout=output, stdin=subprocess.PIPE)
        self._tail = Tail(history)
        # Since the mark: the values sent, where one of them was acknowledged and read, and who has committed.
        self._sent: set[str] = set()
        self._written: set[str] = set()
        self._read: set[str] = set()
        self._committers: set[str] = set()
        # By producer: where its open transaction has written such values.
        self._open: defaultdict[str, set[str]] = defaultdict(set)
        self.has_aborted = False

    @property
    def is_flushed(self) -> bool:
        """Whether all its producers have ended."""
        return self._producers == 0

    def news(self) -> Iterator[Event]:
        """What it has said since the last call."""
        for event in self._tail.news():
            match event.kind:
                case Kind.SEND:
                    self._sent.add(event.text)
                case Kind.ACKNOWLEDGED if event.text in self._sent:
                    (self._open[event.who] if self._has_transactions else self._written).add(event.partition)
                case Kind.BEGIN:
                    self._open[event.who].clear()
                case Kind.ENDED:
                    self._written |= self._open[event.who]
                    self._committers.add(event.who)
                case Kind.ABORTED:
                    self.has_aborted = True
                case Kind.POLL if event.text in self._sent:
                    self._read.add(event.partition)
                case Kind.COMMITTED:
                    self._committers.add(event.who)
                case Kind.FLUSHED:
                    self._producers -= 1
            yield event

    def mark(self) -> None:
        """Only what it does from here on counts as progress."""
        for progress in (self._sent, self._written, self._read, self._committers, *self._open.values()):
            progress.clear()

    def unwritten(self, partitions: list[str]) -> list[str]:
        """What its producer has not achieved since the mark."""
        return [f"{self.name} has not written to {it}" for it in partitions if it not in self._written]

    def unread(self, partitions: list[str]) -> list[str]:
        """What its consumers have not achieved since the mark."""
        idle = [f"a consumer of {self.name} has not committed"] if len(self._committers) < CONSUMERS else []
        return idle + [f"{self.name} has not read {it}" for it in partitions if it not in self._read]

    def last_words(self) -> str:
        """The end of its library's log, for a failure."""
        return f"the log of {self.name} ends with:\n{tail(self._log, 12)}"

    def flush(self) -> None:
        """Has the producer end. The consumers go on."""
        assert self._process.stdin
        self._process.stdin.close()

    def kill(self) -> None:
        """Ends it at once."""
        stop(self._process, 0)
        self.flush()

    def check_alive(self) -> None:
        """It ends only by an error after which its library cannot go on."""
        if self._process.poll() is not None:
            raise Failure(f"{self.name} ended by itself with code {self._process.returncode}:\n{tail(self._log)}")
