"""A broker with TLS, users, rules and an audit log."""

import ssl
import subprocess
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from harness.brokers import COMMON, Weir
from rig import SECONDS, Site, basic, record, registry, until, weir

PASSWORD = "a-password-of-this-test"
USERS = ("admin", "writer", "reader", "stranger")


def _settings(directory: Path) -> dict[str, str]:
    key, certificate = directory / "key.pem", directory / "certificate.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=weir",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True,
                   timeout=SECONDS)
    (directory / "broker.pem").write_text(key.read_text() + certificate.read_text())
    users = " ".join(f'user_{user}="{PASSWORD}"' for user in USERS)
    return COMMON | {
        "listeners": "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "broker.pem"),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required {users};",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:ANONYMOUS",
        "weir.audit.to": f"file:{directory / 'audit.log'}",
    }


class _Listening(Weir):
    """One whose settings name its listeners."""

    def command(self) -> list[str]:
        """Without `--listen`."""
        command = super().command()
        place = command.index("--listen")
        return command[:place] + command[place + 2:]


def secured(directory: Path) -> str:
    """Each may do with a subject what he may with its topic; a port without the login serves nobody."""
    directory.mkdir(parents=True)
    settings, certificate = _settings(directory), str(directory / "certificate.pem")
    with _Listening(directory, settings) as broker:
        status, told = registry(broker).ask("GET", "/subjects")
        assert status == 403 and "weir.admin.listener.name" in told["message"], told
        weir(broker, "acl", "allow", "writer", "write", "topic:orders")
        weir(broker, "acl", "allow", "reader", "read", "topic:orders")
        # Without Read it gives nothing here.
        weir(broker, "acl", "allow", "stranger", "write", "topic:_schemas")
    with _Listening(directory, settings | {"weir.admin.listener.name": "SASL_SSL"}) as broker:
        url, tls = registry(broker).url.replace("http:", "https:"), ssl.create_default_context(cafile=certificate)
        sites = {user: Site(url, basic(user, PASSWORD), tls) for user in USERS}
        assert Site(url, basic("writer", "wrong"), tls).ask("GET", "/subjects")[0] == 401
        client = SchemaRegistryClient({"url": url, "basic.auth.user.info": f"writer:{PASSWORD}", "ssl.ca.location": certificate})
        own, other = client.register_schema("orders-value", Schema('"int"', "AVRO")), sites["admin"].register("pay-value", record())
        level = {"compatibility": "NONE"}
        for method, path, body, allowed in [
            ("GET", f"/schemas/ids/{own}", None, USERS[:3]),
            ("GET", f"/schemas/ids/{other}", None, USERS[:1]),
            ("GET", "/subjects/orders-value/versions/1", None, USERS[:3]),
            ("POST", "/subjects/orders-key/versions", {"schema": '"string"'}, USERS[:2]),
            ("PUT", "/config/orders-value", level, USERS[:1]),
            ("PUT", "/config", level, USERS[:1]),
            ("GET", "/config", None, USERS),
            ("DELETE", "/subjects/orders-key", None, USERS[:1]),
            ("GET", "/metrics", None, USERS[:1]),
        ]:
            for user in reversed(USERS):
                assert sites[user].ask(method, path, body)[0] == (200 if user in allowed else 403), (user, method, path)
        assert [sites[user].done("GET", "/subjects") for user in ("reader", "stranger")] == [["orders-value"], []]

        def is_noted(*words: str) -> bool:
            return any(all(word in line for word in words) for line in (directory / "audit.log").read_text().splitlines())

        until("the audit log has them", lambda: is_noted("RegisterSchema", "User:writer", "Subject:orders-value") and is_noted("User:stranger"))
    return f"{len(USERS)} users"
