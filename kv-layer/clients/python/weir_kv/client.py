"""A connection to a broker."""

import base64
import random
import time
from collections.abc import Callable
from typing import Self, TypeVar

import grpc

from .error import WeirError
from .kv_pb2_grpc import KvStub
from .link import Link
from .table import Table
from .transaction import Transaction

T = TypeVar("T")

#: For so many seconds a transaction is tried again.
_TRIED = 10
_OPTIONS = [
    ("grpc.max_receive_message_length", 64 << 20),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2000),
    # A node that loses its power or its network closes nothing, and a stream would wait for it for ever.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.keepalive_timeout_ms", 20_000),
    ("grpc.http2.ping_timeout_ms", 20_000),
    ("grpc.http2.max_pings_without_data", 0),
]


class Client:
    """A broker, or any node of a cluster. Threads can share it.

    `tls` is `grpc.ssl_channel_credentials(…)`. A login is a `user` with a `password`, or a `token`. `timeout` is in seconds,
    for each call that is no stream.
    """

    def __init__(
        self,
        address: str,
        *,
        tls: grpc.ChannelCredentials | None = None,
        user: str | None = None,
        password: str = "",
        token: str | None = None,
        timeout: float = 40,
    ) -> None:
        basic = user and "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        login = f"Bearer {token}" if token else basic
        self._channel = grpc.secure_channel(address, tls, _OPTIONS) if tls else grpc.insecure_channel(address, _OPTIONS)
        #: The generated client, for what has no method here. Give its calls `metadata=client.metadata`.
        self.stub = KvStub(self._channel)
        self.metadata = (("authorization", login),) if login else ()
        self._link = Link(self.stub, self.metadata, timeout)

    def table(self, name: str) -> Table:
        """A table, which its first write makes."""
        return Table(self._link, name)

    def transaction(self, work: Callable[[Transaction], T]) -> T:
        """Writes all that `work` writes or nothing. It runs again if what it has read has changed, so it must do nothing else."""
        end, pause = time.monotonic() + _TRIED, 0.002
        while True:
            transaction = Transaction(self._link)
            result = work(transaction)
            try:
                transaction.commit()
            except WeirError as error:
                if error.code != grpc.StatusCode.ABORTED or time.monotonic() > end:
                    raise
            else:
                return result
            time.sleep(random.uniform(0, pause))  # noqa: S311
            pause = min(2 * pause, 0.2)

    def close(self) -> None:
        """Ends all calls."""
        self._channel.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *problem: object) -> None:
        self.close()
