"""Measures the broker's CPU time for a filter and a group-by, as SQL and as a table query over HTTP. The results must agree."""

import argparse
import json
import operator
import tempfile
from functools import partial
from pathlib import Path
from urllib.request import urlopen

from one_table import RELEASE, Broker, fill, serve
from side_by_side import Side, measure

QUERIES = {
    "filtered count": ("count", "select count(*) from users where age > 18"),
    "filter and group-by": ("group=city&sum=age",
                            "select city, count(*), sum(age) from users where age > 18 group by city order by city"),
}


def over_http(broker: Broker, parameters: str) -> object:
    """The rows of a table query."""
    with urlopen(f"http://{broker.address}/kv/users?scan=true&where=age%3E18&{parameters}") as response:
        result = json.load(response)
    return result.get("groups") or [[result["count"]]]


def in_sql(broker: Broker, query: str) -> object:
    """The rows of a SQL query."""
    with urlopen(f"http://{broker.address}/sql", query.encode()) as response:
        return json.load(response)["rows"]


def main() -> None:
    """Fills a table and measures."""
    parser = argparse.ArgumentParser(prog="bench/run.py sql-http", description=__doc__)
    parser.add_argument("--weir", type=Path, default=RELEASE)
    parser.add_argument("--rows", type=int, default=2_000_000)
    parser.add_argument("--runs", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, serve(options.weir, Path(folder)) as broker:
        fill(broker, Path(folder), options.rows)
        print("| CPU seconds | HTTP | SQL | SQL ÷ HTTP |\n|---|---:|---:|---:|")
        for name, (parameters, query) in QUERIES.items():
            sides: dict[str, Side] = {"HTTP": (partial(over_http, broker, parameters), broker.cpu),
                                      "SQL": (partial(in_sql, broker, query), broker.cpu)}
            http, sql = measure(name, sides, options.runs, operator.eq).values()
            print(f"| {name} | {http:.3f} | {sql:.3f} | {sql / http:.2f} |", flush=True)


if __name__ == "__main__":
    main()
