"""The suite of SASL/GSSAPI. Each check has its own KDC and brokers."""

import base64
import os
import socket
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection, IncompleteRead, parse_headers
from pathlib import Path

from . import install, java, paths
from .backup import AUTHORIZER, SECONDS, TABLE, Tool, wait_until
from .brokers import CLIENTS, Broker, Kafka, Weir
from .kdc import REALM, Kdc, login_module
from .process import Failure, free_ports
from .suite import Run, Suite

RULES_TABLE = paths.SOURCES.parent / "broker/security/src/sasl/kerberos/rules.tsv"
RULES = "sasl.kerberos.principal.to.local.rules"
SERVICE = "kafka/localhost"
# The clock skew in seconds for the check of expiry: a ticket stays valid for that long after its end.
EXPIRY_SKEW = 5
CLIENT = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
BROKER = CLIENTS | {"sasl.kerberos.service.name": "kafka", "connections.max.reauth.ms": "3000"}


class _Weir(Weir):
    """Its listener is KRB."""

    def __init__(self, kdc: Kdc, settings: dict[str, str], **variables: str):
        self.port = free_ports(1)[0]
        listener = {"listeners": f"KRB://127.0.0.1:{self.port}", "advertised.listeners": f"KRB://localhost:{self.port}",
                    "listener.security.protocol.map": "KRB:SASL_PLAINTEXT", "node.id": "1"}
        super().__init__(kdc.directory / f"weir-{self.port}", BROKER | listener | settings)
        self.variables = kdc.variables | variables

    def command(self) -> list[str]:
        command = super().command()
        at = command.index("--listen")
        return ["env", *map("=".join, self.variables.items()), *command[:at], *command[at + 2:]]


class _Kafka(Kafka):
    """It has the listener KRB besides the usual ones."""

    def __init__(self, kdc: Kdc, settings: dict[str, str]):
        super().__init__(kdc.directory / "kafka", BROKER | settings)
        self.kdc, self.port = kdc, free_ports(1)[0]

    def _java(self, properties: Path) -> list[str]:
        program, *arguments = super()._java(properties)
        return [program, self.kdc.java_option, *arguments]

    def _properties(self, port: int, controller: int) -> dict[str, str]:
        properties = super()._properties(port, controller)
        properties["listeners"] += f",KRB://127.0.0.1:{self.port}"
        properties["advertised.listeners"] += f",KRB://localhost:{self.port}"
        return properties | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,KRB:SASL_PLAINTEXT"}


def _listener(keytab: Path) -> dict[str, str]:
    return {"sasl.enabled.mechanisms": "GSSAPI", "listener.name.krb.gssapi.sasl.jaas.config": login_module(keytab, SERVICE)}


def _login(kdc: Kdc, principal: str, *options: str) -> dict[str, str]:
    """The client properties of a new principal."""
    return {"sasl.jaas.config": login_module(kdc.add(principal, *options), principal)}


def _file(kdc: Kdc, properties: dict[str, str]) -> Path:
    path = kdc.directory / f"{time.monotonic_ns()}.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in (CLIENT | properties).items()))
    return path


def _tool(kdc: Kdc, port: int, properties: dict[str, str], **variables: str) -> Tool:
    return Tool(f"localhost:{port}", kdc.variables | {"WEIR_COMMAND_CONFIG": str(_file(kdc, properties))} | variables)


def _output(kdc: Kdc, command: list[str], lines: str = "", status: int = 0, **variables: str) -> str:
    done = subprocess.run(command, input=lines, encoding="utf-8", capture_output=True, timeout=2 * SECONDS, check=False,
                          env=os.environ | kdc.variables | variables)
    assert done.returncode == status, f"{command[0]} ended with {done.returncode}: {done.stdout[-1000:]} {done.stderr[-2000:]}"
    return done.stderr if status else done.stdout


def _java(kdc: Kdc, *words: object) -> list[str]:
    program, *arguments = java.kafka(str(paths.SOURCES / "kerberos" / "Kerberos.java"), *map(str, words))
    return [program, kdc.java_option, "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", *arguments]


def _expect(text: str, *parts: str) -> None:
    assert all(part in text for part in parts), f"expected {parts} in: {text}"


def _refused(tool: Tool, *parts: str) -> None:
    _expect(tool.run("topic", "list", status=1), *parts)


def _does_not_start(broker: Broker, *parts: str) -> None:
    try:
        with broker:
            raise AssertionError(f"it started, instead of reporting {parts}")
    except Failure as failure:
        _expect(str(failure), *parts)


