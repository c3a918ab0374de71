"""Stands between clients and three brokers, so that a kill comes at a request of a check and not at a time.

Frames pass unchanged. The address of a dead broker refuses connections, and those that it had are closed.
"""

import asyncio
import functools
import struct
import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import Any, Coroutine

from proxy.messages import request_header
from proxy.server import read_frame, write_frame

from ..cluster import SECONDS, Cluster
from ..process import reserved_ports
from .trap import Request, Trap

# Some clients throw an answer away if they read the end of the connection together with it. So behind a dead broker's
# last answer the connection stands until the client sends again, or for so long.
LINGER_SECONDS = 5

# How a connection ends.
_ENDED = (OSError, asyncio.IncompleteReadError)


@dataclass
class _Watched:
    """A request under way whose answer a trap wants to see."""

    trap: Trap
    request: Request
    done: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass
class _Talk:
    """What the two directions of a connection share."""

    # By correlation id.
    watched: dict[int, _Watched] = field(default_factory=dict)
    client_spoke: asyncio.Event = field(default_factory=asyncio.Event)


class Relay:
    """Runs in a thread of its own. Enter it before the cluster, whose brokers it tells what to advertise."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._reserved = ExitStack()
        self._ports = dict(zip(cluster.brokers, self._reserved.enter_context(reserved_ports(len(cluster.brokers)))))
        self._servers: dict[int, asyncio.Server] = {}
        # The loop holds tasks only weakly.
        self._tasks: set[asyncio.Task] = set()
        self._trap: Trap | None = None
        self._one_at_a_time = asyncio.Lock()

    def __enter__(self) -> "Relay":
        self._thread.start()
        for node, broker in self._cluster.brokers.items():
            broker.advertise = f"127.0.0.1:{self._ports[node]}"
        return self

    def __exit__(self, *problem) -> None:
        self._call(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._reserved.close()

    def open(self, node: int) -> None:
        """Takes connections for a broker that serves, until it is killed."""
        serve = functools.partial(self._accept, node)
        self._servers[node] = self._call(asyncio.start_server(serve, "127.0.0.1", self._ports[node]))

    def set_trap(self, trap: Trap | None) -> None:
        """When this returns, the trap before kills nobody any more."""

        async def replace() -> None:
            if self._trap:
                self._trap.is_set = False
            self._trap = trap

        self._call(replace())

    def _call(self, work: Coroutine) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(SECONDS)

    async def _close(self) -> None:
        for server in self._servers.values():
            server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self, node: int, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(node, from_client, to_client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, node: int, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        host, port = self._cluster.brokers[node].listens.rsplit(":", 1)
        with ExitStack() as ends, suppress(*_ENDED):
            ends.callback(to_client.close)
            from_broker, to_broker = await asyncio.open_connection(host, int(port))
            ends.callback(to_broker.close)
            talk = _Talk()
            ends.callback(asyncio.create_task(self._requests(from_client, to_broker, talk)).cancel)
            await self._answers(node, from_broker, to_client, talk)

    async def _requests(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, talk: _Talk) -> None:
        with suppress(*_ENDED):
            while True:
                frame = await read_frame(reader)
                talk.client_spoke.set()
                if self._trap and (request := self._trap.watch(frame)):
                    entry = talk.watched[request_header(frame)[2]] = _Watched(self._trap, request)
                    if not request.may_repeat:
                        # No second one is at a broker when that dies: nobody could say whether it was done.
                        async with self._one_at_a_time:
                            await write_frame(writer, frame)
                            await entry.done.wait()
                        continue
                await write_frame(writer, frame)
        writer.close()

    async def _answers(self, node: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, talk: _Talk) -> None:
        while True:
            frame = await read_frame(reader)
            if entry := talk.watched.pop(struct.unpack_from(">i", frame)[0], None):
                kill = entry.trap.spring(node, entry.request, frame)
                entry.done.set()
                if kill:
                    self._servers[kill.lead.node].close()
                    if kill.answer_lost:
                        return
                    if kill.lead.node == node:
                        talk.client_spoke.clear()
                        await write_frame(writer, frame)
                        with suppress(TimeoutError):
                            await asyncio.wait_for(talk.client_spoke.wait(), LINGER_SECONDS)
                        return
            await write_frame(writer, frame)
