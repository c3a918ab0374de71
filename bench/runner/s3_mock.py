"""An S3 server on the loopback address that delays its answers and counts requests. It checks no signatures or checksums.

It runs in its own process, keeps objects as files and sends them with sendfile, so that it takes little CPU from the broker.
"""

import html
import multiprocessing
import os
import re
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from harness.process import die_with_parent

OPERATIONS = ("put", "get", "list", "delete")
CHUNK_BYTES = 1 << 20


class Store(ThreadingHTTPServer):
    """`with` serves one bucket, of any name, from a new folder."""

    request_queue_size = 1024

    def __init__(self, folder: Path):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.objects, self.uploads = folder / "objects", folder / "uploads"
        self.objects.mkdir(parents=True)
        self.uploads.mkdir()
        # Seconds before each answer. Infinity hangs the store; a lower value releases the requests that wait.
        self.latency = multiprocessing.Value("d", 0.0)
        self.counters = multiprocessing.Array("q", len(OPERATIONS))
        self._process = multiprocessing.get_context("fork").Process(target=self._serve, daemon=True)

    def __enter__(self) -> "Store":
        self._process.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self.server_close()

    def requests(self) -> Counter[str]:
        """The requests that have arrived so far, by operation."""
        return Counter(dict(zip(OPERATIONS, self.counters[:])))

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients disconnect when they time out or are killed."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def _serve(self) -> None:
        die_with_parent()
        self.serve_forever()


class _Handler(BaseHTTPRequestHandler):
    server: Store
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_PUT(self) -> None:
        self._arrive("put")
        with tempfile.NamedTemporaryFile(dir=self.server.uploads) as upload:
            left, chunk = int(self.headers["Content-Length"]), memoryview(bytearray(CHUNK_BYTES))
            while left:
                if not (size := self.rfile.readinto(chunk[:left])):
                    raise ConnectionResetError
                left -= upload.write(chunk[:size])
            upload.flush()
            if self.headers["If-None-Match"] and self._file().exists():
                return self._error(412, "PreconditionFailed")
            os.link(upload.name, f"{upload.name}.whole")
            os.replace(f"{upload.name}.whole", self._file())
        self._answer(200, headers=_version(self._file().stat()))

    def do_GET(self) -> None:
        if "list-type" in (query := dict(parse_qsl(urlsplit(self.path).query))):
            return self._list(query)
        self._arrive("get")
        try:
            file = self._file().open("rb")
        except (FileNotFoundError, IsADirectoryError):
            return self._error(404, "NoSuchKey")
        with file:
            stat = os.fstat(file.fileno())
            first, end, headers = 0, stat.st_size, _version(stat)
            if span := re.fullmatch(r"bytes=(\d*)-(\d*)", self.headers["Range"] or ""):
                first = int(span[1]) if span[1] else max(0, end - int(span[2]))
                end = min(end, int(span[2]) + 1) if span[1] and span[2] else end
                if first >= end:
                    return self._error(416, "InvalidRange")
                headers["Content-Range"] = f"bytes {first}-{end - 1}/{stat.st_size}"
            self._answer(206 if span else 200, headers=headers | {"Content-Length": str(end - first)})
            if self.command == "GET" and first < end:
                self.connection.sendfile(file, first, end - first)

    do_HEAD = do_GET

    def do_DELETE(self) -> None:
        self._arrive("delete")
        self._file().unlink(missing_ok=True)
        self._answer(204)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
        if not urlsplit(self.path).query.startswith("delete"):
            return self._error(501, "NotImplemented")
        self._arrive("delete")
        keys = re.findall(r"<Key>(.*?)</Key>", body)
        for key in keys:
            self._file(html.unescape(key)).unlink(missing_ok=True)
        self._answer(200, "<DeleteResult>" + "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys) + "</DeleteResult>")

    def log_message(self, *_: Any, **__: Any) -> None:
        pass

    def _list(self, query: dict[str, str]) -> None:
        """Always one page."""
        self._arrive("list")
        prefix, delimiter = query.get("prefix", ""), query.get("delimiter")
        entries = {}
        for key in sorted(map(unquote, os.listdir(self.server.objects))):
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if delimiter and delimiter in key[len(prefix):]:
                folder = key[:key.index(delimiter, len(prefix)) + len(delimiter)]
                entries[folder] = f"<CommonPrefixes><Prefix>{html.escape(folder)}</Prefix></CommonPrefixes>"
                continue
            with suppress(FileNotFoundError):
                stat = self._file(key).stat()
                modified = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(stat.st_mtime))
                entries[key] = f"<Contents><Key>{html.escape(key)}</Key><Size>{stat.st_size}</Size><LastModified>{modified}</LastModified></Contents>"
        # Parsers expect the elements of one name to be adjacent.
        elements = sorted(entries.values(), key=lambda entry: entry.startswith("<CommonPrefixes>"))
        self._answer(200, f"<ListBucketResult>{''.join(elements)}</ListBucketResult>")

    def _arrive(self, operation: str) -> None:
        with self.server.counters.get_lock():
            self.server.counters[OPERATIONS.index(operation)] += 1
        arrival = time.monotonic()
        while (left := arrival + self.server.latency.value - time.monotonic()) > 0:
            time.sleep(min(left, 0.1))

    def _file(self, key: str = "") -> Path:
        return self.server.objects / quote(key or unquote(urlsplit(self.path).path[1:].partition("/")[2]), safe="")

    def _error(self, status: int, code: str) -> None:
        self._answer(status, f"<Error><Code>{code}</Code></Error>")

    def _answer(self, status: int, body: str = "", headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in ({"Content-Length": str(len(body.encode()))} | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        if body and self.command != "HEAD":
            self.wfile.write(body.encode())


def _version(stat: os.stat_result) -> dict[str, str]:
    return {"ETag": f'"{stat.st_mtime_ns:x}"', "Last-Modified": formatdate(stat.st_mtime, usegmt=True)}
