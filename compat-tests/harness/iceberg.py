"""The readers of Iceberg tables, for the suite of exports. Spark takes minutes, so only `WEIR_ICEBERG_SPARK=1` brings it."""

import os
import shutil
from pathlib import Path

from . import install, paths
from .process import run

SOURCES = paths.SOURCES / "exports" / "iceberg"
READERS = paths.TARGET / "iceberg" / "readers"
SPARK = paths.TARGET / "iceberg" / "spark"
JARS = paths.TARGET / "iceberg" / "jars"
WITH_SPARK = os.environ.get("WEIR_ICEBERG_SPARK", "0") != "0"


def prepare(pip: Path) -> None:
    """Installs them with the suite's pip, into folders of their own."""
    def packages(requirements: Path, folder: Path) -> None:
        def create() -> None:
            shutil.rmtree(folder, ignore_errors=True)
            run([str(pip), "install", "-q", "--no-compile", "--no-deps", "--target", str(folder), "-r", str(requirements)],
                paths.TARGET / "iceberg-pip.log", f"installing Iceberg's {folder.name}")

        install.when_changed(f"iceberg-{folder.name}", [requirements], create)

    packages(SOURCES / "requirements.txt", READERS)
    if WITH_SPARK:
        packages(SOURCES / "spark-requirements.txt", SPARK)
        install.when_changed("iceberg-jars", [SOURCES / "pom.xml"], lambda: install.copy_jars(SOURCES / "pom.xml", JARS))


def variables() -> dict[str, str]:
    """Those with which the checks find them."""
    spark = {"WEIR_COMPAT_SPARK_JARS": str(JARS), "SPARK_HOME": str(SPARK / "pyspark"), "SPARK_LOCAL_IP": "127.0.0.1"}
    return {"PYTHONPATH": f"{READERS}{os.pathsep}{SPARK}"} | (spark if WITH_SPARK else {})
