"""Reads of a table that does not change, at every broker, while replicas move or a broker is killed: none fails or is partial."""

import json
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

from .cluster import SECONDS
from .scattered import Scattered

ROWS: dict[str, Any] = {f"k{number:03}": {"n": number * 7 % 600, "city": f"c{number % 3}"} for number in range(600)}
# Long enough for a killed broker to be fenced.
READ_SECONDS = 8


def _http(address: str, body: Any = None, **query: str) -> Any:
    try:
        with urlopen(f"http://{address}/kv/rows?{urlencode(query)}", body and json.dumps(body).encode(), SECONDS) as answer:
            return json.load(answer)
    except HTTPError as refusal:
        raise AssertionError(f"{query}: {refusal.code} {refusal.read()!r}") from None


def _pages(address: str, **query: str) -> list[str]:
    pages = [_http(address, limit="250", **query)]
    while pages[-1]["next"]:
        pages.append(_http(address, limit="250", after=pages[-1]["next"], **query))
    return [row["key"] for page in pages for row in page["rows"]]


def _redis(address: str, command: str) -> str:
    """The first line of the reply."""
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), SECONDS) as connection, connection.makefile() as replies:
        connection.sendall(f"PING\r\nSELECT rows\r\n{command}\r\n".encode())
        return [replies.readline() for _ in range(3)][-1].strip()


READS: dict[str, tuple[Callable[[str], object], object]] = {
    "count": (lambda at: _http(at, count="", where="n >= 0")["count"], len(ROWS)),
    "pages": (_pages, sorted(ROWS)),
    "ordered pages": (lambda at: _pages(at, order="n"), sorted(ROWS, key=lambda key: ROWS[key]["n"])),
    "groups": (lambda at: _http(at, group="city")["groups"], [[f"c{city}", len(ROWS) // 3] for city in range(3)]),
    "get": (lambda at: [row["value"] for row in _http(at, {"get": list(ROWS)})["rows"]], list(ROWS.values())),
    "DBSIZE": (lambda at: _redis(at, "DBSIZE"), f":{len(ROWS)}"),
    "KEYS": (lambda at: _redis(at, "KEYS *"), f"*{len(ROWS)}"),
    "EXISTS": (lambda at: _redis(at, "EXISTS " + " ".join(list(ROWS)[:50])), ":50"),
}


def check(six: Scattered) -> str:
    """The kill comes while reads are in flight."""
    six.create("rows")
    written = _http(six.entry.bootstrap, {"writes": [{"key": key, "put": row} for key, row in ROWS.items()]})["results"]
    assert all("revision" in result for result in written), [result for result in written if "revision" not in result][:3]
    done = threading.Event()

    def read(node: int) -> int:
        count = 0
        while not done.is_set():
            for name, (ask, expected) in READS.items():
                found = ask(six.brokers[node].bootstrap)
                assert found == expected, f"{name} at broker {node}: {found!s:.300}"
                count += 1
        return count

    with ThreadPoolExecutor(len(six.brokers)) as pool:
        readers = [pool.submit(read, node) for node in six.brokers if node != six.victim]
        try:
            time.sleep(1)
            six.disturb()
            time.sleep(READ_SECONDS)
        finally:
            done.set()
        return f"{sum(reader.result() for reader in readers)} reads"
