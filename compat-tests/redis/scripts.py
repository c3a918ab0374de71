"""Scripts of commands that are sent to Redis and to Weir: the answers have to be the same, errors too.

A line is a command, quoted as for redis-cli. `b:` before it: on another connection. `~` before it: numbers may be a little
different. `. 20` waits as many milliseconds.
"""

import re
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from talk import Connection, Error

FOLDER = Path(__file__).parent / "scripts"
DIFFERENCES = Path(__file__).parent / "differences.txt"
# Times that are told apart by less are the same: the servers are asked after each other.
NEAR = 5_000


@dataclass(frozen=True)
class Line:
    """One line of a script."""

    text: str
    words: list[bytes]
    # Which connection sends it.
    by: str = "a"
    about: bool = False
    pause: float = 0


def read(path: Path) -> list[Line]:
    """The lines of a script."""
    return [_line(text) for text in path.read_text().splitlines() if text and not text.startswith("#")]


def _line(text: str) -> Line:
    if text.startswith(". "):
        return Line(text, [], pause=int(text[2:]) / 1000)
    by, about, rest = "a", False, text
    if rest.startswith("b: "):
        by, rest = "b", rest[3:]
    if rest.startswith("~ "):
        about, rest = True, rest[2:]
    return Line(text, words(rest), by, about)


def words(text: str) -> list[bytes]:
    """The words of a command; in quotes there can be blanks and \\x00."""
    found = re.findall(r'"((?:[^"\\]|\\.)*)"|(\S+)', text)
    return [quoted.encode().decode("unicode_escape").encode("latin-1") if not plain else plain.encode()
            for quoted, plain in found]


def run(address: str, lines: list[Line], database: str, version: int, at_once: bool) -> list:
    """What a server answers: one line after the other, or all that one connection sends in a row at once."""
    answers: list = []
    with Connection(address, version, database) as a, Connection(address, version, database) as b:
        connections = {"a": a, "b": b}
        group: list[Line] = []

        def send() -> None:
            if group:
                connection = connections[group[0].by]
                replies = connection.ask_all([line.words for line in group])
                answers.extend(_whole_scan(connection, line.words, reply) for line, reply in zip(group, replies))
                group.clear()

        for line in lines:
            if group and (line.by != group[0].by or not at_once or line.pause):
                send()
            if line.pause:
                time.sleep(line.pause)
                answers.append(None)
            else:
                group.append(line)
        send()
    return answers


def _whole_scan(connection: Connection, words: list[bytes], answer: Any) -> Any:
    """Follows the cursor of a `SCAN`: a page has keys of only one partition. Other answers are returned unchanged."""
    while words[0].upper() == b"SCAN" and isinstance(answer, list) and answer[0] != b"0":
        cursor, keys = connection.ask([words[0], answer[0], *words[2:]])
        answer = [cursor, answer[1] + keys]
    return answer


class Differences:
    """Where answers may differ, and why."""

    def __init__(self, script: str) -> None:
        lines = [line.split(" | ") for line in DIFFERENCES.read_text().splitlines() if line and not line.startswith("#")]
        # Commands that may have another answer, and whether one had.
        self._used = {command: False for of, command, _ in lines if of == script}

    def compare(self, line: Line, expected, found) -> str | None:
        """What is wrong, if anything is."""
        if self._same(line, expected, found):
            return None
        if line.text in self._used:
            self._used[line.text] = True
            return None
        return f"{line.text}: Redis answers {expected!r}, Weir {found!r}"

    def unneeded(self) -> list[str]:
        """Entries that no answer needed."""
        return [command for command, used in self._used.items() if not used]

    @staticmethod
    def _same(line: Line, expected, found) -> bool:
        if isinstance(expected, Error) != isinstance(found, Error):
            return False
        if line.about and isinstance(expected, int) and isinstance(found, int):
            return abs(expected - found) < NEAR
        if line.words and line.words[0].upper() in (b"KEYS", b"SCAN", b"SMEMBERS", b"SUNION", b"SINTER", b"SDIFF") and isinstance(expected, list):
            return _sorted(expected) == _sorted(found)
        return expected == found


def _sorted(answer):
    return sorted(map(_sorted, answer), key=repr) if isinstance(answer, list) else answer
