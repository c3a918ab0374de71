"""Clients that share a table with others: with an import, and with users who may only read."""

import os
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from common.checks import equal, true
from harness.brokers import Weir
from harness.process import reserved_ports
from talk import Connection, encode

PASSWORD = "a-password-of-this-test"
SECONDS = 120


class _Listening(Weir):
    """One whose settings name its listeners."""

    def command(self) -> list[str]:
        """Without `--listen`."""
        command = super().command()
        place = command.index("--listen")
        return command[:place] + command[place + 2:]


def _weir(address: str, *words: str, given: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    done = subprocess.run([os.environ.get("WEIR_BINARY", Weir.binary), "-b", address, *words], input=given, capture_output=True, timeout=SECONDS)
    equal(0, done.returncode, f"the end of {words}, after {done.stderr!r}")
    return done


def imported(address: str) -> str:
    """An import writes an owner, the elements, the head and the owner again: so none is swept, and nobody sees a part."""
    members = [b"%d" % number for number in range(500)]
    with Connection(address, database="10") as weir:
        equal([len(members), "OK"], weir.ask_all([[b"RPUSH", b"list", *members], [b"SET", b"text", b"t"]]), "answers")
    file = _weir(address, "kv", "export", "redis-10", "-", "--format", "jsonl").stdout
    told = _weir(address, "kv", "import", "redis-11", "-", given=file).stderr.decode()
    true(f"imported {len(file.splitlines())} rows" in told, told)
    keys = _weir(address, "consume", "redis-11", "--exit", "-f", "%k<end>").stdout.split(b"<end>")[:-1]
    owner = keys[0][:24] + b"o"
    equal([owner, b"list\0k", owner], [keys[0], *keys[-2:]], "the first and the last keys")
    with Connection(address, database="11") as weir:
        equal([members, b"t", 2], weir.ask_all([[b"LRANGE", b"list", b"0", b"-1"], [b"GET", b"text"], [b"DBSIZE"]]), "what has arrived")
    return f"{len(keys)} records"


def readers() -> str:
    """Scripts of a reader, more than there are places, that end only once a writer's script has run."""
    Weir.binary = Path(os.environ.get("WEIR_BINARY", Weir.binary))
    with ExitStack() as stack:
        [port] = stack.enter_context(reserved_ports(1))
        broker = stack.enter_context(_Listening(Path(stack.enter_context(tempfile.TemporaryDirectory())), {
            "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port}",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config":
                f'org.apache.kafka.common.security.plain.PlainLoginModule required user_reader="{PASSWORD}";',
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        }))
        _weir(broker.bootstrap, "acl", "allow", "reader", "read", "topic:redis")
        writer = stack.enter_context(Connection(broker.bootstrap))
        equal("OK", writer.ask([b"SET", b"go", b"0"]), "the answer")
        waiting = [stack.enter_context(Connection(f"127.0.0.1:{port}")) for _ in range((os.cpu_count() or 1) + 2)]
        equal(["OK"] * len(waiting), [reader.ask([b"AUTH", b"reader", PASSWORD.encode()]) for reader in waiting], "logins")
        for reader in waiting:
            reader.send(encode([b"EVAL_RO", b"repeat until redis.call('get', KEYS[1]) == '1' return 'ended'", b"1", b"go"]))
            equal(b"0", writer.ask([b"GET", b"go"]), "the value meanwhile")
        digest = writer.ask([b"SCRIPT", b"LOAD", b"return redis.call('set', KEYS[1], '1')"])
        equal("OK", writer.ask([b"EVALSHA", digest, b"1", b"go"]), "the writer's answer")
        equal([b"ended"] * len(waiting), [reader.answer() for reader in waiting], "the readers' answers")
    return f"{len(waiting)} scripts of a reader"
