"""Generates random commands from the forms in forms.txt."""

import random
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

Command = list[bytes]

TYPES = {"string": "s", "list": "l", "set": "t", "hash": "h", "zset": "z", "stream": "x"}
KEYS = [f"{letter}{number}" for letter in TYPES.values() for number in range(3)]
WORDS: dict[str, Sequence[object]] = {
    "key": KEYS,
    "value": ["", "0", "7", "-3", "9223372036854775806", "2.5", "text", "\0\xff", "x" * 300],
    "member": ["a", "b", "c", "d", "0", "1", "2", "10", "-5", "", "z\0", "m" * 300],
    "integer": [0, 1, -1, 5, 100, -200, 2**63 - 1, -2**63],
    "index": [0, 0, 1, 2, 3, 7, 100, -1, -1, -2, -3, -100],
    "count": [0, 1, 1, 2, 3, 10],
    # Binary fractions: their sums are exact, and have one decimal form.
    "score": [0, 1, 1, 2, 3, -1, 0.5, 2.25, -7.5, 1000, "inf", "-inf"],
    "decimal": [0.1, -0.7, 19.99, 1000.1, 123456789.123456789, "1e-7", "3e17", "1e22", "-1e22", ".5", "5.", "+1", "0x1A",
                "0x.8p1", " 1", "1 ", "1e400", "1e-400", "1e5000", "nan", "Infinity", ""],
    "bound": ["-inf", "+inf", "-inf", "+inf", 0, 1, "(1", 2.25, "(3", -1],
    "name": ["-", "+", "-", "+", "[a", "(a", "[c", "(d", "[", "[1"],
    "offset": [0, 1, 7, 8, 13, 100, 2500],
    "bits": ["u1", "u4", "u8", "i5", "i8", "i16", "u63", "i64", "u64"],
    "place": [0, 3, 8, 100, "#0", "#2"],
    # A key expires at once or long after the test. Relative and absolute times are far apart, so that GT and LT do not depend on the clock.
    "seconds": [5_000_000, 6_000_000, 6_000_000, 0, -1],
    "millis": [5_000_000_000, 6_000_000_000, 0, -1],
    "at": [8_000_000_000, 9_000_000_000, 1],
    "atms": [8_000_000_000_000, 8_500_000_000_123, 1],
    "timeout": [0.004],
    "group": ["g", "g", "g", "other"],
    "consumer": ["ana", "bo", "", "a" * 300],
}
# Wrong arguments. None is a time that could pass during the test.
JUNK = [b"x", b"", b"-1", b"0", b"1.5x", b"NX", b"99999999999999999999"]


def _read_forms() -> dict[str, list[tuple[float, str]]]:
    families: dict[str, list[tuple[float, str]]] = {}
    for line in (Path(__file__).parent / "forms.txt").read_text().splitlines():
        if line.startswith("["):
            forms = families[line.strip("[]")] = []
        elif line and not line.startswith("#"):
            weight, form = line.split(" ", 1) if line[0].isdigit() else ("1", line)
            forms.append((float(weight), form))
    return families


FAMILIES = _read_forms()


def expand(form: str, choose: random.Random) -> str:
    """Replaces each `{a|b}` with one of its alternatives."""
    while "{" in form:
        form = re.sub(r"\{([^{}]*)\}", lambda found: choose.choice(found[1].split("|")), form)
    return form


class Episode:
    """Commands for an empty database. Most are of one family, so that they meet each other's data."""

    def __init__(self, choose: random.Random, families: Sequence[str]) -> None:
        self._choose, self._families = choose, families
        self._focus = choose.choice(families)
        self._last_ms = 1

    def pipelines(self, commands: int) -> Iterator[list[Command]]:
        """About so many commands, in groups that are sent at once."""
        while commands > 0:
            size, pipeline = self._choose.choice([1, 1, 1, 5, 30]), list[Command]()
            while len(pipeline) < size:
                pipeline += self._transaction() if self._choose.random() < 0.03 else self._form()
            commands -= len(pipeline)
            yield pipeline

    def _transaction(self) -> list[Command]:
        forms = [self._form() for _ in range(self._choose.randrange(6))]
        queued = [command for form in forms for command in form]
        return [[b"MULTI"], *queued, [b"DISCARD" if self._choose.random() < 0.1 else b"EXEC"]]

    def _form(self) -> list[Command]:
        choose = self._choose
        weights, forms = zip(*FAMILIES[self._focus if choose.random() < 0.75 else choose.choice(self._families)])
        [form] = choose.choices(forms, weights)
        form = expand(form, choose)
        commands: list[Command] = []
        for text in form.split(";"):
            commands.append([commands[0][1] if word == "same" else self._word(word, text) for word in text.split()])
        if len(commands) == 1 and choose.random() < 0.06:
            self._spoil(commands[0], may_block="timeout" in form or "BLOCK" in form)
        return commands

    def _word(self, word: str, form: str) -> bytes:
        choose = self._choose
        found: object = word
        if word in TYPES and not form.startswith("SCAN"):
            found = choose.choice(KEYS) if choose.random() < 0.03 else TYPES[word] + choose.choice("000012")
        elif word in WORDS:
            found = choose.choice(WORDS[word])
        elif word == "next":
            self._last_ms += choose.random() < 0.7
            found = f"{self._last_ms}-*"
        elif word in ("id", "edge"):
            ms = max(0, self._last_ms + 1 - int(choose.expovariate(0.2)))
            found = ("(" if word == "edge" and choose.random() < 0.3 else "") + str(ms) + choose.choice(["", "-0", "-0", "-1"])
        return str(found).encode("latin-1")

    def _spoil(self, command: Command, may_block: bool) -> None:
        """Replaces, removes or adds an argument."""
        choose = self._choose
        place = choose.randint(1, len(command))
        if may_block:
            command[place:place + 1] = [b"x"]
        elif not command[0].endswith(b"SCAN") and b"names" not in command:
            command[place:place + choose.randrange(2)] = choose.sample(JUNK, choose.choice([0, 1, 1]))
