"""The clients' matrix on the secured broker: each client logs in over TLS in each way that it has, and with what is wrong.

A client's program is given a file with a line for each check, its fields between tabs:

    name  address  mechanism  user  secret  authority  topic  accepted|refused

The secret is a password or a token. Without a mechanism it is the path of a certificate and its key, less `.crt`, `.key` or `.p12`.
Who is accepted writes records to the topic and reads them in a group whose name begins like the topic's. Results count for the
client's own suite, as its checks `login.*`.
"""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Callable

from . import go, install, java, javascript, keys, paths, process, secured
from .suite import Run, Suite

TOPIC = secured.CLIENTS + "records"
PYTHON = [str(paths.VENV / "bin" / "python"), "-B", str(paths.SOURCES / "python" / "main.py")]

# By suite: the command line for a file of checks.
PROGRAMS: dict[str, Callable[[str], list[str]]] = {
    "java": lambda file: java.ours("logins", file),
    **{f"java-{version}": partial(java.ours, "logins", version=version) for version in paths.OLD_CLIENTS},
    **{name: lambda file, name=name: [*PYTHON, "logins", file, name] for name in ("python", "kafka-python", "aiokafka", "kcat")},
    **{name: lambda file, name=name: [str(go.PROGRAM), "logins", name, file] for name in ("franz-go", "sarama", "kafka-go")},
    "kafkajs": lambda file: javascript.command("logins", file),
}
# kcat can only make up a token without a signature.
WITHOUT_TOKENS = ("kcat", "kafka-go")
# These take the challenge with which Apache Kafka refuses a token for a success.
BLIND_TO_REFUSED_TOKENS = ("aiokafka", "kafkajs")


def _checks(client: str, broker: secured.Secured) -> list[list[str]]:
    token, forged = ((keys.FOLDER / f"{name}.jwt").read_text() for name in ("app", "forged"))
    forged = "" if broker.name == "kafka" and client in BLIND_TO_REFUSED_TOKENS else forged
    ways = [("plain", "PLAIN", secured.PASSWORD, "wrong"), ("scram_256", "SCRAM-SHA-256", secured.PASSWORD, "wrong"),
            ("scram_512", "SCRAM-SHA-512", secured.PASSWORD, "wrong"), ("certificate", "", str(keys.FOLDER / "app"), ""),
            *([] if client in WITHOUT_TOKENS else [("oauthbearer", "OAUTHBEARER", token, forged)])]
    return [[f"login.{name}{suffix}", broker.addresses["SASL_SSL" if mechanism else "SSL"], mechanism, secured.USER, secret,
             str(keys.FOLDER / "ca.crt"), TOPIC, outcome]
            for name, mechanism, good, bad in ways for suffix, secret, outcome in (("", good, "accepted"), ("_refused", bad, "refused"))
            if secret]


def _client(run: Run, broker: secured.Secured, client: str) -> None:
    checks = [fields for fields in _checks(client, broker) if run.wants(fields[0])]
    if (run.kind, client) == ("kafka", "kcat"):
        # librdkafka before 2.6.1 doubles its nonce, which Apache Kafka 4 refuses and Weir lets pass.
        checks = [fields for fields in checks if not fields[2].startswith("SCRAM")]
    file = broker.directory / f"{client}.tsv"
    file.write_text("".join("\t".join(fields) + "\n" for fields in checks))
    if checks:
        run.program(client, PROGRAMS[client](str(file)))


def _operator(run: Run, broker: secured.Secured) -> None:
    """What Java alone is tried with: Kafka's tools, tokens, throttling, logging in again."""
    if not run.options.filters or any("operator" in text for text in run.options.filters):
        listeners = ",".join(f"{name}={address}" for name, address in broker.addresses.items())
        run.program("logins", java.ours("operator", listeners, str(keys.FOLDER)))


def _run(run: Run, broker: secured.Secured) -> None:
    process.run([*PYTHON, "users", broker.bootstrap, secured.USER, secured.OTHER_USER, secured.PASSWORD, TOPIC],
                broker.directory / "users.log", "making the clients' user, ACLs and topic")
    with ThreadPoolExecutor(run.options.jobs) as pool:
        for future in [pool.submit(_operator, run, broker), *(pool.submit(_client, run, broker, client) for client in PROGRAMS)]:
            future.result()


def _prepare() -> None:
    install.classes()
    for version in paths.OLD_CLIENTS:
        install.old_classes(version)
    install.venv()
    install.kcat()
    go.prepare()
    javascript.prepare()
    keys.prepare()


SUITES = [
    Suite("logins", "Kafka's tools over TLS, tokens, throttling", install.kafka_version, _prepare, body=_run, profile=secured.PROFILE,
          restarts=False),
]
