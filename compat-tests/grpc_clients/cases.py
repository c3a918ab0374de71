"""Has a client do the steps of `cases.json`, and compares.

A step names a method in `do`, beside its arguments; its table is the case's own, or another by `table`. What it `gives`, or how it
`fails`, has to have all that is said there, and a row's `value` nothing else; `*` is anything. `as` names what it gave, for `@name` later.
A key is text or `{"hex"}`, bytes are `data` in hex. `times` repeats a `text`, or a row with its number for `#`.
"""

import json
import subprocess
import threading
from pathlib import Path
from typing import Any, Self

import grpc

from harness.grpc_clients import DRIVERS
from harness.process import start, stop, tail
from rig import SECONDS

Step = dict[str, Any]
CASES: dict[str, list[Step]] = json.loads(Path(__file__).with_name("cases.json").read_text())


class Driver:
    """A program that uses the package of a language."""

    def __init__(self, language: str, directory: Path):
        self.language, self.log = language, directory / f"{language}.log"
        self.process = start(DRIVERS[language], self.log, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.known: dict[str, Any] = {}

    def play(self, name: str, steps: list[Step]) -> None:
        """Does a case, in tables of its own."""
        for number, step in enumerate(steps, 1):
            asked = _with_table(self._plain(step), f"{self.language}-{name}")
            outcome = "fails" if "fails" in asked else "gives"
            expected, answer = asked.pop(outcome, "*"), self._ask(asked)
            assert outcome in answer and _fits(expected, answer[outcome]), f"{self.language}, {name}, step {number}: {answer!s:.600}"
            self.known[step.get("as", "")] = answer[outcome]

    def connect(self, address: str, **login: str) -> None:
        """From now on it asks there."""
        self.play("connect", [{"do": "connect", "address": address, **login}])

    def _ask(self, step: Step) -> Any:
        assert self.process.stdin and self.process.stdout
        late = threading.Timer(SECONDS, self.process.kill)
        late.start()
        try:
            self.process.stdin.write(json.dumps(step).encode() + b"\n")
            self.process.stdin.flush()
            line = self.process.stdout.readline()
        finally:
            late.cancel()
        assert line, f"{self.language} has not answered {step['do']}: {tail(self.log)}"
        return json.loads(line)

    def _plain(self, said: Any, name: str = "") -> Any:
        """The same as drivers say it."""
        match said:
            case {"times": times, "text": text}:
                return text * times
            case {"times": times, "key": key, **row}:
                return [self._plain({"key": key.replace("#", str(number)), **row}) for number in range(times)]
            case {"hex": digits}:
                return digits
            case dict():
                return {name: self._plain(value, name) for name, value in said.items()}
            case list():
                return [self._plain(value) for value in said]
            case str() if name == "key":
                return said.encode().hex()
            case str() if name == "code":
                return grpc.StatusCode[said].value[0]
            case str() if said.startswith("@"):
                known, _, field = said[1:].partition(".")
                return self.known[known][field] if field else self.known[known]
        return said

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *problem: object) -> None:
        stop(self.process, 0)


def _with_table(step: Step, own: str) -> Step:
    inner = {name: [_with_table(it, own) for it in step[name]] for name in ("steps", "meanwhile") if name in step}
    return step | inner | {"table": step["table"] and f"{own}-{step['table']}" if "table" in step else own}


def _fits(expected: Any, found: Any) -> bool:
    if isinstance(expected, dict) and isinstance(found, dict):
        return all(found[name] == it if name == "value" else _fits(it, found[name]) for name, it in expected.items())
    if isinstance(expected, list) and isinstance(found, list):
        return len(expected) == len(found) and all(map(_fits, expected, found))
    return bool(expected == "*" or expected == found)
