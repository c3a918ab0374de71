"""What a secured broker needs, made as the manual says."""

import os
import subprocess
from pathlib import Path

from .brokers import PACKAGE


def make(folder: Path, *hosts: str, group: int | None = None, days: int = 365) -> Path:
    """Runs secrets.sh. `group` may read the files."""
    subprocess.run([PACKAGE / "secrets.sh", folder, *hosts], env=os.environ | {"DAYS": str(days)}, check=True)
    if group is not None:
        for path in (folder, *folder.iterdir()):
            os.chown(path, -1, group)
    return folder


def add_user(folder: Path, name: str, password: str) -> None:
    """Writes NAME.properties, for tools that log in as another user than admin."""
    admin, own = folder / "admin.properties", folder / f"{name}.properties"
    text = admin.read_text().replace('"admin"', f'"{name}"')
    own.write_text(text.replace((folder / "admin.password").read_text().strip(), password))
