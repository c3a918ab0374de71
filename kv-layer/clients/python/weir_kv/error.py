"""What goes wrong."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import cast

import grpc

from . import kv_pb2 as pb

_CODES = {code.value[0]: code for code in grpc.StatusCode}


class WeirError(Exception):
    """Something was not done. After UNAVAILABLE and DEADLINE_EXCEEDED a write may have been: look before you repeat it."""

    def __init__(self, failure: pb.Failure) -> None:
        super().__init__(failure)
        self.code: grpc.StatusCode = _CODES.get(failure.code, grpc.StatusCode.UNKNOWN)
        #: One word, such as `conflict`; empty where the broker has not answered.
        self.reason: str = failure.reason
        self.message: str = failure.message
        #: The row that it is about.
        self.key: str = failure.key
        #: Of a conflict: the row's revision now.
        self.current: str = failure.current
        #: The unique index in which another row has the same.
        self.index: str = failure.index

    def __str__(self) -> str:
        return self.message


@contextmanager
def translated() -> Iterator[None]:
    """Raises the errors of gRPC as `WeirError`."""
    try:
        yield
    except grpc.RpcError as error:
        trailers = dict(cast("Iterable[tuple[str, bytes]]", error.trailing_metadata() or ()))
        failure = pb.Failure.FromString(trailers.get("weir-failure-bin", b""))
        failure.code, failure.message = error.code().value[0], error.details() or ""
        raise WeirError(failure) from error
