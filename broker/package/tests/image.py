"""The container image, built once for all tests."""

import atexit
import functools
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from .brokers import BINARY, PACKAGE
from .container import unpack


def build(archive: Path, *options: str) -> None:
    """Writes the image with the command that the manual names."""
    subprocess.run([sys.executable, PACKAGE / "image.py", BINARY, archive, *options], check=True, stdout=subprocess.DEVNULL)


@functools.cache
def built(*options: str) -> tuple[Path, Path, dict[str, Any]]:
    """The archive, the folder of its files, and what an engine is told."""
    top = Path(tempfile.mkdtemp(prefix="weir-image-"))
    atexit.register(shutil.rmtree, top)
    build(top / "weir.tar", *options)
    (top / "root").mkdir()
    return top / "weir.tar", top / "root", unpack(top / "weir.tar", top / "root")
