"""Locates Kafka's checked-in answers and detects stale ones. `differential/recorded.py` has their format.

Requests depend on earlier responses, so they cannot be hashed without a broker. The manifest instead has a hash of each input
that determines them: the code that generates and masks them, the broker settings, and the pinned versions.
"""

import ast
import hashlib
import json
import os
from pathlib import Path

from . import brokers, install, keys, paths, secured, tiered
from .process import Failure

FOLDER = paths.SOURCES / "recordings"
PROFILES = ("differential", "limits", "secured", "tiered")
RECORD = "compat-tests/run.py --record"

# These select other requests than the recorded ones.
VARIABLES = ("WEIR_RANDOM_SEQUENCES", "WEIR_SEQUENCES_SEED", "WEIR_SHARE_WALKS", "WEIR_MATRIX_VERSIONS")
# Modules of `differential` that only compare or report.
NOT_INPUTS = ("__main__.py", "compare.py", "coverage.py", "differences.py", "show.py", "suite.py")
# What concerns only the profile `tiered`, which can be recorded alone.
TIERED_ONLY = ("tiered settings", "differential/sequences/tiered.py", "tiered.json.xz")


def path(profile: str) -> Path:
    """The recording of one broker profile."""
    return FOLDER / f"{profile}.json.xz"


def verify(ignored: tuple[str, ...] = ()) -> None:
    """Fails unless all recordings exist and match the current inputs, apart from the ignored ones."""
    refuse_variables()
    for file in (_manifest(), *map(path, PROFILES)):
        if not file.exists():
            raise Failure(f"{file} is missing; record Kafka's answers with: {RECORD}")
    recorded, current = json.loads(_manifest().read_text()), input_hashes() | _recording_hashes()
    if changed := [name for name in recorded | current if recorded.get(name) != current.get(name) and name not in ignored]:
        raise Failure(f"Kafka's recorded answers are stale; record them again with: {RECORD} (changed: {', '.join(changed)})")


def refuse_variables() -> None:
    """Fails if the environment asks for requests that recordings do not cover."""
    if found := [name for name in VARIABLES if name in os.environ]:
        raise Failure(f"recordings cover only the default requests; unset {', '.join(found)}, or use --broker compared")


def write_manifest(inputs: dict[str, str]) -> None:
    """Ties the recordings to the hashes that their inputs had when recording began."""
    _manifest().write_text(json.dumps(inputs | _recording_hashes(), indent=2) + "\n")


def input_hashes() -> dict[str, str]:
    """A hash or version for each input, independent of the checkout's location."""
    package = paths.SOURCES / "differential"
    sources = {*package.rglob("*.py"), paths.SOURCES / "harness" / "keys.py"} - {package / name for name in NOT_INPUTS}
    settings = [[brokers.PROFILES[profile] for profile in PROFILES if profile != tiered.PROFILE], secured.LISTENERS,
                {name: value.replace(keys.FOLDER.as_uri(), "").replace(str(keys.FOLDER), "") for name, value in secured.SETTINGS.items()}]
    return {
        "Kafka version": install.kafka_version(),
        "cramjam version": install.requirement("cramjam"),
        "broker settings": _hash(json.dumps(settings, sort_keys=True).encode()),
        "tiered settings": _hash(json.dumps([brokers.PROFILES[tiered.PROFILE], tiered.PLUGIN_SETTINGS], sort_keys=True).encode()),
        **{str(file.relative_to(paths.SOURCES)): source_hash(file.read_text(encoding="utf-8")) for file in sorted(sources)},
    }


def source_hash(source: str) -> str:
    """Hashes Python code without docstrings, comment lines and blank lines. A hash of the AST would vary with Python's version."""
    lines = dict(enumerate(source.split("\n"), 1))
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef) and ast.get_docstring(node):
            docstring = node.body[0]
            for number in range(docstring.lineno, (docstring.end_lineno or docstring.lineno) + 1):
                del lines[number]
    return _hash("\n".join(line for line in lines.values() if line.strip()[:1] not in ("", "#")).encode())


def _manifest() -> Path:
    return FOLDER / "manifest.json"


def _recording_hashes() -> dict[str, str]:
    return {file.name: _hash(file.read_bytes()) for file in map(path, PROFILES)}


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]
