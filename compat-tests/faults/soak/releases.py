"""The binary of the release on which a soak run starts."""

import os
from pathlib import Path

from harness import paths
from harness.process import run


def release_binary(commit: str) -> Path:
    """The binary of a release, built from its commit once. The path of a binary is accepted too."""
    if Path(commit).is_file():
        return Path(commit).resolve()
    sources = paths.TARGET / "releases" / commit
    binary = sources / "target" / "release" / "weir"
    if not binary.exists():
        sources.mkdir(parents=True, exist_ok=True)
        log, archive = sources / "build.log", sources / "sources.tar"
        run(["git", "archive", "--output", str(archive), commit], log, f"reading {commit}", cwd=paths.PROJECT)
        run(["tar", "-xf", str(archive)], log, f"unpacking {commit}", cwd=sources)
        run(["cargo", "build", "--locked", "--release", "--bin", "weir"], log, f"building {commit}", 3600,
            cwd=sources, env=os.environ | {"CARGO_TARGET_DIR": str(sources / "target")})
    return binary
