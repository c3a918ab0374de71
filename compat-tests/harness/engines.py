"""Flink and Spark with their Kafka connectors, one small job each. They are large, so they run only when they are named."""

from . import install, java, paths
from .suite import Suite

# What their own start scripts open.
OPENED = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.lang", "java.nio", "java.util", "sun.nio.ch")]


def _suite(name: str, title: str) -> Suite:
    pom = paths.SOURCES / "java" / name / "pom.xml"
    libs, classes = paths.TARGET / name / "libs", paths.TARGET / name / "classes"

    def prepare() -> None:
        install.when_changed(f"{name}-libs", [pom], lambda: install.copy_jars(pom, libs))
        # With the kafka-clients that the connector brings.
        install.compile_java(name, ["src", "3.9", "engines", name], pom, libs, classes)

    def command(bootstrap: str) -> list[str]:
        return [java.binary("java"), *java.SHORT_LIVED, *OPENED, "-Xmx1g",
                f"-Dlog4j2.configurationFile={paths.SOURCES / 'java' / 'log4j2.xml'}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-cp", f"{classes}:{libs}/*", f"weir.compat.{title}Job", bootstrap]

    return Suite(name, title, lambda: pom.read_text().split("<engine.version>")[1].split("<")[0], prepare, command,
                 restarts=False, is_by_hand=True)


SUITES = [_suite("flink", "Flink"), _suite("spark", "Spark")]
