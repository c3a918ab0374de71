"""An object store that speaks S3: moto, on the loopback address, with made-up keys."""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from . import install, paths
from .process import await_line, run, start, stop

VENV = paths.TARGET / "moto"
SECONDS = 300
KEYS = {"AWS_ACCESS_KEY_ID": "made-up", "AWS_SECRET_ACCESS_KEY": "made-up", "AWS_REGION": "us-east-1"}


def prepare() -> None:
    """A Python environment with moto."""
    requirements = paths.SOURCES / "moto" / "requirements.txt"

    def create() -> None:
        shutil.rmtree(VENV, ignore_errors=True)
        log = paths.TARGET / "moto-pip.log"
        run([sys.executable, "-m", "venv", str(VENV)], log, "making a Python environment")
        run([str(VENV / "bin" / "pip"), "install", "-q", "--no-compile", "--no-deps", "-r", str(requirements)], log,
            "installing moto")

    install.when_changed("moto", [requirements], create)


@contextmanager
def bucket(directory: Path, name: str) -> Iterator[dict[str, str]]:
    """Starts moto with one empty bucket, and gives the variables that lead a client there. Its log goes into the directory."""
    directory.mkdir(parents=True, exist_ok=True)
    log = directory / f"moto-{name}.log"
    log.unlink(missing_ok=True)
    server = start([str(VENV / "bin" / "python"), "-m", "moto.server", "--host", "127.0.0.1", "--port", "0"], log,
                   env=os.environ | KEYS | {"AWS_EC2_METADATA_DISABLED": "true"})
    try:
        endpoint = await_line(server, log, "Running on http://127.0.0.1:", SECONDS).split()[-1]
        build_opener(ProxyHandler({})).open(Request(f"{endpoint}/{name}", method="PUT"), timeout=SECONDS).close()
        yield KEYS | {"AWS_ENDPOINT_URL": endpoint}
    finally:
        stop(server, 0)
