"""Tables, views, imports and SQL during an upgrade: every node and both CLIs must return what was written, at every step."""

import json
import random
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

from harness.process import Failure

from .mixed_cluster import NODES, PATIENCE, Cluster

Row = dict[str, Any]

SHOPS = ("lima", "oslo", "rome")
# With one replica, no node has the whole table, so a query merges results from both releases.
REPLICAS = {"orders": "3", "scattered": "1"}
COLUMNS = "id bigint primary key, shop text, total numeric(12,2), placed_at timestamptz"
BY_SHOP = ("--group-by", "shop", "--sum", "total", "--max", "id")


class Tables:
    """Writes the same seeded changes to two tables, a plain topic and a Debezium topic."""

    def __init__(self, cluster: Cluster, earlier: Path, ours: Path, has_types: bool):
        self._cluster, self._clis, self._has_types = cluster, {"earlier": earlier, "ours": ours}, has_types
        self._random, self._steps = random.Random(1), 0
        self._rows: dict[str, Row] = {}
        self._history: list[Row] = []
        self._latest_views: list[str] = []
        self._counting_views: list[str] = []
        self._retracting_views: list[str] = []
        self._imports: dict[str, dict[str, Row]] = {}
        for table, replicas in REPLICAS.items():
            indexes = ("--index", "shop+total", "--index", "placed_at")
            cluster.does("kv", "create", table, "-p", "3", "-r", replicas, *indexes, cli=earlier)
        for topic in ("placed", "changes"):
            cluster.does("topic", "create", topic, "-p", "3", "-r", "3", cli=earlier)
        self._create_view(self._latest_views, "unwrapped", "changes", "--unwrap", "debezium", "--index", "shop", cli=earlier)
        self._create_view(self._counting_views, "sales", "placed", *BY_SHOP, cli=earlier)
        self.step()

    def step(self) -> None:
        """Changes rows, adds a view and an import with each CLI, and checks everything made so far."""
        self._steps += 1
        for node in NODES:
            self._write(node)
        for number, (release, cli) in enumerate(self._clis.items(), self._steps):
            name, node = f"{release}-{self._steps}", self._random.choice(NODES)
            # Our CLI creates views only in a finalized cluster.
            creator = cli if self._has_types else self._clis["earlier"]
            if number % 2:
                self._create_view(self._latest_views, f"latest-{name}", "orders", "-p", "1", node=node, cli=creator)
            else:
                self._create_view(self._counting_views, f"sales-{name}", "placed", "-p", "1", *BY_SHOP, node=node, cli=creator)
            self._import(f"imported-{name}", node, cli)
        stats = self._get(1, f"imported-ours-{self._steps}", stats="true")
        _check("whether an import declares columns", "columns" in stats, self._has_types)
        for node in NODES:
            if not self._has_types:
                self._check_types_are_rejected(node)
            self._check_derived(node)
            for table in REPLICAS:
                self._check_queries(node, table)

    def use_types(self) -> None:
        """Uses what finalizing has enabled, on the earlier release's tables and topics."""
        self._has_types = True
        for table in (*REPLICAS, "unwrapped"):
            self._cluster.does("kv", "columns", table, "--set", COLUMNS)
        self._create_view(self._retracting_views, "revenue", "orders", *BY_SHOP)
        self._create_view(self._retracting_views, "revenue-of-view", "unwrapped", *BY_SHOP)
        self._create_view(self._retracting_views, "revenue-of-changes", "changes", "--unwrap", "debezium", *BY_SHOP)
        self.step()
        early = sum(row["placed_at"] < "2026-03-01T12" for row in self._rows.values())
        for table in (*REPLICAS, "unwrapped"):
            found = self._get(1, table, where="placed_at < '2026-03-01 14:00+02'", count="true")
            _check(f"a typed condition on {table}", found["count"], early)

    def _write(self, node: int) -> None:
        writes, events, changes = [], "", ""
        for key in map(str, self._random.sample(range(30), 8)):
            before, row = self._rows.pop(key, None), None
            if before is None or self._random.random() < 0.7:
                # Quarters add up exactly in floating point too.
                total, hour = self._random.randrange(400) / 4, self._random.randrange(24)
                row = {"id": int(key), "shop": self._random.choice(SHOPS), "total": total}
                row["placed_at"] = f"2026-03-01T{hour:02}:00:00Z"
                self._rows[key] = row
                self._history.append(row)
                events += f"{key}={json.dumps(row)}\n"
            writes.append({"key": key, "put": row} if row else {"key": key, "delete": True})
            change = {"before": before, "after": row, "source": {}, "op": "d" if not row else "u" if before else "c"}
            changes += f'{{"id":{key}}}={json.dumps(change)}\n'
        for table in REPLICAS:
            results = self._request(node, f"kv/{table}", json.dumps({"writes": writes}))["results"]
            _check(f"failed writes to {table}", [it for it in results if "revision" not in it], [])
        for topic, records in (("placed", events), ("changes", changes)):
            self._cluster.does("produce", topic, "-K", "=", node=node, given=records)

    def _create_view(self, views: list[str], name: str, *definition: str, node: int = 1, cli: Path | None = None) -> None:
        create = ("view", "create", name, "--from", *definition)
        self._cluster.does(*create, node=node, cli=cli)
        self._cluster.does(*create, "--if-not-exists", node=node, cli=None if self._has_types else cli)
        for reader in self._clis.values():
            self._cluster.does("view", "wait", name, node=node, cli=reader)
            self._cluster.does("view", "describe", name, node=node, cli=reader)
        views.append(name)

    def _import(self, table: str, node: int, cli: Path) -> None:
        file = self._cluster.directory / f"{table}.db"
        with closing(sqlite3.connect(file)) as database, database:
            database.execute("create table source (id integer primary key, shop text, total real, placed_at text)")
            database.executemany("insert into source values (:id, :shop, :total, :placed_at)", self._rows.values())
        self._cluster.does("kv", "import", table, f"sqlite:{file}", "--table", "source", node=node, cli=cli)
        self._imports[table] = dict(self._rows)

    def _check_types_are_rejected(self, node: int) -> None:
        # The wording depends on the releases of the node and the controller.
        self._cluster.rejects(node, "column", "kv", "columns", "orders", "--set", COLUMNS)
        self._cluster.rejects(node, "kv.columns", "kv", "create", "typed", "--columns", COLUMNS)
        self._cluster.rejects(node, "weir cluster upgrade", "view", "create", "revenue", "--from", "orders", *BY_SHOP)

    def _check_derived(self, node: int) -> None:
        views = dict.fromkeys(self._latest_views, self._rows) | dict.fromkeys(self._counting_views, _by_shop(self._history))
        views |= dict.fromkeys(self._retracting_views, _by_shop(list(self._rows.values())))
        for name, expected in (views | self._imports).items():
            page = self._get(node, name, **({"fresh": "true"} if name in views else {}))
            _check(f"{name} on node {node}", {row["key"]: row["value"] for row in page["rows"]}, expected)
        for release, cli in self._clis.items():
            listed = json.loads(self._cluster.does("view", "list", "--output", "json", node=node, cli=cli))
            _check(f"the views that the {release} CLI omits", set(views) - {it["name"] for it in listed}, set())

    def _check_queries(self, node: int, table: str) -> None:
        where, condition = f"of {table} on node {node}", "shop = 'oslo' and total >= 20"
        rows = sorted(self._rows.values(), key=lambda row: (row["placed_at"], row["id"]))
        matches = [row for row in rows if row["shop"] == "oslo" and row["total"] >= 20]
        for cli in self._clis.values():
            count = self._cluster.does("kv", "scan", table, "--where", condition, "--count", node=node, cli=cli)
            _check(f"an index {where}", int(count), len(matches))
        # A cursor continues on a node of the other release.
        first = self._get(node, table, order="placed_at,id", limit="5")
        rest = self._get(node % len(NODES) + 1, table, order="placed_at,id", after=first["next"])
        _check(f"pages {where}", [row["value"] for row in first["rows"] + rest["rows"]], rows)
        groups = [list(group.values()) for group in _by_shop(rows).values()]
        _check(f"groups {where}", sorted(self._get(node, table, group="shop", sum="total", max="id")["groups"]), groups)
        for query, expected in (
            (f"select shop, count(*), sum(total), max(id) from {table} group by 1 order by 1", groups),
            (f"select id from {table} where {condition} order by placed_at, id", [[row["id"]] for row in matches]),
            (f"select count(*) from {table} t join unwrapped u on t.key = u.key and t.total = u.total", [[len(rows)]]),
        ):
            if response := self._request(node, "sql", query):
                _check(f"{query} on node {node}", response["rows"], expected)

    def _get(self, node: int, table: str, **parameters: str) -> Any:
        return self._request(node, f"kv/{table}?{urlencode(parameters)}")

    def _request(self, node: int, path: str, body: str = "") -> Any:
        """Returns `None` for SQL if the node was built without it."""
        try:
            with urlopen(f"http://{self._cluster.address(node)}/{path}", body.encode() or None, PATIENCE) as response:
                return json.load(response)
        except HTTPError as error:
            if (path, error.code) == ("sql", 501):
                return None
            raise Failure(f"/{path} {body} on node {node}: {error.code} {error.read().decode()}") from error


def _by_shop(rows: list[Row]) -> dict[str, Row]:
    groups = {shop: [row for row in rows if row["shop"] == shop] for shop in SHOPS}
    return {
        shop: {"shop": shop, "count": len(it),
               "sum_total": sum(row["total"] for row in it), "max_id": max(row["id"] for row in it)}
        for shop, it in groups.items() if it
    }


def _check(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"{what}: expected {expected}, found {found}")
