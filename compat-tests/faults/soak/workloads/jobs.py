"""Redis counters, whose retries can count twice, and a queue whose script deduplicates its retries."""

from typing import Any

from harness.process import Failure
from redis.talk import Connection, Error

from .client import REQUEST_TIMEOUT, Client, Endpoint, Retriable
from .ledgers import Counter, check, check_queue
from .workload import Options, Workload

TABLE = "app_redis"
COUNTERS, QUEUE_CAPACITY = 4, 20
ENQUEUE = """
if tonumber(ARGV[1]) <= tonumber(redis.call('get', KEYS[1]) or 0) then return end
redis.call('set', KEYS[1], ARGV[1])
if redis.call('rpush', KEYS[2], ARGV[1]) > tonumber(ARGV[2]) then
    redis.call('incrby', KEYS[3], redis.call('lpop', KEYS[2]))
end
"""
NOT_EXECUTED = ("LOADING ", "TRYAGAIN ", "out of space")


class Jobs(Workload):
    def __init__(self, endpoint: Endpoint, options: Options):
        super().__init__(endpoint, options)
        self._counters = {f"counter-{number}": Counter() for number in range(COUNTERS)}
        self._pushed = 0

    def set_up(self) -> None:
        self.create("kv", TABLE, 1, "--config=kv.value=bytes")

    def step(self) -> None:
        key, counter = self.random.choice(list(self._counters.items()))

        def increment(connection: _Redis) -> None:
            try:
                counter.observe(connection.command("INCR", key), acknowledged=1)
            except OSError:
                counter.unknown += 1
                raise

        self.client.call(_Redis, increment)
        self._pushed += 1
        self._command(self.client, "EVAL", ENQUEUE, 3, "pushed", "queue", "finished", self._pushed, QUEUE_CAPACITY)
        self.verify(self.client)

    def verify(self, client: Client) -> None:
        finished, *counts = (int(it or 0) for it in self._command(client, "MGET", "finished", *self._counters))
        for counter, count in zip(self._counters.values(), counts, strict=True):
            counter.observe(count)
        check_queue(self._pushed, QUEUE_CAPACITY, list(map(int, self._command(client, "LRANGE", "queue", 0, -1))), finished)

    def verify_from_bucket(self, client: Client) -> None:
        check("a table that was not tiered", client.scan(TABLE), {})

    def _command(self, client: Client, *words: object) -> Any:
        return client.call(_Redis, lambda it: it.command(*words))


class _Redis(Connection):
    """Raises `Retriable` if a command had no effect, and `OSError` if its outcome is unknown."""

    def __init__(self, client: Client):
        super().__init__(client.address)
        self._input.close()
        self._socket.settimeout(REQUEST_TIMEOUT)
        self._socket = client.tls.wrap_socket(self._socket, server_hostname=client.address.rsplit(":", 1)[0])
        self._input = self._socket.makefile("rb")
        self.command("AUTH", client.endpoint.user, client.endpoint.password)
        self.command("SELECT", TABLE)

    def command(self, *words: object) -> Any:
        reply = self.ask([str(word).encode() for word in words])
        if not isinstance(reply, Error):
            return reply
        kind = Retriable if any(it in reply for it in NOT_EXECUTED) else Failure
        raise kind(f"{words[0]}: {reply}")
