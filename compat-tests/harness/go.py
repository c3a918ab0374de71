"""The Go clients: one program for all, built from the module in go/ with what its go.sum pins."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

from . import install, paths
from .process import Failure, run
from .suite import Suite

SOURCES = paths.SOURCES / "go"
PROGRAM = paths.TARGET / "go-clients"
FRANZ_PROGRAM = paths.TARGET / "go-franz"


def prepare() -> None:
    """Builds the program."""
    _prepare(PROGRAM)


def _prepare(program: Path, *flags: str) -> None:
    inputs = [SOURCES / "go.mod", SOURCES / "go.sum", *sorted(SOURCES.rglob("*.go"))]
    install.when_changed(program.name, inputs, lambda: build(program, *flags, "."))


def build(program: Path, *arguments: str) -> None:
    """Runs `go build` in the clients' module. All callers use the same compiler flags, and so share compiled packages."""
    go = shutil.which("go")
    if not go:
        raise Failure("go is not installed; the Go clients need Go 1.27 or newer")
    # No C, inlining or debug information, and fewer garbage collections in the compiler: all shorten a cold build.
    run([go, "build", "-trimpath", "-gcflags=all=-l -dwarf=false", "-ldflags=-s -w", "-o", str(program), *arguments],
        paths.TARGET / "go.log", "building the Go clients", cwd=SOURCES, env=os.environ | {"CGO_ENABLED": "0", "GOGC": "400"})


def _version(module: str):
    def find() -> str:
        for line in (SOURCES / "go.mod").read_text().splitlines():
            words = line.split()
            if module in words:
                return words[words.index(module) + 1].removeprefix("v")
        raise Failure(f"{module} is not in go.mod")

    return find


def _suite(name: str, module: str) -> Suite:
    return Suite(name, f"{name} (Go)", _version(module), prepare,
                 lambda bootstrap: [str(PROGRAM), name, bootstrap])


SUITES = [
    _suite("franz-go", "github.com/twmb/franz-go"),
    _suite("sarama", "github.com/IBM/sarama"),
    _suite("kafka-go", "github.com/segmentio/kafka-go"),
]

# The suite franz-go, built without the other libraries.
FRANZ_ONLY = replace(SUITES[0], prepare=lambda: _prepare(FRANZ_PROGRAM, "-tags=franzonly"),
                     command=lambda bootstrap: [str(FRANZ_PROGRAM), "franz-go", bootstrap])
