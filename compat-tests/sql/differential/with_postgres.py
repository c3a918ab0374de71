"""Runs a command while Debian's PostgreSQL is up, with its connection string in WEIR_POSTGRES."""

import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
sys.path += [str(TESTS), str(TESTS / "databases"), str(TESTS / "exports")]

from harness import databases  # noqa: E402
from servers import PASSWORD, Postgres  # noqa: E402


def main() -> int:
    databases.prepare()
    with contextlib.ExitStack() as stack:
        with contextlib.chdir(stack.enter_context(tempfile.TemporaryDirectory())):
            Path().chmod(0o755)
            server = Postgres(stack, databases.UNPACKED, "timezone=UTC", "log_min_messages=fatal")
        # Strings sort bytewise, and letters have Unicode's case.
        subprocess.run([*server.client, "-c", "create database reference template template0 locale 'C.UTF-8'"], check=True)
        place = f"host=127.0.0.1 port={server.port} user=ana password={PASSWORD} dbname=reference sslmode=disable"
        return subprocess.run(sys.argv[1:], env=os.environ | {"WEIR_POSTGRES": place}).returncode


if __name__ == "__main__":
    sys.exit(main())
