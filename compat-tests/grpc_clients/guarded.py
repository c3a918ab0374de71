"""A broker with TLS, users, rules, quotas and an audit log."""

import socket
import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

import grpc
from grpc import StatusCode
from weir_kv import Client, WeirError

from cases import CASES, Driver
from harness.brokers import COMMON, Weir
from harness.process import reserved_ports
from rig import SECONDS, refused, until, weir

PASSWORD = "a-password-of-this-test"
USERS = ("admin", "reader", "slow")


class _Listening(Weir):
    """One whose settings name its listeners."""

    def command(self) -> list[str]:
        """Without `--listen`."""
        command = super().command()
        place = command.index("--listen")
        return command[:place] + command[place + 2:]


def _settings(directory: Path, port: int) -> dict[str, str]:
    key, certificate = directory / "key.pem", directory / "certificate.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost",
                    "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate], check=True, capture_output=True,
                   timeout=SECONDS)
    (directory / "broker.pem").write_text(key.read_text() + certificate.read_text())
    users = " ".join(f'user_{user}="{PASSWORD}"' for user in USERS)
    return COMMON | {
        "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:{port}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "broker.pem"),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required {users};",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:slow;User:ANONYMOUS",
        "weir.audit.to": f"file:{directory / 'audit.log'}",
    }


def _agreed(port: int, trust: str, *offered: str) -> str | None:
    context = ssl.create_default_context(cadata=trust)
    context.set_alpn_protocols(offered)
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), SECONDS), server_hostname="localhost") as connection:
        return connection.selected_alpn_protocol()


def secured(directory: Path, drivers: list[Driver]) -> str:
    """Each may do what the rules of the topic say, for as long as they say it."""
    directory.mkdir(parents=True)
    with reserved_ports(1) as [port], _Listening(directory, _settings(directory, port)) as broker:
        address, trust, at = f"localhost:{port}", (directory / "certificate.pem").read_text(), ("-b", broker.bootstrap)
        assert [_agreed(port, trust, *offered) for offered in (["h2"], ["h2", "http/1.1"], ["http/1.1"], ["postgresql"])] == ["h2", None, None, None]
        weir("acl", "allow", "reader", "read", "topic:users", *at)
        for driver in drivers:
            for user, password, code in (("admin", "wrong", "UNAUTHENTICATED"), ("reader", PASSWORD, "PERMISSION_DENIED")):
                driver.connect(address, trust=trust, user=user, password=password)
                driver.play("rows", [{"do": do, "key": "a", "json": {}, "fails": {"code": code}} for do in ("put", "get", "find", "watch")])
            driver.connect(address, trust=trust, user="admin", password=PASSWORD)
            driver.play("rows", CASES["rows"])

        def client(user: str | None, timeout: float = SECONDS) -> Client:
            return Client(address, tls=grpc.ssl_channel_credentials(trust.encode()), user=user, password=PASSWORD, timeout=timeout)

        with client(None) as nobody:
            refused(StatusCode.UNAUTHENTICATED, "Authorization", lambda: nobody.table("users").get("a"))
        with client("admin") as admin, client("reader") as reader:
            # Larger than what is read of a stranger.
            admin.table("users").put("a", {"text": "x" * 500_000})
            refused(StatusCode.PERMISSION_DENIED, "User:reader", lambda: reader.transaction(lambda tx: tx.delete("users", "a")))
            with reader.table("users").watch() as changes:
                admin.table("users").put("b", {})
                assert next(changes).kind == "put"
                weir("acl", "remove", "--user", "reader", "--yes", *at)
                admin.table("users").put("c", {})
                refused(StatusCode.PERMISSION_DENIED, "User:reader", lambda: next(changes))
        weir("quota", "set", "producer_byte_rate=1000", "--user", "slow", "--client-id", "grpc", *at)
        with client("slow", timeout=0.2) as slow:
            def is_held_back() -> bool:
                with suppress(WeirError):
                    slow.table("users").put("d", {"text": "x" * 500_000})
                return 'user "slow" with client id "grpc"' in broker.log.read_text()

            until("the quota holds", is_held_back)
            refused(StatusCode.DEADLINE_EXCEEDED, "", lambda: slow.table("users").get("b"))

        def is_noted(*words: str) -> bool:
            return any(all(word in line for word in words) for line in (directory / "audit.log").read_text().splitlines())

        until("the audit log has them", lambda: is_noted("CreateTable", "User:admin", "Topic:users") and is_noted("User:reader", "go-rows"))
    return f"{len(USERS)} users"
