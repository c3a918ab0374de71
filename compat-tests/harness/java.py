"""How JVMs are started: compiled little, as most of them live for seconds and the machine may have two cores."""

import shutil
from pathlib import Path

from . import paths
from .process import Failure

SHORT_LIVED = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"]
OLD_RELEASE = "17"


def binary(name: str) -> str:
    """The path of a program of the JDK."""
    found = shutil.which(name)
    if not found:
        raise Failure(f"{name} is not installed; the tests need a JDK 25 or newer and Maven")
    return found


def old_runtime() -> str:
    """Debian's Java for the older clients. Before 3.9.1, their SASL code calls `Subject.getSubject`, which current JDKs reject."""
    return str(next(Path("/usr/lib/jvm").glob(f"java-{OLD_RELEASE}-openjdk-*/bin/java")))


def kafka(main: str, *arguments: str, heap: str = "512m", libs: Path = paths.LIBS) -> list[str]:
    """A command line for a class of Apache Kafka's jars; plug-ins of ours are at hand."""
    logging = f"-Dlog4j2.configurationFile={paths.SOURCES / 'kafka' / 'log4j2.xml'}"
    return [binary("java"), *SHORT_LIVED, f"-Xmx{heap}", logging, "-cp", f"{paths.CLASSES}:{libs}/*",
            main, *arguments]


def ours(*arguments: str, heap: str = "512m", version: str = "", libs: Path = paths.LIBS) -> list[str]:
    """A command line for the Java side of these tests, with the newest kafka-clients or another version."""
    # Tools run side by side in one JVM, and a line is theirs by its thread. With direct encoders one thread may flush another's.
    logging = [f"-Dlog4j2.configurationFile={paths.SOURCES / 'java' / 'log4j2.xml'}", "-Dlog4j2.enable.direct.encoders=false",
               "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
    path = (f"{paths.old_classes(version)}:{paths.old_libs(version)}/*" if version else
            f"{paths.CLASSES}:{libs}/*")
    return [old_runtime() if version else binary("java"), *SHORT_LIVED, f"-Xmx{heap}", *logging, "-cp", path, "weir.compat.Main", *arguments]
