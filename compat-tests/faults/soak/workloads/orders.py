"""A table with a secondary and a unique index, read by key, by index, through a watch, a retracting view and SQL."""

import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.client import HTTPException
from typing import Any

from . import sql
from .client import Client, Endpoint, eventually, https
from .ledgers import BY_SHOP, SHOPS, Row, Rows, WatchedRows, by_shop, check
from .workload import Options, Workload

COLUMNS = "id bigint primary key, shop text, total numeric(12,2), placed_at timestamptz"
TABLE, VIEW = "app_orders", "app_revenue"
KEYS = 200
# So few that rows often ask for a receipt that is taken, or that another partition has just released.
RECEIPTS = 400
STEPS_PER_FULL_CHECK = 10
WATCH_IDLE_SECONDS = 5


class Watch(Workload):
    """Follows the table, one event per step. It resumes on the next broker if its stream ends or is idle."""

    interval = 0

    def __init__(self, endpoint: Endpoint, options: Options):
        super().__init__(endpoint, options)
        self.copy = WatchedRows()
        self._resume: dict[str, str] = {}
        self._stream = self._events()

    def step(self) -> None:
        if event := next(self._stream, None):
            self.copy.apply(event["event"], json.loads(event["data"]))
            if "id" in event:
                self._resume = {"Last-Event-ID": event["id"]}
        else:
            self._stream = self._events()

    def _events(self) -> Iterator[dict[str, str]]:
        path = f"/kv/{TABLE}?watch&current"

        def subscribe(connection: Any) -> Any:
            connection.connect()
            socket = connection.sock
            response = self.client.send(connection, path, None, self._resume)
            socket.settimeout(WATCH_IDLE_SECONDS)
            return response

        fields: dict[str, str] = {}
        with self.client.call(https, subscribe) as response, suppress(OSError, HTTPException):
            for line in response:
                name, _, value = line.decode().partition(":")
                fields[name] = value.strip()
                if line == b"\n":
                    if "event" in fields:
                        yield fields
                    fields = {}
        self.client.close()


class Orders(Workload):
    def __init__(self, endpoint: Endpoint, options: Options, watched: WatchedRows):
        super().__init__(endpoint, options)
        self._watched = watched
        self._rows: Rows = {}
        self._revisions: dict[str, str] = {}

    def set_up(self) -> None:
        self.create("kv", TABLE, 3, "--index", "shop+total", tiered=())
        self.admin("kv", "add-index", TABLE, "receipt:unique")
        self.admin("kv", "columns", TABLE, "--set", f"{COLUMNS}, receipt bigint")
        self.create("view", VIEW, 1, "--from", TABLE, *BY_SHOP)

    def step(self) -> None:
        key = str(self.random.randrange(KEYS))
        if key in self._rows and self.random.random() < 0.3:
            self._write(key, {"delete": True})
            del self._rows[key]
        else:
            self._put(key)
        check(f"order {key} after its write", self.client.get(TABLE, key), self._rows.get(key))
        if self.options.sql:
            sql.check_lookup(self.client, TABLE, key, self._rows.get(key))
        if self.steps % STEPS_PER_FULL_CHECK == 0:
            self.verify(self.client)
            self._check_watch()

    def verify(self, client: Client) -> None:
        check("the orders", client.scan(TABLE), self._rows)
        shop = self.random.choice(SHOPS)
        conditions: dict[str, Callable[[Row], bool]] = {
            f"shop = '{shop}' and total >= 20": lambda row: row["shop"] == shop and row["total"] >= 20,
            "receipt < 100": lambda row: row["receipt"] < 100,
            "placed_at < '2026-03-01 14:00+02'": lambda row: row["placed_at"] < "2026-03-01T12",
        }
        check("the retracting view", client.scan(VIEW, fresh="true"), by_shop(self._rows.values()))
        if self.options.sql:
            sql.check_reports(client, TABLE, VIEW, self._rows)
        for where, matches in conditions.items():
            check(where, client.scan(TABLE, where=where), {key: row for key, row in self._rows.items() if matches(row)})

    def close(self) -> None:
        self._check_watch()
        super().close()

    def _check_watch(self) -> None:
        eventually(lambda: check("the watch's copy", self._watched.rows.copy(), self._rows))

    def _put(self, key: str) -> None:
        # Quarters add up exactly in floating point too.
        row: Row = {"id": int(key), "shop": self.random.choice(SHOPS), "total": self.random.randrange(400) / 4,
                    "placed_at": f"2026-03-01T{self.random.randrange(24):02}:00:00Z"}
        taken = {it["receipt"] for other, it in self._rows.items() if other != key}
        while (receipt := self.random.randrange(RECEIPTS)) in taken:
            if key in self._rows:
                # A rejected write is not remembered. The condition keeps a delayed attempt from succeeding later.
                response = self._write(key, {"put": row | {"receipt": receipt}, "only_if": self._revisions[key]}, allow=409)
                check(f"the error for the duplicate receipt {receipt}", response.get("error"), "exists")
        row["receipt"] = receipt
        (self._revisions[key],) = self._write(key, {"put": row})["revisions"]
        self._rows[key] = row

    def _write(self, key: str, operation: Row, allow: int = 200) -> Any:
        return self.client.http("/kv", {"writes": [{"topic": TABLE, "key": key} | operation]}, self.write_id(), allow)
