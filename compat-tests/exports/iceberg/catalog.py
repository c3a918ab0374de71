"""A REST catalog of one table, on the loopback address. It only carries requests: an Iceberg library reads, judges and applies them."""

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from pyiceberg.table import CommitTableRequest
from pyiceberg.table.metadata import TableMetadataUtil
from pyiceberg.table.update import update_table_metadata

TOKEN = "a-made-up-token"
NAME = "db.events"


@dataclass
class Catalog:
    """Where it listens, and its copy of the table's metadata."""

    url: str = ""
    location: str = ""
    metadata: str = ""

    def options(self) -> list[str]:
        """What leads Weir to it."""
        Path("token").write_text(f"{TOKEN}\n")
        return ["--catalog", self.url, "--name", NAME, "--catalog-token-file", "token"]


def by_pyiceberg(metadata: str, request: str) -> str:
    """The metadata after a request."""
    before = TableMetadataUtil.parse_raw(metadata)
    asked = CommitTableRequest.model_validate(json.loads(request) | {"identifier": {"namespace": ["db"], "name": "events"}})
    for requirement in asked.requirements:
        requirement.validate(before)
    return str(update_table_metadata(before, asked.updates, enforce_validation=True).model_dump_json())


@contextmanager
def serve(apply: Callable[[str, str], str] = by_pyiceberg) -> Iterator[Catalog]:
    """One that has no table yet."""
    catalog = Catalog()

    def answer(path: str, body: str) -> tuple[int, object]:
        match path.partition("?")[0]:
            case "/v1/config":
                return 200, {"defaults": {}, "overrides": {"prefix": "lake"}}
            case "/v1/lake/namespaces":
                return 200, json.loads(body)
            case "/v1/lake/namespaces/db/register":
                catalog.location = json.loads(body)["metadata-location"]
                catalog.metadata = Path(catalog.location.removeprefix("file://")).read_text()
            case "/v1/lake/namespaces/db/tables/events" if catalog.metadata:
                catalog.metadata = apply(catalog.metadata, body) if body else catalog.metadata
            case _:
                return 404, {"error": {"message": "not here", "type": "NoSuchTableException", "code": 404}}
        return 200, {"metadata-location": catalog.location, "metadata": json.loads(catalog.metadata)}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            is_known = self.headers.get("Authorization") == f"Bearer {TOKEN}"
            status, said = answer(self.path, body) if is_known else (401, {"error": {"message": "who are you"}})
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(said).encode())

        do_POST = do_GET

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        catalog.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield catalog
        finally:
            server.shutdown()
