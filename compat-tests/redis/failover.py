"""Clients of healthy brokers while their table's leader fails. Three of five brokers have the table, and clients use the other two."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from common.checks import equal, eventually, true
from harness import process
from harness.brokers import Broker, Weir
from harness.cluster import Cluster
from harness.redis_clients import CLIENTS, PYTHON, TARGET
from talk import Connection, Error, encode

# Each program takes `work` or `produce`, and REDIS_URL. It appends the number of each finished or accepted job to the file JOBS.
PROGRAMS = {
    "celery": [str(PYTHON), "-B", str(CLIENTS / "celery_failover.py")],
    "rq": [str(PYTHON), "-B", str(CLIENTS / "rq_failover.py")],
    "bullmq": ["node", str(TARGET / "js" / "bullmq_failover.js")],
    "sidekiq": ["ruby", str(CLIENTS / "sidekiq_failover.rb")],
}
WORKERS = 6
FAULTS = (signal.SIGKILL, signal.SIGSTOP, signal.SIGKILL, signal.SIGTERM)
_one_at_a_time = threading.Lock()


class _Five(Cluster):
    def create_table(self) -> None:
        self.weir("topic", "create", "redis", "--partitions=1", "--replication-factor=3", "--config=cleanup.policy=compact",
                  "--config=kv.enable=true", "--config=kv.value=bytes")
        self.await_replicas()
        self.entries = [broker for node, broker in self.brokers.items() if node not in self.partition()["replicas"]]

    def weir(self, *arguments: str) -> bytes:
        return subprocess.check_output([Weir.binary, *arguments, "-b", self.entries[0].bootstrap], stderr=sys.stderr)

    def partition(self) -> dict:
        return json.loads(self.weir("topic", "describe", "redis", "--output=json"))[0]["partitions"][0]

    def await_replicas(self) -> None:
        eventually("three replicas in sync", lambda: len((it := self.partition())["isr"]) == 3 and it["leader"] in self.brokers)

    @contextmanager
    def failed_leader(self, fault: signal.Signals) -> Iterator[Broker]:
        self.await_replicas()
        leader = self.brokers[self.partition()["leader"]]
        leader.process.send_signal(fault)
        yield leader
        if fault == signal.SIGSTOP:
            leader.process.send_signal(signal.SIGCONT)
        else:
            leader.process.wait()
            leader.start()


@contextmanager
def _cluster() -> Iterator[_Five]:
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with _one_at_a_time, tempfile.TemporaryDirectory() as folder, _Five("weir", Path(folder), nodes=(1, 2, 3, 4, 5)) as cluster:
        cluster.entries = list(cluster.brokers.values())
        cluster.create_table()
        yield cluster


def workers(library: str) -> str:
    """Every worker finishes jobs after every fault, and no more jobs are lost than the library loses with a connection."""
    with _cluster() as cluster, ExitStack() as stack:
        running: dict[Path, subprocess.Popen] = {}
        for number, role in enumerate(["work"] * WORKERS + ["produce"]):
            file = cluster.directory / f"{role}-{number}"
            file.touch()
            variables = os.environ | {"REDIS_URL": f"redis://{cluster.entries[number % 2].bootstrap}/0", "JOBS": str(file)}
            running[file] = process.start([*PROGRAMS[library], role], file.with_suffix(".log"), env=variables, process_group=0)
            stack.callback(process.stop_group, running[file], 0)
        *finished, accepted = running

        def jobs(*files: Path) -> list[str]:
            return [job for file in files for job in file.read_text().split()]

        def await_progress(when: str) -> None:
            goals = {file: len(jobs(file)) + 3 for file in running}
            eventually(f"all work {when}", lambda: running[accepted].poll() is not None or all(
                it.poll() is not None or len(jobs(file)) >= goals[file] for file, it in running.items()))
            dead = [file for file, it in running.items() if it.poll() is not None]
            true(not dead, f"{[it.name for it in dead]} exited {when}: {dead and process.tail(dead[0].with_suffix('.log'))}")

        await_progress("at the start")
        for fault in FAULTS:
            with cluster.failed_leader(fault):
                await_progress(f"after {fault.name}")
        sent = set(jobs(accepted))
        await_progress("at the end")
        running[accepted].kill()
        # Only BullMQ takes back a job whose delivery was cut off. The others lose it or mark it as failed, as with Redis.
        allowed = 0 if library == "bullmq" else WORKERS * len(FAULTS)
        last = max(sent, key=int)
        eventually("the jobs are finished", lambda: last in (done := set(jobs(*finished))) and len(sent - done) <= allowed)
        # Jobs that a worker has prefetched or is still requeuing are late, not lost.
        missing = sent
        while (left := sent - set(jobs(*finished))) and left != missing:
            missing = left
            time.sleep(10)
        done = [job for job in jobs(*finished) if job in sent]
        return f"{WORKERS} of {WORKERS} workers survived; {len(set(done))} of {len(sent)} jobs finished, {len(done) - len(set(done))} twice"


def _words(*commands: str) -> list[list[bytes]]:
    return [command.encode().split() for command in commands]


def _until_closed(client: Connection, *commands: str) -> list:
    client.send(b"".join(map(encode, _words(*commands))))
    received = []
    try:
        for _ in commands:
            received.append(client.answer())
    except ConnectionError:
        received.append("closed")
    return received


def _count(address: str, commands: list[str], counts: list[int], stop: threading.Event) -> int:
    """Increments a counter. It may skip only the increments that a closed connection left unanswered. Returns the closes."""
    closes = unanswered = 0
    while not stop.is_set():
        with Connection(address) as client:
            received: list = []
            while "closed" not in received and not stop.is_set():
                received = _until_closed(client, *commands)
                equal("PONG", received[0], "the reply before the failure")
                for reply in received:
                    reply = reply[0] if isinstance(reply, list) else reply
                    true(not isinstance(reply, Error), f"{commands}: {reply}")
                    if isinstance(reply, int):
                        true(1 <= reply - counts[-1] <= 1 + unanswered, f"{commands}: {reply} after {counts[-1]}")
                        counts.append(reply)
                        unanswered = 0
            closes += "closed" in received
            unanswered += len(commands) - len(received) + 1
    return closes


def too_few_replicas() -> str:
    """Below `min.insync.replicas` a write is not appended, so a client can resend it. Nothing is popped for a client that gives up."""
    with _cluster() as cluster, ThreadPoolExecutor(3) as pool:
        def ask(broker: Broker, *commands: str):
            with Connection(broker.bootstrap) as client:
                return _until_closed(client, *commands)[-1]

        entry = cluster.entries[0]
        cluster.weir("topic", "create", "wide", "--partitions=4", "--replication-factor=5", "--config=cleanup.policy=compact",
                     "--config=kv.enable=true", "--config=kv.value=bytes")
        ask(entry, "SELECT wide", "MSET a 1 b 1 c 1 d 1 e 1")
        equal(1, ask(entry, "RPUSH jobs j"), "the length of the list")
        cluster.weir("config", "set", "min.insync.replicas=5", "--topic", "wide")
        cluster.weir("config", "set", "min.insync.replicas=3", "--topic", "redis")
        partition = cluster.partition()
        leader = cluster.brokers[partition["leader"]]
        follower = cluster.brokers[next(node for node in partition["replicas"] if node != partition["leader"])]
        follower.kill()
        eventually("two replicas in sync", lambda: len(cluster.partition()["isr"]) == 2)
        eventually("four replicas in sync", lambda: all(
            len(it["isr"]) == 4 for it in json.loads(cluster.weir("topic", "describe", "wide", "--output=json"))[0]["partitions"]))
        writes = [(leader, "INCR n"), (entry, "INCR n"), (entry, "SELECT wide", "MSET a 2 b 2 c 2 d 2 e 2")]
        for reply in pool.map(lambda write: ask(*write), writes):
            true(str(reply).startswith("LOADING "), f"the reply is {reply}")
        equal([None], ask(leader, "MULTI", "GET n", "EXEC"), "the counter")
        equal(b"1", ask(entry, "SELECT wide", "GET a"), "a key of the transaction")
        for broker in (leader, entry):
            with Connection(broker.bootstrap) as client:
                client.send(encode([b"BRPOP", b"jobs", b"0"]))
        time.sleep(2)
        follower.start()
        cluster.await_replicas()
        equal(1, ask(entry, "INCR n"), "the counter with all replicas")
        equal(1, ask(entry, "LLEN jobs"), "the length of the list after its clients have left")
    return "rejected without effect"


def replies() -> str:
    """A failover causes no error reply and repeats no write. A table without a leader gives LOADING, and nothing is written."""
    forms = [["INCR plain"], ["INCR piped", "GET piped", "PING"] * 10, ["MULTI", "INCR multi", "EXEC"],
             ["EVAL return(redis.call('incr',KEYS[1])) 1 script"]]
    with _cluster() as cluster, ThreadPoolExecutor(8) as pool, Connection(cluster.entries[1].bootstrap) as subscriber:
        address, stop, counts = cluster.entries[0].bootstrap, threading.Event(), [[0] for _ in forms]
        subscriber.ask([b"SUBSCRIBE", b"c"])
        counters = [pool.submit(_count, address, ["PING", *form], seen, stop) for form, seen in zip(forms, counts)]

        def await_progress() -> None:
            goals = [len(seen) + 30 for seen in counts]
            eventually("increments", lambda: all(it.done() or len(seen) > goal for it, seen, goal in zip(counters, counts, goals)))

        def ask(commands: list[str]) -> list:
            with Connection(address) as client:
                return _until_closed(client, *commands)

        try:
            for fault in FAULTS:
                await_progress()
                with cluster.failed_leader(fault):
                    equal([0], ask(["PUBLISH c m"]), "the reply to PUBLISH")
                    equal([b"message", b"c", b"m"], subscriber.answer(), "the message")
                    await_progress()
        finally:
            stop.set()
        closes = sum(counter.result() for counter in counters)
        true(closes > 0, "no write was cut off")

        read = ["MGET plain multi script"]
        before = ask(read)
        replicas = [broker for broker in cluster.brokers.values() if broker not in cluster.entries]
        for broker in replicas:
            broker.kill()
        for received in pool.map(ask, [forms[0], *forms[2:], read, ["BRPOP list 0"], ["WATCH plain"], ["DBSIZE"]]):
            true(str(received[-1]).startswith("LOADING "), f"without a leader: {received}")
        for broker in replicas:
            broker.launch()
        equal(before, ask(read), "the counters after the rejected writes")
    return f"{sum(seen[-1] for seen in counts)} increments, {closes} closed connections"
