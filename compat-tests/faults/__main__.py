"""Runs clusters of Weir under Java, librdkafka and franz-go clients, does faults to them, and checks what the clients saw."""

import argparse
import secrets
import shutil
import sys
import time
from pathlib import Path
from random import Random

from harness import paths
from harness.process import Failure

from . import load
from .faults import Faults
from .history import Kind
from .nodes import Node
from .scene import Scene


def campaign(directory: Path, size: int, seed: int, seconds: float) -> None:
    """One cluster, from its founding to the verdict."""
    print(f"faults: --nodes {size} --seed {seed} --seconds {seconds:.0f}; logs and histories are in {directory}", flush=True)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    begun = time.monotonic()
    scene = Scene(directory, size)
    faults = Faults(scene, Random(f"{seed} {size}"))
    passed = False
    try:
        scene.begin()
        for fault in faults.plan(seconds):
            scene.await_whole()
            scene.await_writes()
            fault()
        scene.await_whole()
        scene.judge()
        passed = True
    finally:
        scene.close(keep_data=not passed)
        print(f"{size} brokers, seed {seed}, {time.monotonic() - begun:.0f} s: {'no anomaly' if passed else 'FAILED'}")
        print("  faults:", ", ".join(f"{kind} {count}" for kind, count in sorted(faults.counts.items())))
        print("  events:", ", ".join(f"{kind} {scene.checker.counts[kind]}" for kind in Kind), flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python3 -m faults", description=__doc__)
    parser.add_argument("--seconds", type=float, default=120,
                        help="of faults, shared among the clusters; each gets every kind once, however long that takes (120)")
    parser.add_argument("--nodes", type=int, nargs="+", choices=(3, 5, 7), default=[3, 5], help="the clusters' sizes (3 5)")
    parser.add_argument("--seed", type=int, default=secrets.randbits(32), help="chooses the faults (a random one)")
    parser.add_argument("--weir", type=Path, default=paths.WEIR, help="the binary (target/release/weir)")
    parser.add_argument("--out", type=Path, default=paths.TARGET / "faults", help="for logs and histories (target/compat/faults)")
    options = parser.parse_args()
    Node.binary = options.weir.resolve()
    try:
        load.prepare()
        for size in dict.fromkeys(options.nodes):
            campaign(options.out.resolve() / f"{size}-brokers", size, options.seed, options.seconds / len(set(options.nodes)))
    except Failure as problem:
        print(f"faults: {problem}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
