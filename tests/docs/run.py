#!/usr/bin/env python3
"""Runs the commands of README.md and docs/ as a reader would paste them: `run.py [--weir BINARY] [PAGE…]`.

Each page has an empty folder, a home and a network of its own, in which `weir` is on the PATH and nothing listens yet. So a page
may use the default ports, and what it leaves running ends with it.
"""

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from manual import Block, Way, blocks, features, prints_it

PROJECT = Path(__file__).resolve().parents[2]
# For a machine that is busy; no page waits this long by intent.
PAGE_SECONDS = 300
READY_SECONDS = 60

# Only the loopback is there; all processes of a page end with its shell.
_ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc"]


def main() -> int:
    """Runs the pages that were asked for, or all."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--weir", type=Path, default=PROJECT / "target" / "release" / "weir", help="the binary to run")
    parser.add_argument("--feature", action="append", default=[], help="a feature of the binary; pages that need it run too")
    parser.add_argument("pages", nargs="*", type=Path, help="the pages to run (default: all)")
    options = parser.parse_args()
    if not options.weir.exists():
        print(f"{options.weir} does not exist: run `cargo build --release`, or pass --weir", file=sys.stderr)
        return 2
    pages = options.pages or [PROJECT / "README.md", *sorted((PROJECT / "docs").rglob("*.md"))]
    failed = 0
    for page in pages:
        begin = time.monotonic()
        text = page.read_text()
        found = blocks(text) if features(text) <= set(options.feature) else []
        problem = _run(found, options.weir.resolve())
        failed += problem is not None
        ran = sum(block.way is not Way.NOT for block in found)
        seconds = time.monotonic() - begin
        print(f"{'FAIL' if problem else 'ok':4} {page.parent.name}/{page.name}: {ran} blocks, {seconds:.1f} s", flush=True)
        if problem:
            print(problem, flush=True)
    print(f"{len(pages) - failed} passed, {failed} failed")
    return 1 if failed else 0


def _run(found: list[Block], weir: Path) -> str | None:
    """Runs the blocks of a page; what went wrong, if anything."""
    with tempfile.TemporaryDirectory(prefix="weir-manual-") as name:
        folder = Path(name)
        (folder / "bin").mkdir()
        (folder / "bin" / "weir").symlink_to(weir)
        (folder / "home").mkdir()
        (folder / "work").mkdir()
        script = folder / "script"
        script.write_text(_script(found, folder))
        environment = {
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "HOME": str(folder / "home"),
            "LANG": "C.UTF-8",
            "TERM": "dumb",
        }
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        command = [*_ALONE, *as_root, "bash", str(script)]
        try:
            result = subprocess.run(
                command, cwd=folder / "work", env=environment, stdin=subprocess.DEVNULL, timeout=PAGE_SECONDS, check=False
            )
            ended = result.returncode == 0
        except subprocess.TimeoutExpired:
            ended = False
        return _problem(found, folder, ended)


def _script(found: list[Block], folder: Path) -> str:
    """One shell runs all blocks, so that a variable or a folder of one is there in the next."""
    lines = ["set -euo pipefail", "ip link set lo up"]
    for number, block in enumerate(found):
        output = shlex.quote(str(folder / f"output-{number}"))
        if block.way is Way.HERE:
            lines += ["{", block.commands, f"}} >{output} 2>&1", f"touch {output}.done"]
        elif block.way is Way.ANOTHER_TERMINAL:
            lines += [
                "{",
                block.commands,
                f"}} >{output} 2>&1 &",
                f"timeout {READY_SECONDS} sh -c 'until grep -q \"weir ready\" {output}; do sleep 0.05; done'",
                f"touch {output}.done",
            ]
    return "\n".join(lines) + "\n"


def _problem(found: list[Block], folder: Path, ended: bool) -> str | None:
    for number, block in enumerate(found):
        if block.way is Way.NOT:
            continue
        path = folder / f"output-{number}"
        output = path.read_text(errors="replace") if path.exists() else ""
        if not path.with_name(f"{path.name}.done").exists():
            return f"line {block.line} failed:\n{_indented(block.commands)}\nprinted:\n{_indented(output)}"
        if block.prints is not None and not prints_it(block.prints, output):
            return f"line {block.line} should print:\n{_indented(block.prints)}\nbut printed:\n{_indented(output)}"
    return None if ended else "the page's shell failed or timed out"


def _indented(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.strip().splitlines())


if __name__ == "__main__":
    sys.exit(main())
