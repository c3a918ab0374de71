"""The tables of clients and tools in docs/reference/compatibility.md, made from a whole run's results."""

from . import paths, suites
from .results import Results

BEGIN = "<!-- clients: written by compat-tests/run.py --readme -->"
END = "<!-- end of clients -->"

# Checks whose names begin like this stand in one column; those of KIP-848 in one of their own.
AREAS = ("produce", "consume", "seek", "commit", "group", "KIP-848", "share", "transaction", "admin", "error", "restart", "login")


def table(results: Results) -> str:
    """A row for each client with how many checks of each area pass on all brokers; then one for each other suite."""
    cells = results.cells()
    clients, others = [], []
    for suite in suites.SUITES.values():
        if suite.is_by_hand:
            continue
        own = [(check, good) for (name, check), good in cells.items() if name == suite.name]
        row = f"| {suite.client} | {suite.version()} | "
        areas = [[good for check, good in own if _area(check) == area] for area in AREAS]
        if suite.profile and any(areas):
            clients.append(row + " | ".join(map(_cell, areas)) + " |")
        else:
            others.append(row + _cell([good for _, good in own]) + " |")
    return "\n".join(["| client | version | " + " | ".join(AREAS) + " |", "|---" * (len(AREAS) + 2) + "|", *clients, "",
                      "| tool | version | checks |", "|---|---|---|", *others])


def _area(check: str) -> str:
    return "KIP-848" if check.startswith("group.consumer") else check.split(".")[0]


def _cell(passed: list[bool]) -> str:
    if not passed:
        return "–"
    return str(len(passed)) if all(passed) else f"{sum(passed)} of {len(passed)}"


def check(results: Results, write: bool) -> int:
    """Compares the page's tables with these results, or writes them; 1 if they say something else."""
    path = paths.PROJECT / "docs" / "reference" / "compatibility.md"
    text = path.read_text()
    begin, end = text.index(BEGIN) + len(BEGIN), text.index(END)
    wanted = f"\n{table(results)}\n"
    if text[begin:end] == wanted:
        return 0
    if not write:
        print(f"docs/reference/compatibility.md says something else than was found; compat-tests/run.py --readme writes it:\n{wanted}")
        return 1
    path.write_text(text[:begin] + wanted + text[end:])
    print("the tables of docs/reference/compatibility.md are written")
    return 0
