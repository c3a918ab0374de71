"""Spark reads tables by Hadoop's catalog and by a REST catalog, and keeps house in one that Weir goes on with."""

import os
from pathlib import Path

from pyspark.sql import SparkSession
from tool import call, same

from . import catalog
from .readers import append, ask, send

SETTINGS = {
    "spark.master": "local[1]", "spark.ui.enabled": "false", "spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1",
    "spark.sql.shuffle.partitions": "1", "spark.ui.showConsoleProgress": "false", "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1",
    "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
}


def _catalog(name: str, **settings: str) -> dict[str, str]:
    own = {f"spark.sql.catalog.{name}.{key}": value for key, value in (settings | {"cache-enabled": "false"}).items()}
    return own | {f"spark.sql.catalog.{name}": "org.apache.iceberg.spark.SparkCatalog"}


def iceberg_spark() -> str:
    """Reading, a rollback, a renamed and an added column, a deletion, compaction and expiry, with appends between them."""
    def by_java(metadata: str, request: str) -> str:
        iceberg = spark._jvm.org.apache.iceberg
        before, asked = iceberg.TableMetadataParser.fromJson(metadata), iceberg.rest.requests.UpdateTableRequestParser.fromJson(request)
        builder = iceberg.TableMetadata.buildFrom(before)
        for requirement in asked.requirements():
            requirement.validate(before)
        for update in asked.updates():
            update.applyTo(builder)
        return str(iceberg.TableMetadataParser.toJson(builder.build()))

    def sql(text: str) -> list[tuple[object, ...]]:
        return [tuple(row) for row in spark.sql(text).collect()]

    def more(numbers: range, **others: object) -> None:
        send("events", *({"n": n, "to": {"city": f"c{n}"}, "tags": [n], "_pos": n} | others for n in numbers))
        append("events", "--commit-bytes=1", "--keep=4", *served.options())

    call("topic", "create", "events")
    with catalog.serve(by_java) as served:
        settings = SETTINGS | {"spark.driver.extraClassPath": f"{os.environ['WEIR_COMPAT_SPARK_JARS']}/*"}
        settings |= _catalog("lake", type="hadoop", warehouse=str(Path("lake").absolute()))
        settings |= _catalog("rest", type="rest", uri=served.url, token=catalog.TOKEN)
        with SparkSession.builder.config(map=settings).getOrCreate() as spark:
            more(range(12))
            more(range(12, 14), late=1.5)
            question = "select n, to.city, tags, late, _kafka_offset, size(_kafka_headers) from {}.db.events where n in (3, 13) order by n"
            for name in ("lake", "rest"):
                same(sql(question.format(name)), [(3, "c3", [3], None, 3, 0), (13, "c13", [13], 1.5, 13, 0)])
            oldest = sql("select snapshot_id from lake.db.events.snapshots order by committed_at")[0][0]
            sql(f"call lake.system.rollback_to_snapshot('db.events', {oldest})")
            same(len(ask("events")), 11)
            sql("alter table lake.db.events rename column late to later")
            sql("alter table lake.db.events add column cost decimal(9, 2)")
            more(range(14, 15), late=2.5)
            sql("delete from lake.db.events where n = 0")
            sql("call lake.system.rewrite_data_files('db.events')")
            sql("call lake.system.expire_snapshots(table => 'db.events', older_than => timestamp '2999-01-01', retain_last => 1)")
            more(range(15, 30))
            for name in ("lake", "rest"):
                same(sql(f"select count(*), count(distinct n), sum(later) from {name}.db.events"), [(29, 29, 5.5)])
            same(sql("select count(*) from lake.db.events.files"), [(16,)])
            same(sorted(row["n"] for row in ask("events", "n")), list(range(1, 30)))
            return f"Spark {spark.version}"
