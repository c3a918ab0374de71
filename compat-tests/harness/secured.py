"""A broker with an authorizer, and a listener for each way to get in. Both kinds of brokers get the same properties.

The first listener is plain, and whoever comes there is a super user: that is where checks prepare what they need.
"""

from pathlib import Path

from . import brokers, keys, tiered
from .process import reserved_ports

PROFILE = "secured"
# The user of the clients, whichever way he comes; PLAIN also knows a second one.
USER, OTHER_USER, PASSWORD = "app", "other", "app-secret"
# How the names of the clients' topics, groups and users begin.
CLIENTS = "clients-"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
JWKS = (keys.FOLDER / "jwks.json").as_uri()

LISTENERS = {
    "PLAINTEXT": "PLAINTEXT",
    # A login is for ever, for an hour, or for a moment.
    "SASL": "SASL_PLAINTEXT",
    "LASTING": "SASL_PLAINTEXT",
    "BRIEF": "SASL_SSL",
    # Those of the clients' matrix.
    "SASL_SSL": "SASL_SSL",
    "SSL": "SSL",
    # Its key store is changed while it runs.
    "CHANGING": "SSL",
}
BRIEF_SECONDS = 3

_SECURITY = "org.apache.kafka.common.security"
_MODULES = {
    "PLAIN": f'{_SECURITY}.plain.PlainLoginModule required user_{USER}="{PASSWORD}" user_{OTHER_USER}="{PASSWORD}";',
    "SCRAM-SHA-256": f"{_SECURITY}.scram.ScramLoginModule required;",
    "SCRAM-SHA-512": f"{_SECURITY}.scram.ScramLoginModule required;",
    "OAUTHBEARER": f"{_SECURITY}.oauthbearer.OAuthBearerLoginModule required;",
}


def _store(which: str, kind: str, name: str) -> dict[str, str]:
    password = {} if kind == "PEM" else {f"ssl.{which}.password": keys.STORE_PASSWORD}
    return {f"ssl.{which}.type": kind, f"ssl.{which}.location": str(keys.FOLDER / name)} | password


def _sasl(*mechanisms: str) -> dict[str, str]:
    own = {"sasl.enabled.mechanisms": ",".join(mechanisms)} | {f"{name.lower()}.sasl.jaas.config": _MODULES[name] for name in mechanisms}
    if "OAUTHBEARER" in mechanisms:
        own["oauthbearer.sasl.server.callback.handler.class"] = f"{_SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler"
    return own


_OF_LISTENERS = {
    "SASL": _sasl(*MECHANISMS),
    "LASTING": _sasl("PLAIN", "SCRAM-SHA-256") | {"connections.max.reauth.ms": "3600000"},
    "BRIEF": _sasl("PLAIN", "SCRAM-SHA-256") | _store("keystore", "PKCS12", "broker.p12") | {
        "connections.max.reauth.ms": str(BRIEF_SECONDS * 1000)},
    "SASL_SSL": _sasl(*MECHANISMS) | _store("keystore", "PEM", "broker.pem"),
    "SSL": _store("keystore", "JKS", "broker.jks") | _store("truststore", "JKS", "trust.jks") | {"ssl.client.auth": "required"},
    "CHANGING": _store("keystore", "PKCS12", "broker-keytool.p12") | _store("truststore", "PKCS12", "trust.p12") | {
        "ssl.client.auth": "required"},
}

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "inter.broker.listener.name": "PLAINTEXT",
    "ssl.principal.mapping.rules": "RULE:^CN=([^,]+),O=Weir$/$1/,DEFAULT",
    "delegation.token.secret.key": "a secret for the tokens of Weir's tests",
    "sasl.oauthbearer.jwks.endpoint.url": JWKS,
    "sasl.oauthbearer.expected.issuer": keys.ISSUER,
    "sasl.oauthbearer.expected.audience": keys.AUDIENCE,
} | {f"listener.name.{name.lower()}.{key}": value for name, own in _OF_LISTENERS.items() for key, value in own.items()}


class Secured(brokers.Broker):
    """What both kinds have in common: an address for each listener, chosen at the first start."""

    addresses: dict[str, str] = {}

    def start(self) -> None:
        with reserved_ports(len(LISTENERS)) as ports:
            self.addresses = self.addresses or {name: f"127.0.0.1:{port}" for name, port in zip(LISTENERS, ports)}
            super().start()
        self.listens = self.addresses["PLAINTEXT"]

    def _secured(self) -> dict[str, str]:
        listeners = ",".join(f"{name}://{address}" for name, address in self.addresses.items())
        protocols = ",".join(f"{name}:{protocol}" for name, protocol in LISTENERS.items())
        return self.settings | SETTINGS | {"listeners": listeners, "advertised.listeners": listeners,
                                           "listener.security.protocol.map": protocols}


class Kafka(Secured, brokers.Kafka):
    """Apache Kafka, with a plain listener for its controller besides."""

    def _properties(self, port: int, controller: int) -> dict[str, str]:
        own = super()._properties(port, controller) | self._secured()
        own["listeners"] += f",CONTROLLER://127.0.0.1:{controller}"
        own["listener.security.protocol.map"] += ",CONTROLLER:PLAINTEXT"
        return own

    def _java(self, properties: Path) -> list[str]:
        program, *rest = super()._java(properties)
        return [program, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={JWKS}", *rest]


class Weir(Secured, brokers.Weir):
    """Weir, with its settings in a file: some are secrets."""

    def command(self) -> list[str]:
        properties = self.directory / "server.properties"
        properties.write_text("".join(f"{key}={value}\n" for key, value in self._secured().items()))
        return [str(self.binary), "serve", "--config", str(properties), "--admin-listen", "127.0.0.1:0", "--data-dir", str(self.data)]


def kinds(profile: str) -> dict[str, type[brokers.Broker]]:
    """The brokers for a profile, by their names."""
    return {PROFILE: {"kafka": Kafka, "weir": Weir}, tiered.PROFILE: tiered.BROKERS}.get(profile, brokers.BROKERS)
