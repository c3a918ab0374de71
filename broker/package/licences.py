#!/usr/bin/env python3
"""The licences of all that is linked into the binary: `licences.py FILE` writes them, each text once."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

PROJECT = Path(__file__).resolve().parents[2]
NAMES = ("LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE")


def linked_crates() -> list[dict[str, Any]]:
    """The packages of other people that the broker needs when it runs, not only when it is built."""
    metadata = json.loads(subprocess.run(
        ["cargo", "metadata", "--locked", "--features", "weir-broker/sql", "--format-version", "1", "--filter-platform", host()],
        cwd=PROJECT, check=True, stdout=subprocess.PIPE).stdout)
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    waiting = [next(each["id"] for each in packages.values() if each["name"] == "weir-broker")]
    found = set(waiting)
    while waiting:
        for needed in nodes[waiting.pop()]["deps"]:
            # A `null` kind is an ordinary dependency; the others are for builds and tests.
            if needed["pkg"] not in found and any(kind["kind"] is None for kind in needed["dep_kinds"]):
                found.add(needed["pkg"])
                waiting.append(needed["pkg"])
    crates = [packages[each] for each in found if packages[each]["source"]]
    return sorted(crates, key=lambda crate: (crate["name"], crate["version"]))


def host() -> str:
    """This machine's platform, as the compiler calls it."""
    version = subprocess.run(["rustc", "-vV"], check=True, stdout=subprocess.PIPE, text=True).stdout
    return next(line.removeprefix("host: ") for line in version.splitlines() if line.startswith("host: "))


def texts(crate: dict[str, Any]) -> list[str]:
    """A crate's licence files, those of the C code that it brings among them."""
    folder = Path(crate["manifest_path"]).parent
    files = [path for path in sorted(folder.rglob("*")) if path.is_file() and path.name.upper().startswith(NAMES)]
    return [path.read_text(errors="replace").strip() for path in files]


def document(crates: list[dict[str, Any]]) -> str:
    """All of them, each text once, behind the names of the crates that it is of."""
    users: dict[str, list[str]] = {}
    lines = ["Weir is linked with these libraries, under these licences.", ""]
    for crate in crates:
        name = f"{crate['name']} {crate['version']}"
        lines.append(f"{name}: {crate['license'] or 'see below'}")
        for text in texts(crate):
            users.setdefault(text, []).append(name)
    for text, names in users.items():
        lines += ["", "=" * 80, ", ".join(dict.fromkeys(names)), "=" * 80, "", text]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: licences.py FILE")
    Path(sys.argv[1]).write_text(document(linked_crates()))
