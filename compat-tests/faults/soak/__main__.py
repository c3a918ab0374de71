"""Runs five secured brokers with all features at once, through an upgrade and faults, and then restores them twice."""

import argparse
import os
import secrets
import shutil
import signal
import sys
from pathlib import Path

from harness import paths, seaweedfs
from harness.process import Failure

from .. import load
from .installation import Installation
from .releases import release_binary

# Minutes times rate. The checker holds the history in memory, and the topics that are not tiered must fit on the disks.
MAX_WORK = 480


def main() -> int:
    options = _options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        load.prepare()
        seaweedfs.prepare()
        if Path(sys.prefix).resolve() != paths.VENV.resolve():
            python = str(paths.VENV / "bin" / "python")
            os.execv(python, [python, "-B", "-m", "faults.soak", *sys.argv[1:]])
        # It needs the clients of that environment.
        from .campaign import Campaign

        old = release_binary(options.old) if options.old else None
        directory = options.out.resolve() / f"seed-{options.seed}"
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        print(f"soak: --minutes {options.minutes:g} --rate {options.rate:g} --seed {options.seed}; logs are in {directory}", flush=True)
        installation = Installation(directory, options.package, options.weir)
        campaign = Campaign(installation, old, options.seed, options.rate, has_sql=not options.no_sql)
        return 0 if campaign.run(60 * options.minutes) else 1
    except Failure as problem:
        print(f"soak: {problem}", file=sys.stderr)
        return 1


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m faults.soak", description=__doc__)
    build = parser.add_mutually_exclusive_group(required=True)
    build.add_argument("--package", type=Path, metavar="DEB", help="the Debian package, which is unpacked but not installed")
    build.add_argument("--weir", type=Path, metavar="BIN", help="a binary instead")
    parser.add_argument("--old", metavar="COMMIT_OR_BIN", help="start on this release, and upgrade with a full stop under load")
    parser.add_argument("--minutes", type=float, default=120, help="of load after the upgrade (120)")
    parser.add_argument("--rate", type=float, default=1, help="scales the load (1)")
    parser.add_argument("--seed", type=int, default=secrets.randbits(32), help="chooses the faults, but not their timing (random)")
    parser.add_argument("--no-sql", action="store_true", help="for a build without SQL")
    parser.add_argument("--out", type=Path, default=paths.TARGET / "soak", help="for logs and histories (target/compat/soak)")
    options = parser.parse_args()
    if not (options.package or options.weir).is_file():
        parser.error(f"{options.package or options.weir} is not a file")
    if not (options.rate > 0 and 0 < options.minutes * options.rate <= MAX_WORK):
        parser.error(f"--minutes and --rate must be positive, and their product at most {MAX_WORK}")
    return options


if __name__ == "__main__":
    sys.exit(main())
