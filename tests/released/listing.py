"""Listings are sorted text files with one entry a line. A build may add entries, but must keep all recorded ones."""

import os
from collections.abc import Iterable
from pathlib import Path

RELEASES = Path(__file__).resolve().parent / "releases"
# The last release, whose interfaces are kept.
BASELINE = RELEASES / "b3bf4d71"
MAX_REPORTED = 100


def read(path: Path) -> set[str]:
    return set(path.read_text(encoding="utf-8").splitlines())


def write(path: Path, entries: Iterable[str]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{entry}\n" for entry in sorted(entries)), encoding="utf-8")


def compare(recorded: set[str], current: set[str]) -> str:
    """Names each missing entry, with the added entry that may have replaced it. Empty if nothing is missing."""
    missing, added = sorted(recorded - current), sorted(current - recorded)
    lines = []
    for entry in missing[:MAX_REPORTED]:
        lines.append(f"removed or changed: {entry}")
        shared, nearest = max(((len(os.path.commonprefix([entry, new])), new) for new in added), default=(0, ""))
        if shared > len(entry.partition(": ")[0]):
            lines.append(f"       similar, new: {nearest}")
    if len(missing) > MAX_REPORTED:
        lines.append(f"and {len(missing) - MAX_REPORTED} more")
    return "\n".join(lines)
