"""Finds the broker's binary."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

# Put there when a wheel is made for one platform.
CARRIED = Path(__file__).parent / "binary" / "weir"


class BinaryNotFoundError(FileNotFoundError):
    """There is no ``weir`` where one was looked for."""


def find(binary: str | os.PathLike[str] | None) -> str:
    """Give the path: the one that was asked for, ``WEIR_BIN``, the one in this package, or the one on ``PATH``."""
    for source, path in (("binary", binary), ("WEIR_BIN", os.environ.get("WEIR_BIN"))):
        if path:
            if not Path(path).is_file():
                raise BinaryNotFoundError(f"{source} is {os.fspath(path)!r}, which does not exist")
            return str(Path(path).absolute())
    if CARRIED.is_file():
        if not os.access(CARRIED, os.X_OK):
            CARRIED.chmod(0o755)  # some installers drop the mode
        return str(CARRIED)
    found = shutil.which("weir")
    if found:
        return found
    raise BinaryNotFoundError(
        "the broker's binary `weir` is not on PATH, and this package was built without it: install Weir, "
        "or set WEIR_BIN to the path of the binary"
    )
