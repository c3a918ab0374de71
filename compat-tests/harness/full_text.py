"""Full text on three brokers, beside SQLite's FTS5: the same rows are found, and in the same order."""

import json
import random
import sqlite3
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

from .brokers import Broker, Weir
from .cluster import Cluster
from .process import run

SEED = 17
ROWS = 1_500
SECONDS = 300
SETTINGS = ["cleanup.policy=compact", "kv.enable=true", "kv.indexes=body:text"]
WORDS = ["Tea", "rust", "café", "green", "kettle", "LEAF", "crème", "oolong", "pu-erh", "42"]
SEARCHES = ["tea", "rust tea", "CAFE creme", "oolong 42 leaf", "erh", "coffee"]


def _post(broker: Broker, body: dict[str, Any]) -> Any:
    with urlopen(f"http://{broker.bootstrap}/kv/posts", json.dumps(body).encode(), timeout=SECONDS) as answer:
        return json.load(answer)


def _write(broker: Broker, oracle: sqlite3.Connection, chance: random.Random, keys: list[int]) -> None:
    """Writes some rows, and deletes some, in both."""
    writes: list[dict[str, Any]] = []
    for key in keys:
        oracle.execute("delete from posts where rowid = ?", [key])
        if chance.random() < 0.1:
            writes.append({"key": f"{key:05}", "delete": True})
            continue
        body = ", ".join(chance.choices(WORDS, [1 / place for place in range(1, len(WORDS) + 1)], k=chance.randint(1, 12)))
        oracle.execute("insert into posts (rowid, body) values (?, ?)", [key, body])
        writes.append({"key": f"{key:05}", "put": {"body": body}})
    refused = [result for result in _post(broker, {"writes": writes})["results"] if "error" in result]
    if refused:
        raise AssertionError(f"{len(refused)} writes were refused: {refused[0]}")


def _pages(brokers: list[Broker], words: str) -> list[int]:
    """The keys that are found, each page by another broker."""
    keys: list[int] = []
    asked = {"where": "body matches $1", "arg": json.dumps(words), "limit": "300"}
    while True:
        broker = brokers[len(keys) // 300 % len(brokers)]
        with urlopen(f"http://{broker.bootstrap}/kv/posts?{urlencode(asked)}", timeout=SECONDS) as answer:
            page = json.load(answer)
        keys += [int(row["key"]) for row in page["rows"]]
        if not page["next"]:
            return keys
        asked["after"] = page["next"]


def _compare(brokers: list[Broker], oracle: sqlite3.Connection) -> int:
    """Each search finds SQLite's rows, each once. Answers how many."""
    count = 0
    for words in SEARCHES:
        expected = [key for (key,) in oracle.execute("select rowid from posts where posts match ? order by rowid", [words])]
        found = _pages(brokers, words)
        if sorted(found) != expected:
            raise AssertionError(f"'{words}' finds {len(found)} rows, in SQLite {len(expected)} (seed {SEED})")
        count += len(found)
    return count


def beside_sqlite(cluster: Cluster, partitions: int = 4) -> str:
    """Every broker finds what was just written at another, also after a kill."""
    chance, oracle = random.Random(SEED), sqlite3.connect(":memory:")
    oracle.execute("create virtual table posts using fts5(body)")
    brokers, directory = list(cluster.brokers.values()), cluster.directory

    def weir(*arguments: str) -> str:
        with open(directory / "printed.txt", "wb") as printed:
            run([str(Weir.binary), *arguments, "-b", brokers[0].bootstrap], directory / "weir.log", " ".join(arguments), stdout=printed)
        return (directory / "printed.txt").read_text()

    weir("topic", "create", "posts", f"--partitions={partitions}", *(f"--config={setting}" for setting in SETTINGS))
    _write(brokers[0], oracle, chance, list(range(ROWS)))
    best = [int(line.split("\t")[0]) for line in weir("kv", "find", "posts", "oolong", "-n", "5").splitlines()]
    expected = [key for (key,) in oracle.execute("select rowid from posts where posts match 'oolong' order by rank, rowid limit 5")]
    if best != expected:
        raise AssertionError(f"the best rows are {best}, in SQLite {expected} (seed {SEED})")
    count = 0
    for turn, size in enumerate((3, 700, 10)):
        if turn == 2:
            brokers[2].kill()
            brokers[2].start()
        _write(brokers[turn], oracle, chance, chance.sample(range(ROWS), size))
        count += _compare(brokers[turn + 1:] + brokers[:turn + 1], oracle)
    return f"{count} rows found as by SQLite"
