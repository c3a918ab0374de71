"""The suite of schemas: the serializers of Python and Go and Java's client at the registry, and topics that check their values."""

import os
import shutil
import sys

from . import install, java, paths
from .brokers import Broker, Weir
from .process import Failure, run
from .suite import Run, Suite

SOURCES = paths.SOURCES / "schemas"
TARGET = paths.TARGET / "schemas"
PYTHON = str(TARGET / "venv" / "bin" / "python")
GO = [str(TARGET / "go-serializers")]
JAVA = ["java", *java.SHORT_LIVED, "-cp", f"{TARGET / 'jars'}/*:{TARGET / 'classes'}", "Program"]


def _prepare() -> None:
    for command in ("go", "openssl"):
        if not shutil.which(command):
            raise Failure(f"{command} is not installed")
    TARGET.mkdir(parents=True, exist_ok=True)
    install.when_changed("schemas-python", [SOURCES / "requirements.txt"], _python)
    install.when_changed("schemas-java", sorted((SOURCES / "java").iterdir()), _java)
    install.when_changed("schemas-go", sorted((SOURCES / "go").iterdir()), _go)


def _python() -> None:
    shutil.rmtree(TARGET / "venv", ignore_errors=True)
    run([sys.executable, "-m", "venv", str(TARGET / "venv")], TARGET / "pip.log", "making a Python environment")
    run([PYTHON, "-m", "pip", "install", "-q", "-r", str(SOURCES / "requirements.txt")], TARGET / "pip.log", "installing the serializers")


def _java() -> None:
    install.copy_jars(SOURCES / "java" / "pom.xml", TARGET / "jars")
    run([java.binary("javac"), "-proc:none", "-d", str(TARGET / "classes"), "-cp", f"{TARGET / 'jars'}/*", str(SOURCES / "java" / "Program.java")],
        TARGET / "javac.log", "compiling the program for Java's registry client")


def _go() -> None:
    """The serializers import Confluent's client, which links its bundled librdkafka."""
    run(["go", "build", "-trimpath", "-o", GO[0], "."], TARGET / "go.log", "building the program for Go's serializers",
        cwd=SOURCES / "go", env=os.environ | {"CGO_ENABLED": "1"})


def _run(pass_: Run, _: Broker) -> None:
    """Apache Kafka has no registry, so there is nothing to ask of it."""
    if pass_.kind == "weir":
        pass_.program("schemas", ["env", f"PYTHONPATH={paths.SOURCES}", PYTHON, "-B", str(SOURCES / "main.py"), str(Weir.binary)])


SUITES = [
    Suite("schemas", "Schemas: serializers of Python and Go, Java's registry client", lambda: "2.17.0, 2.16.1, 7.5.3", _prepare,
          body=_run, restarts=False),
]
