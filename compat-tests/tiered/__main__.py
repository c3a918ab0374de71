"""Kills the brokers of a cluster with tiered topics under load, and checks what consumers read."""

import argparse
import os
import random
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from harness import brokers, install, paths, seaweedfs
from harness.process import Failure

# Syncs do not matter to a kill, and on a busy disk they would take most of each restart.
MEMORY, MEMORY_BYTES = Path("/dev/shm"), 2 << 30


def main() -> int:
    options = _options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        install.libs()
        install.venv()
        if options.store == "seaweedfs":
            seaweedfs.prepare()
    except Failure as problem:
        print(f"error: {problem}", file=sys.stderr)
        return 2
    if Path(sys.prefix).resolve() != paths.VENV.resolve():
        python = str(paths.VENV / "bin" / "python")
        os.execv(python, [python, "-B", "-m", "tiered", *sys.argv[1:]])
    # It needs the clients of that environment.
    from . import campaign

    brokers.Weir.binary = options.weir.resolve()
    paths.RUNS.mkdir(parents=True, exist_ok=True)
    parent = options.dir or (MEMORY if MEMORY.is_dir() and shutil.disk_usage(MEMORY).free > MEMORY_BYTES else paths.RUNS)
    directory = Path(tempfile.mkdtemp(prefix="tiered-", dir=parent)).resolve()
    print(f"{options.kills} kills, seed {options.seed}, store {options.store}", flush=True)
    try:
        campaign.run(directory, options.store, options.kills, options.seed, options.check_every)
    except BaseException as problem:
        print(f"logs and data are in {shutil.move(directory, paths.RUNS / directory.name) if parent == MEMORY else directory}", file=sys.stderr)
        if not isinstance(problem, Failure):
            raise
        print(f"FAIL: {problem}", file=sys.stderr)
        return 1
    shutil.rmtree(directory)
    return 0


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m tiered", description=__doc__)
    parser.add_argument("--weir", type=Path, default=paths.WEIR, help="the binary (default %(default)s)")
    parser.add_argument("--kills", type=int, default=os.environ.get("WEIR_TIERED_KILLS", "30"),
                        help="how often a broker gets SIGKILL (default WEIR_TIERED_KILLS, or 30)")
    parser.add_argument("--seed", type=int, default=os.environ.get("WEIR_TIERED_SEED", str(random.getrandbits(32))),
                        help="selects the faults, but cannot replay their timing (default WEIR_TIERED_SEED, or a random one)")
    parser.add_argument("--store", choices=["seaweedfs", "folder", "none"], default="seaweedfs",
                        help="none runs without tiered storage, to tell whether a failure depends on it (default %(default)s)")
    parser.add_argument("--check-every", type=int, metavar="KILLS",
                        help="kills between the checks of a healthy cluster (default a third of all, at most 50)")
    parser.add_argument("--dir", type=Path, help="where logs and data go (default /dev/shm if it has 2 GiB free, else target/compat/runs)")
    options = parser.parse_args()
    if options.check_every is None:
        options.check_every = max(1, min(50, options.kills // 3))
    if options.kills < 1 or options.check_every < 1:
        parser.error("--kills and --check-every must be at least 1")
    return options


if __name__ == "__main__":
    sys.exit(main())
