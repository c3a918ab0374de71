"""The suite of gRPC: the packages of kv-layer/clients, installed as a user would, pass the same cases; and the door keeps its limits."""

import os
import shutil
import sys
import tarfile
from pathlib import Path

from . import install, paths, scattered
from .brokers import Broker, Weir
from .process import Failure, run
from .suite import Run, Suite

SOURCES = paths.SOURCES / "grpc_clients"
PACKAGES = paths.PROJECT / "kv-layer" / "clients"
TARGET = paths.TARGET / "grpc"
PYTHON = str(TARGET / "venv" / "bin" / "python")
# A project that has the package, inside the one that has what that depends on.
NODE = TARGET / "typescript" / "user"
DRIVERS = {
    "python": [PYTHON, "-B", str(SOURCES / "drivers" / "driver.py")],
    "typescript": ["node", str(NODE / "driver.mjs")],
    "go": [str(TARGET / "go-driver")],
}
MADE = ("node_modules", "dist", "build", "__pycache__", ".ruff_cache", ".mypy_cache", "weir_kv.egg-info")


def _files(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file() and not set(path.relative_to(folder).parts) & set(MADE))


def _copy(language: str) -> Path:
    """A package's sources, where building may leave files."""
    shutil.rmtree(TARGET / language, ignore_errors=True)
    return Path(shutil.copytree(PACKAGES / language, TARGET / language, ignore=shutil.ignore_patterns(*MADE)))


def _prepare() -> None:
    for command in ("go", "npm", "openssl"):
        if not shutil.which(command):
            raise Failure(f"{command} is not installed")
    TARGET.mkdir(parents=True, exist_ok=True)
    install.when_changed("grpc-python", [SOURCES / "requirements.txt", *_files(PACKAGES / "python")], _python)
    install.when_changed("grpc-typescript", [SOURCES / "drivers" / "driver.mjs", *_files(PACKAGES / "typescript")], _typescript)
    install.when_changed("grpc-go", _files(SOURCES / "drivers" / "go") + _files(PACKAGES / "go"), _go)


def _python() -> None:
    shutil.rmtree(TARGET / "venv", ignore_errors=True)
    run([sys.executable, "-m", "venv", "--without-pip", str(TARGET / "venv")], TARGET / "pip.log", "making a Python environment")
    run([sys.executable, "-m", "pip", "--python", PYTHON, "install", "-q", "-r", str(SOURCES / "requirements.txt"), str(_copy("python"))],
        TARGET / "pip.log", "installing the package for Python")


def _typescript() -> None:
    folder = _copy("typescript")
    for command in (["ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"], ["pack"]):
        run(["npm", *command], TARGET / "npm.log", f"npm {command[0]} of the package for TypeScript", cwd=folder)
    # Where the sources are: the linter leaves out what git ignores.
    run(["npm", "run", "lint"], TARGET / "npm.log", "the linter of TypeScript", cwd=PACKAGES / "typescript",
        env=os.environ | {"PATH": f"{folder / 'node_modules' / '.bin'}:{os.environ['PATH']}"})
    # Unpacked, for `npm install` would not go by the lock file.
    with tarfile.open(next(folder.glob("*.tgz"))) as packed:
        packed.extractall(NODE / "node_modules")
    (NODE / "node_modules" / "package").rename(NODE / "node_modules" / "weir-kv")
    (NODE / "package.json").write_text('{"private": true, "type": "module"}')
    shutil.copy(SOURCES / "drivers" / "driver.mjs", NODE)


def _go() -> None:
    log, driver, environment = TARGET / "go.log", SOURCES / "drivers" / "go", os.environ | {"CGO_ENABLED": "0"}
    run(["go", "build", "-trimpath", "-o", DRIVERS["go"][0], "."], log, "building with the package for Go", cwd=driver, env=environment)
    run(["go", "vet", "-trimpath", ".", "weirkv/..."], log, "go vet", cwd=driver, env=environment)
    run(["sh", "-c", '! gofmt -l "$@" | grep .', "sh", str(driver), str(PACKAGES / "go")], log, "gofmt")


def _run_scattered(pass_: Run, mode: str) -> None:
    pass_.program(f"grpc+{mode}", ["env", f"{scattered.VARIABLE}={mode}", *_command()])


def _command() -> list[str]:
    return ["env", f"PYTHONPATH={paths.SOURCES}", PYTHON, "-B", str(SOURCES / "main.py"), str(Weir.binary)]


def _run(pass_: Run, _: Broker) -> None:
    """Apache Kafka has no tables, so there is nothing to ask of it."""
    if pass_.kind == "weir":
        pass_.program("grpc", _command())


NOT_SCATTERED = {
    "they test a listener or the packages": "generated, examples, refusals, resets, ends, malformed, secured",
    "it expects the revisions of a single partition": "together",
    "they start their own brokers": "cluster, restarts",
}

SUITES = [
    Suite("grpc", "Tables over gRPC: the clients for Python, TypeScript and Go", lambda: "this tree", _prepare, body=_run, restarts=False,
          scattered=_run_scattered, not_scattered=NOT_SCATTERED),
]