def _shifted_clock(offset: str) -> dict[str, str]:
    """The variables of `faketime`, whose own process would not pass signals on."""
    library = subprocess.check_output(["faketime", "-m", "now", "printenv", "LD_PRELOAD"], text=True).strip()
    return {"LD_PRELOAD": library, "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def _rules(kdc: Kdc) -> str:
    """The table of Weir's unit test has Kafka's results."""
    kafka, table = _output(kdc, _java(kdc, "rules", RULES_TABLE)).splitlines(), RULES_TABLE.read_text("utf-8").splitlines()
    assert kafka == table, set(kafka) - set(table)
    return f"{len(table) - 1} lists of rules"


def _clients(kind: str, kdc: Kdc) -> str:
    """Kafka passes this check too."""
    rules = f"RULE:[2:$1@$0](App-.*@{REALM})s/App-(.*)@.*/$1/L,DEFAULT"
    settings = _listener(kdc.add(SERVICE)) | AUTHORIZER | {"super.users": "User:admin;User:ANONYMOUS", RULES: rules}
    with (_Weir if kind == "weir" else _Kafka)(kdc, settings) as broker:
        admin, shop = _tool(kdc, broker.port, _login(kdc, "admin")), _login(kdc, "App-Shop/host")
        admin.run("topic", "create", "orders")
        producer = _java(kdc, "produce", _file(kdc, shop | {"bootstrap.servers": admin.bootstrap, "enable.idempotence": "false"}))
        _expect(_output(kdc, producer, status=1), "TopicAuthorizationException")
        for user, operation in [("shop", "write"), ("ana", "write"), ("ana", "read")]:
            admin.run("acl", "allow", user, operation, "topic:orders")
        _output(kdc, producer)

        keytab = kdc.add("ana")
        native = {"sasl.kerberos.keytab": str(keytab), "sasl.kerberos.principal": "ana"}
        kcat = ["kcat", "-b", admin.bootstrap, "-F", str(_file(kdc, native)), "-t", "orders"]
        _output(kdc, [*kcat, "-P"], "kcat\n")
        assert set(_output(kdc, [*kcat, "-C", "-e"]).split()) == {"java", "kcat"}

        # kcat has run kinit for the default cache.
        named = f'com.sun.security.auth.module.Krb5LoginModule required ticketCache="{kdc.kinit("ana", keytab)}";'
        for properties in [native, {}, {"sasl.jaas.config": named}]:
            assert set(_tool(kdc, broker.port, properties).values("orders")) == {"java", "kcat"}
        # Kafka 4 no longer accepts a token without a handshake.
        openings = ["v0", "none"] if kind == "weir" else ["v0"]
        assert _output(kdc, _java(kdc, "raw", broker.port, *openings)).splitlines() == ["response 3"] * 2 * len(openings)
    return "Java with re-authentication, kcat, the CLI and raw tokens"


def _commands(kdc: Kdc) -> str:
    """A broker with a JAAS file and no krb5.conf serves tables and backups, and follows changes of rules and keys."""
    keytab, jaas = kdc.add(SERVICE), kdc.directory / "jaas.conf"
    jaas.write_text(f"KafkaServer {{ {login_module('/missing', SERVICE)} }};"
                    f"krb.KafkaServer {{ {login_module(keytab, SERVICE)} }};")
    settings = AUTHORIZER | {"super.users": "User:admin", "sasl.enabled.mechanisms": "GSSAPI"}
    with _Weir(kdc, settings, KRB5_CONFIG=str(kdc.directory / "missing"),
               KAFKA_OPTS=f"-Djava.security.auth.login.config={jaas}") as broker:
        admin, ana = (_tool(kdc, broker.port, _login(kdc, user)) for user in ["admin", "ana"])
        admin.run("topic", "create", "rows", *TABLE)
        admin.run("kv", "put", "rows", "key", '{"n": 42}')
        _expect(ana.run("kv", "get", "rows", "key", status=1), "User:ana")
        admin.run("acl", "allow", "ana", "read", "topic:rows")
        _expect(ana.run("kv", "get", "rows", "key"), "42")
        admin.run("backup", kdc.directory / "backup")
        admin.run("backup", "verify", kdc.directory / "backup")
        kdc.new_key(SERVICE, keytab)
        _expect(admin.run("config", "set", "--broker=1", f"listener.name.krb.{RULES}=RULE:", status=1), "invalid rule")
        admin.run("config", "set", "--broker=1", f"listener.name.krb.{RULES}=RULE:[1:$1](admin)")
        wait_until("the rules apply", lambda: "new settings" in broker.log.read_text())
        _refused(ana, "no rule applies")
        _expect(admin.run("topic", "list"), "rows")
    return "tables, a backup, new rules and a new key"


def _new_token(kdc: Kdc, properties: dict[str, str], **variables: str) -> bytes:
    """An unused HTTP token, as `weir kv` sends it."""
    with socket.create_server(("127.0.0.1", 0)) as mock, ThreadPoolExecutor() as pool:
        mock.settimeout(SECONDS)
        pool.submit(_tool(kdc, mock.getsockname()[1], properties, **variables).run, "kv", "get", "rows", "key", status=1)
        with mock.accept()[0] as connection, connection.makefile("rb") as request:
            request.readline()
            return base64.b64decode(parse_headers(request)["Authorization"].removeprefix("Negotiate "))


def _tokens(kdc: Kdc) -> str:
    """A token is valid only whole, signed and once. As in the chart, the listener names no principal, and has no krb5.conf."""
    keytab, login = kdc.add("queue/localhost"), _login(kdc, "ana")
    kdc.add(SERVICE)
    kdc.new_key(SERVICE, keytab)
    service = {"sasl.kerberos.service.name": "queue"}
    module = f'com.sun.security.auth.module.Krb5LoginModule required keyTab="{keytab}";'

    token, other = _new_token(kdc, login | service), _new_token(kdc, login | service)
    ticket_at = 4 + int.from_bytes(token[:4], "big")
    with _Weir(kdc, service | {"sasl.enabled.mechanisms": "GSSAPI", "sasl.jaas.config": module},
               KRB5_CONFIG=str(kdc.directory / "missing")) as broker:
        def status(sent: bytes) -> int:
            with closing(HTTPConnection("127.0.0.1", broker.port, SECONDS)) as http:
                http.request("GET", "/cluster", headers={"Authorization": b"Negotiate " + base64.b64encode(sent)})
                return http.getresponse().status

        damaged = [token[:length] for length in range(0, len(token), 97)] + [token[:-1] + bytes([token[-1] ^ 1])]
        # A bare ticket, as in a SASL exchange, and one with the signature of another session.
        damaged += [other[ticket_at:], token[:ticket_at] + other[ticket_at:]]
        assert set(map(status, damaged)) == {401}
        twice = [status(token), status(token)]
        assert twice == [200, 401], twice
        _refused(_tool(kdc, broker.port, login), "not for the listener's principal")
    return f"{len(damaged)} damaged tokens, a replay and a ticket for another service are refused"


def _expiry(kdc: Kdc) -> str:
    """An open watch ends with the ticket that opened it."""
    lifetime, keytab = 10, kdc.add("ana")
    with _Weir(kdc, _listener(kdc.add(SERVICE)) | {"connections.max.reauth.ms": "0"}) as broker:
        admin = _tool(kdc, broker.port, _login(kdc, "admin"))
        admin.run("kv", "create", "rows")
        admin.run("kv", "put", "rows", "first", "{}")
        token = _new_token(kdc, {}, KRB5CCNAME=str(kdc.kinit("ana", keytab, f"{lifetime}s")))
        expired = time.monotonic() + lifetime + EXPIRY_SKEW + 2
        with closing(HTTPConnection("127.0.0.1", broker.port, SECONDS)) as http:
            http.request("GET", "/kv/rows?watch&current", headers={"Authorization": b"Negotiate " + base64.b64encode(token)})
            events = http.getresponse()
            assert any(b"first" in line for line in events)
            time.sleep(max(0, expired - time.monotonic()))
            admin.run("kv", "put", "rows", "hidden", "{}")
            # The loop ends only with the stream.
            with suppress(IncompleteRead):
                assert not any(b"hidden" in line for line in events)
    return f"a ticket of {lifetime} s"


def _errors(kdc: Kdc) -> str:
    listener, keytab = _listener(kdc.add(SERVICE)), kdc.add("ana", "+requires_preauth")
    login = {"sasl.jaas.config": login_module(keytab, "ana")}
    _does_not_start(_Weir(kdc, _listener(keytab)), f"the keytab {keytab}", SERVICE)
    # The loader stops at the first file of this name.
    (kdc.directory / "libgssapi_krb5.so.2").touch()
    no_library = {"LD_LIBRARY_PATH": str(kdc.directory)}
    _does_not_start(_Weir(kdc, listener, **no_library), "cannot load libgssapi_krb5.so.2", "libgssapi-krb5-2")
    with _Weir(kdc, listener | {"sasl.enabled.mechanisms": "PLAIN"}, **no_library) as broker:
        _refused(_tool(kdc, broker.port, login), "the broker supports PLAIN")
    for offset in ["+1h", "-1h"]:
        with _Weir(kdc, listener, **_shifted_clock(offset)) as broker:
            _refused(_tool(kdc, broker.port, login), "the clocks of")
            _expect(broker.log.read_text(), "the clocks of")
    with _Weir(kdc, listener) as broker:
        tool = partial(_tool, kdc, broker.port)
        _refused(tool(login, **no_library), "cannot load libgssapi_krb5.so.2")
        _refused(tool({}), "kinit's default cache", "No Kerberos credentials")
        _refused(tool({}, KRB5CCNAME=str(kdc.kinit("ana", keytab)), **_shifted_clock("+2h")), "kinit's", "expired")
        _refused(tool({"sasl.jaas.config": login_module(keytab, "bob")}), str(keytab), f"bob@{REALM}")
        _refused(tool(login | {"sasl.kerberos.service.name": "other"}), "other/localhost", "not found")
        tool(login).run("topic", "list")
        kdc.new_key(SERVICE, kdc.directory / "unused.keytab")
        _refused(tool(login), "invalid credentials", "the keytab does not have the key")
        _expect(broker.log.read_text(), "kvno 3")
        kdc.new_key("ana", kdc.directory / "unused.keytab")
        _refused(tool(login), str(keytab), "the keytab does not have the key")
        kdc.stop()
        _refused(tool(login), "Cannot contact any KDC")
    return "wrong keytabs, an expired ticket, clock skew, no library and no KDC"


def _link(kdc: Kdc) -> str:
    """A link from Kafka outlives its tickets and an outage of the KDC, and uses only the keytabs that it may."""
    lifetime, keytab = 10, kdc.add(SERVICE)
    login = _login(kdc, "link", "-maxlife", f"{lifetime}s")
    allowed = {"weir.link.kerberos.files": str(kdc.directory / "link.keytab")}
    with _Kafka(kdc, _listener(keytab)) as kafka, _Weir(kdc, _listener(keytab) | allowed) as broker:
        source, weir = Tool(kafka.bootstrap), _tool(kdc, broker.port, _login(kdc, "admin"))
        source.run("topic", "create", "orders")
        create = ["link", "create", "prod", f"--bootstrap=localhost:{kafka.port}", "--topics=orders", "--source-config"]
        for forbidden in [{"sasl.jaas.config": login_module(keytab, SERVICE)}, {}]:
            _expect(weir.run(*create, _file(kdc, forbidden), status=1), "weir.link.kerberos.files")
        weir.run(*create, _file(kdc, login))

        def copy(value: str) -> None:
            source.run("produce", "orders", lines=f"{value}\n")
            wait_until(f"{value} is copied", lambda: value in weir.values("orders"))

        copy("first")
        time.sleep(2 * lifetime)
        copy("renewed")
        assert "expired" not in broker.log.read_text()
        kdc.stop()
        wait_until("the link reports the outage", lambda: "Cannot contact any KDC" in broker.log.read_text())
        assert "ticket has expired" not in broker.log.read_text()
        kdc.start()
        copy("recovered")
        assert weir.values("orders") == ["first", "renewed", "recovered"]
    return f"tickets of {lifetime} s"


def _in_realm(directory: Path, check: Callable[[Kdc], str]) -> str:
    with Kdc(directory, EXPIRY_SKEW) if check is _expiry else Kdc(directory) as kdc:
        return check(kdc)


def _run(run: Run, broker: Broker) -> None:
    checks: dict[str, Callable[[Kdc], str]] = {"clients": partial(_clients, run.kind)}
    if run.kind == "weir":
        checks |= {"rules": _rules, "commands": _commands, "tokens": _tokens, "expiry": _expiry, "errors": _errors, "link": _link}
    for name, check in checks.items():
        run.check("kerberos", f"kerberos.{name}", partial(_in_realm, run.directory / "kerberos" / name, check))


def _prepare() -> None:
    install.libs()
    for package in ["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit", "kcat", "faketime"]:
        install.debian(package)


SUITES = [Suite("kerberos", "Kerberos logins", install.kafka_version, _prepare, body=_run, restarts=False)]
