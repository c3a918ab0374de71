"""Changes as they are written."""

import threading
import time
from typing import Literal, Self

import grpc

from . import kv_pb2 as pb
from . import rows
from .error import WeirError, translated
from .link import Link

#: For so many seconds a broker is waited for that has gone.
_WAITED = 60
_BROKEN = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL)
_KINDS: dict[int, Literal["put", "delete", "expire", "restart"]] = {
    pb.Change.KIND_PUT: "put",
    pb.Change.KIND_DELETE: "delete",
    pb.Change.KIND_EXPIRE: "expire",
    pb.Change.KIND_RESTART: "restart",
}


class Watch:
    """An iterator of changes. It has begun once it is there, and goes on where it was when its connection breaks."""

    def __init__(self, link: Link, request: pb.WatchRequest) -> None:
        self._link, self._request, self._closed = link, request, threading.Event()
        self._call = link.stub.Watch(request, metadata=link.login)
        with translated():
            self._request.after = next(self._call).place

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> rows.Change:
        end = None
        while not self._closed.is_set():
            try:
                with translated():
                    told = next(self._call)
            except WeirError as error:
                end = end or time.monotonic() + _WAITED
                if not self._closed.is_set() and (error.code not in _BROKEN or time.monotonic() > end):
                    raise
                if not self._closed.wait(0.1):
                    self._call = self._link.stub.Watch(self._request, metadata=self._link.login)
                continue
            self._request.after, end = told.place, None
            if told.kind in _KINDS:
                return rows.Change(_KINDS[told.kind], rows.row(told.row) if told.HasField("row") else None, told.place)
        self._call.cancel()
        raise StopIteration

    def close(self) -> None:
        """Ends it, also from another thread."""
        self._closed.set()
        self._call.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *problem: object) -> None:
        self.close()
