"""Minimal producers and consumers of partition 0. They never decode a record, so that Python is not the limit.

Unlike those of `weir-bench`, consumers start at any offset, and each reports its own progress.
"""

import asyncio
import math
import os
import socket
import struct
import time
from dataclasses import dataclass

from differential import batch
from harness.process import Failure

RECORD_BYTES = 1_000
# The default of Kafka's consumers.
FETCH_BYTES = 1 << 20
MAX_IN_FLIGHT = 64
PATIENCE_SECONDS = 120
PRODUCE, FETCH = (0, 7), (1, 11)
# From the partition's index to its aborted transactions.
_FETCHED = struct.Struct(">ihqqqi")
# A batch's base offset, length and last offset delta.
_BATCH = struct.Struct(">qi11xi")


@dataclass
class Reader:
    """One consumer. At `end` it continues from offset 0."""

    offset: int
    end: int
    fetch_bytes: int = FETCH_BYTES
    # Its progress: requests, the answers that had records, and their bytes.
    requests: int = 0
    answers: int = 0
    read_bytes: int = 0
    # KAFKA_STORAGE_ERROR, which consumers retry. Any other error ends the run.
    storage_errors: int = 0


def produce(address: str, topic: str, requests: int, records: int, rate: float = math.inf) -> list[float]:
    """Sends batches with acks=all. Returns each one's latency in seconds, counted from when it was due."""
    data = batch.build([batch.Record(os.urandom(RECORD_BYTES)) for _ in range(records)], base_timestamp=int(time.time() * 1000))
    frame = _frame(PRODUCE, struct.pack(">hhi", -1, -1, 1000 * PATIENCE_SECONDS) + _partition(topic) + struct.pack(">i", len(data)) + data)

    async def run() -> list[float]:
        with _Socket(address) as connection:
            begin, room, latencies = time.monotonic(), asyncio.Semaphore(MAX_IN_FLIGHT), []

            async def send() -> None:
                for number in range(requests):
                    await asyncio.sleep(begin + number / rate - time.monotonic())
                    await room.acquire()
                    await connection.send(frame)

            sender = asyncio.create_task(send())
            for number in range(requests):
                answer = await asyncio.wait_for(connection.receive(), PATIENCE_SECONDS)
                latencies.append(time.monotonic() - begin - number / rate)
                room.release()
                if error := struct.unpack_from(">h", answer, 4 + len(_partition(topic)))[0]:
                    raise Failure(f"Produce to {topic} answers error {error}")
            await sender
            return latencies

    return asyncio.run(run())


def consume(address: str, topic: str, readers: list[Reader], seconds: float = PATIENCE_SECONDS, records: float = math.inf,
            bytes_per_second: float = math.inf) -> float:
    """Runs each reader on its own connection until it has `records`, or for `seconds`. Returns the time taken."""
    async def read(reader: Reader) -> None:
        with _Socket(address) as connection:
            count = 0
            while count < records:
                await asyncio.sleep(begin + reader.read_bytes / bytes_per_second - time.monotonic())
                await connection.send(_fetch(topic, reader))
                count += _advance(topic, reader, await connection.receive())

    async def run() -> None:
        try:
            await asyncio.wait_for(asyncio.gather(*map(read, readers)), seconds)
        except TimeoutError:
            if records < math.inf:
                raise Failure(f"{records} records of {topic} did not arrive within {seconds} s: {readers[0]}") from None

    begin = time.monotonic()
    asyncio.run(run())
    return time.monotonic() - begin


def _fetch(topic: str, reader: Reader) -> bytes:
    return _frame(FETCH, struct.pack(">iiiibii", -1, 500, 1, reader.fetch_bytes, 0, 0, -1) + _partition(topic)
                  + struct.pack(">iqqiih", -1, reader.offset, -1, reader.fetch_bytes, 0, 0))


def _advance(topic: str, reader: Reader, answer: memoryview) -> int:
    """Moves the reader past the whole batches of a Fetch response. Returns their number of records."""
    # After the correlation id, throttle time, error, session, and the topic.
    position = 14 + len(_partition(topic)) - 4
    _, error, _, _, _, aborted = _FETCHED.unpack_from(answer, position)
    reader.requests += 1
    if error not in (0, 56):
        raise Failure(f"Fetch of {topic} at {reader.offset} answers error {error}")
    reader.storage_errors += error == 56
    position += _FETCHED.size + 16 * max(aborted, 0) + 8
    first = reader.offset
    while position + _BATCH.size <= len(answer):
        base, length, last_delta = _BATCH.unpack_from(answer, position)
        position += 12 + length
        if position > len(answer):
            break
        if not base <= reader.offset <= base + last_delta:
            raise Failure(f"{topic}: expected offset {reader.offset}, got a batch from {base} to {base + last_delta}")
        reader.offset = base + last_delta + 1
        reader.read_bytes += 12 + length
    count = reader.offset - first
    reader.answers += count > 0
    reader.offset %= reader.end
    return count


def _partition(topic: str) -> bytes:
    """A list of one topic with the one partition 0, up to that partition's index."""
    return struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ii", 1, 0)


def _frame(api: tuple[int, int], body: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(body), *api, 0, 0) + body


class _Socket:
    def __init__(self, address: str):
        host, port = address.rsplit(":", 1)
        self._socket = socket.create_connection((host, int(port)))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setblocking(False)
        self._buffer = memoryview(bytearray(4))

    def __enter__(self) -> "_Socket":
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    async def send(self, frame: bytes) -> None:
        await asyncio.get_running_loop().sock_sendall(self._socket, frame)

    async def receive(self) -> memoryview:
        """The next response, valid until the next call."""
        return await self._take(int.from_bytes(await self._take(4)))

    async def _take(self, size: int) -> memoryview:
        if size > len(self._buffer):
            self._buffer = memoryview(bytearray(size))
        taken = 0
        while taken < size:
            if not (more := await asyncio.get_running_loop().sock_recv_into(self._socket, self._buffer[taken:size])):
                raise Failure("the broker closed a connection")
            taken += more
        return self._buffer[:size]
