"""Workers of a consumer group, with redis-py, while brokers are killed: every job is done, and none again after its acknowledgement."""

import os
import subprocess
from collections.abc import Sequence

from common.checks import PATIENCE_SECONDS, equal, eventually, true
from harness import process, redis_clients
from harness.brokers import Broker
from talk import Connection, Error, encode

JOBS_PER_ROUND = 60
BUSY_READ = 2_000


def _ask(broker: Broker, command: str) -> object:
    with Connection(broker.bootstrap) as connection:
        return connection.ask(command.encode().split())


def run(brokers: Sequence[Broker]) -> str:
    """Kills and restarts each broker once. A consumer that never acknowledges leaves entries for the workers to claim."""
    equal("OK", _ask(brokers[0], "XGROUP CREATE jobs workers 0 MKSTREAM"), "the group")
    jobs = 0
    for broker in brokers:
        with Connection(broker.bootstrap) as producer:
            replies = producer.ask_all([[b"XADD", b"jobs", b"*", b"job", b"%d" % (jobs + it)] for it in range(JOBS_PER_ROUND)])
        true(not any(isinstance(reply, Error) for reply in replies), f"{replies}")
        jobs += JOBS_PER_ROUND
        _ask(broker, "XREADGROUP GROUP workers crashed COUNT 5 STREAMS jobs >")
        commands = [[str(redis_clients.PYTHON), "-B", str(redis_clients.CLIENTS / "worker.py"), *brokers[it % len(brokers)].bootstrap.split(":"),
                     f"worker-{it}", str(jobs)] for it in range(3)]
        workers = [subprocess.Popen(command, stderr=subprocess.PIPE, preexec_fn=process.die_with_parent) for command in commands]
        try:
            eventually("some jobs are done", lambda: _ask(broker, "HLEN done") not in range(jobs - JOBS_PER_ROUND + 10))  # noqa: B023
            broker.kill()
            broker.start()
            for worker in workers:
                errors = worker.communicate(timeout=PATIENCE_SECONDS)[1]
                equal(os.EX_OK, worker.returncode, f"a worker's status, after {errors[-2000:]!r}")
        finally:
            for worker in workers:
                worker.kill()
    equal([b"1"] * jobs, _ask(brokers[0], "HVALS done"), "how often each job was acknowledged")
    equal([0, None, None, []], _ask(brokers[0], "XPENDING jobs workers"), "pending entries")
    return f"{jobs} jobs, {len(brokers)} kills"


def beside_producers(brokers: Sequence[Broker]) -> str:
    """A large read of a group succeeds although the stream changes many times during each attempt."""
    host, port = brokers[0].bootstrap.split(":")
    equal("OK", _ask(brokers[0], "XGROUP CREATE busy g 0 MKSTREAM"), "the group")
    command = ["redis-benchmark", "-h", host, "-p", port, "-c", "20", "-l", "-q", "XADD", "busy", "*", "f", "v"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=process.die_with_parent) as producers:
        try:
            eventually("entries", lambda: _ask(brokers[0], "XLEN busy") not in range(BUSY_READ))
            reply = _ask(brokers[0], f"XREADGROUP GROUP g ana COUNT {BUSY_READ} STREAMS busy >")
        finally:
            producers.kill()
    true(isinstance(reply, list) and len(reply[0][1]) == BUSY_READ, f"{reply!r:.200}")
    return f"{BUSY_READ} entries beside producers"


def blocked_during_failover(brokers: Sequence[Broker]) -> str:
    """Clients that wait for an idle key on other nodes survive a kill of its leader."""
    for killed in brokers:
        others = [broker for broker in brokers if broker is not killed]
        with Connection(others[0].bootstrap) as one, Connection(others[1].bootstrap) as other:
            for client in (one, other):
                client.send(encode([b"PING"]) + encode([b"BLPOP", b"idle", b"0"]))
                client.answer()
            killed.kill()
            eventually("a leader", lambda: _ask(others[0], "DEL none") == 0)  # noqa: B023
            killed.start()
            equal(2, _ask(others[0], "RPUSH idle a b"), "the push")
            equal([[b"idle", b"a"], [b"idle", b"b"]], sorted([one.answer(), other.answer()], key=repr), "the waiters' replies")
    return f"{len(brokers)} kills"
