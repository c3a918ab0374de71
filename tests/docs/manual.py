"""Reads a page of the manual: which commands a reader would paste, and what they are said to print.

Every block marked `sh` is run, in the order of the page, in one shell. A comment in the line above the block says otherwise:

* `<!-- another terminal -->`: it runs beside the blocks that follow; they wait until it says `weir ready`.
* `<!-- not run: REASON -->`: it is only read.

A block marked `text` right behind it is what it prints; `…` stands for what differs from run to run.

A page with the line `<!-- needs the feature NAME -->` is run only with a binary that has it.
"""

import re
from dataclasses import dataclass
from enum import Enum, auto


class Way(Enum):
    """How a block is run."""

    HERE = auto()
    ANOTHER_TERMINAL = auto()
    NOT = auto()


@dataclass(frozen=True)
class Block:
    """Commands of a page."""

    line: int
    commands: str
    way: Way = Way.HERE
    prints: str | None = None


_FENCE = re.compile(r"^(?P<indent> *)```(?P<kind>\w*)\s*$")
_COMMENT = re.compile(r"^\s*<!-- (?P<text>.*) -->\s*$")


def blocks(page: str) -> list[Block]:
    """The commands of a page, in order."""
    found: list[Block] = []
    above = ""
    lines = iter(enumerate(page.splitlines(), start=1))
    for number, line in lines:
        fence = _FENCE.match(line)
        if not fence:
            above = line if line.strip() else above
            continue
        indent = len(fence["indent"])
        inside = []
        for _, text in lines:
            if text.strip() == "```":
                break
            inside.append(text[indent:])
        body = "\n".join(inside)
        if fence["kind"] == "sh":
            found.append(Block(number, body, _way(above, number)))
        elif fence["kind"] == "text" and found and above == _BEHIND:
            last = found.pop()
            found.append(Block(last.line, last.commands, last.way, body))
        above = _BEHIND if fence["kind"] == "sh" else ""
    return found


def features(page: str) -> set[str]:
    """The features of the binary that a page needs."""
    return set(re.findall(r"^<!-- needs the feature (\w+) -->$", page, re.MULTILINE))


# Stands for the line above a block that follows another one at once.
_BEHIND = "```"


def _way(above: str, line: int) -> Way:
    comment = _COMMENT.match(above)
    if not comment:
        return Way.HERE
    if comment["text"] == "another terminal":
        return Way.ANOTHER_TERMINAL
    if comment["text"].startswith("not run: "):
        return Way.NOT
    raise ValueError(f"line {line}: unknown comment above the block: {comment['text']}")


def prints_it(expected: str, output: str) -> bool:
    """Whether an output is what the page shows."""
    pattern = r"[^\n]*".join(re.escape(part) for part in expected.strip().split("…"))
    return re.fullmatch(pattern, "\n".join(line.rstrip() for line in output.strip().splitlines())) is not None
