"""The SASL conversation: its order, each mechanism with what can be wrong in it, and logging in again on an open connection."""

import ssl

from harness import keys, secured
from harness.secured import OTHER_USER, PASSWORD, USER

from .. import logins
from ..connection import Answer, Connection
from ..consumers import note
from ..logins import SHA_256, SHA_512
from ..sequence import sequence
from ..talk import Talk

GOOD = f"\0{USER}\0{PASSWORD}".encode()
SOFTWARE = {"ClientSoftwareName": "a", "ClientSoftwareVersion": "1"}


def _begin(t: Talk, mechanism: str, listener: str = "SASL", version: int = 1) -> Connection:
    connection = t.connect(listener)
    connection.send("SaslHandshake", version, {"Mechanism": mechanism})
    return connection


def _authenticate(t: Talk, connection: Connection, data: bytes) -> Answer:
    return t.send("SaslAuthenticate", {"AuthBytes": data}, on=connection)


def _saying(t: Talk, connection: Connection) -> logins.Say:
    return logins.saying(lambda body: t.send("SaslAuthenticate", body, on=connection))


def _goes_on(t: Talk, connection: Connection) -> None:
    """Whether a request is served."""
    t.send("Metadata", {"Topics": []}, on=connection)


def _who(t: Talk, connection: Connection) -> None:
    """For whom the connection counts: a token names its owner."""
    t.send("CreateDelegationToken", {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "MaxLifetimeMs": -1}, on=connection)


@sequence("login.mechanism", api="SaslHandshake", cases=["GSSAPI", "plain", "", "SCRAM-SHA-1"])
def unknown_mechanism(t: Talk, mechanism: str) -> None:
    connection = _begin(t, mechanism, version=t.at("SaslHandshake"))
    connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})


@sequence("login.mechanisms_of_listener")
def mechanisms_of_listener(t: Talk) -> None:
    _begin(t, SHA_512, "LASTING")


@sequence("login.order", cases={
    "request_first": "M", "authenticate_first": "AH", "versions_first": "VHAM", "versions_twice": "VVHAM", "handshake_twice": "HHA",
    "request_in_between": "HMA", "versions_in_between": "HVA", "authenticate_twice": "HAAM", "handshake_after": "HAHM", "versions_after": "HAVM"})
def order(t: Talk, steps: str) -> None:
    requests = {"M": ("Metadata", 13, {"Topics": []}), "V": ("ApiVersions", 2, {}), "H": ("SaslHandshake", 1, {"Mechanism": "PLAIN"}),
                "A": ("SaslAuthenticate", 2, {"AuthBytes": GOOD})}
    connection = t.connect("SASL")
    for step in steps:
        connection.send(*requests[step])


@sequence("login.versions", cases={"unknown": 100, "newest": 4})
def versions(t: Talk, version: int) -> None:
    """A client that is too new asks again."""
    connection = t.connect("SASL")
    frame = connection.frame("ApiVersions", 4, SOFTWARE)
    connection.post_frame("ApiVersions", version, frame[:2] + version.to_bytes(2, "big") + frame[4:]).answer()
    connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})


@sequence("login.pipelined")
def pipelined(t: Talk) -> None:
    connection = t.connect("SASL")
    connection.post("SaslHandshake", 1, {"Mechanism": "PLAIN"})
    connection.post("SaslAuthenticate", 2, {"AuthBytes": GOOD})
    _goes_on(t, connection)


PLAIN = {"good": GOOD, "password": GOOD + b"x", "unknown": b"\0nobody\0x", "as_himself": USER.encode() + GOOD,
         "as_another": OTHER_USER.encode() + GOOD, "empty": b"", "two_parts": GOOD[1:], "four_parts": GOOD + b"\0x",
         "no_user": b"\0\0x", "no_password": f"\0{USER}\0".encode()}


@sequence("login.plain", api="SaslAuthenticate", cases=PLAIN)
def plain(t: Talk, data: bytes) -> None:
    connection = _begin(t, "PLAIN")
    _authenticate(t, connection, data)
    _who(t, connection)


@sequence("login.plain_bare", cases={name: PLAIN[name] for name in ("good", "password")})
def plain_bare(t: Talk, data: bytes) -> None:
    """After version 0 of the handshake, what SASL says is in no request."""
    connection = _begin(t, "PLAIN", version=0)
    connection.say(data)
    _who(t, connection)


@sequence("login.words")
def words(t: Talk) -> None:
    """What clients show, and people search for."""
    user = t.name("user")
    logins.prepare(t, [user])
    t.words(_authenticate(t, _begin(t, "PLAIN"), PLAIN["password"]).get("ErrorMessage"), "Authentication failed", "Invalid username or password")
    logins.scram(_saying(t, _begin(t, SHA_256)), user, "wrong")
    t.words(t.transcript[-1].answer["ErrorMessage"], "Authentication failed", "invalid credentials", SHA_256)


@sequence("login.scram", api="SaslAuthenticate", versions=(0, 2), cases={
    "sha_256": {}, "sha_512": {"mechanism": SHA_512}, "password": {"password": "wrong"}, "extension": {"extensions": ",some=thing"},
    "as_another": {"acting_as": OTHER_USER}, "nonce": {"change": lambda last: last[:-1] + "!"},
    "nonce_with_more": {"change": lambda last: last.replace(",r=", ",r=more")}, "no_binding": {"change": lambda last: last.split(",")[1]}})
def scram(t: Talk, fields: dict) -> None:
    user, mechanism = t.name("user"), fields.get("mechanism", SHA_256)
    logins.prepare(t, [user], mechanism=mechanism)
    connection = _begin(t, mechanism)
    note(t, "proved", logins.scram(_saying(t, connection), user, **fields))
    _who(t, connection)


@sequence("login.scram_name", cases=["a,b=c", "a b", "A@b/c"])
def scram_name(t: Talk, name: str) -> None:
    logins.prepare(t, [t.name(name)])
    _who(t, logins.login(t, t.name(name)))


@sequence("login.scram_unknown", cases={"user": "nobody", "mechanism": "user"})
def scram_unknown(t: Talk, name: str) -> None:
    """Of a user that is not there, or has no password for this mechanism, the end is compared."""
    logins.prepare(t, [t.name("user")])
    connection = _begin(t, SHA_512)
    mark = len(t.transcript)
    logins.scram(_saying(t, connection), t.name(name), mechanism=SHA_512)
    del t.transcript[mark:-1]
    _goes_on(t, connection)


@sequence("login.scram_first", cases={"empty": b"", "no_nonce": b"n,,n=a", "binding": b"p=tls-unique,,n=a,r=b", "bytes": b"\xff\xfe"})
def scram_first(t: Talk, data: bytes) -> None:
    connection = _begin(t, SHA_256)
    _authenticate(t, connection, data)
    _goes_on(t, connection)


@sequence("login.scram_bare", cases={"good": PASSWORD, "password": "wrong"})
def scram_bare(t: Talk, password: str) -> None:
    logins.prepare(t, [t.name("user")])
    connection = _begin(t, SHA_256, version=0)
    note(t, "proved", logins.scram(connection.say, t.name("user"), password))
    _who(t, connection)


def _bearer(t: Talk, connection: Connection, data: str) -> None:
    """A refusal may first be a challenge, which the client confirms; compared is the end. A session lasts as long as the token."""
    answer = _authenticate(t, connection, data.encode())
    if answer.get("AuthBytes"):
        t.transcript.pop()
        _authenticate(t, connection, b"\x01")
    elif answer.get("SessionLifetimeMs"):
        answer["SessionLifetimeMs"] = "(the token's)"
    _who(t, connection)


@sequence("login.bearer", cases=["app", "forged", "unsigned", "expired", "audience", "issuer", "early", "nobody", "endless"])
def bearer(t: Talk, token: str) -> None:
    _bearer(t, _begin(t, "OAUTHBEARER"), f"n,,\x01auth=Bearer {(keys.FOLDER / f'{token}.jwt').read_text()}\x01\x01")


@sequence("login.bearer_challenge")
def bearer_challenge(t: Talk) -> None:
    _authenticate(t, _begin(t, "OAUTHBEARER"), b"n,,\x01auth=Bearer x\x01\x01")


@sequence("login.bearer_message", cases={
    "as_himself": f"n,a={USER},\x01auth=Bearer TOKEN\x01\x01", "as_another": f"n,a={OTHER_USER},\x01auth=Bearer TOKEN\x01\x01",
    "extension": "n,,\x01auth=Bearer TOKEN\x01some=thing\x01\x01", "small_letters": "n,,\x01auth=bearer TOKEN\x01\x01",
    "basic": "n,,\x01auth=Basic TOKEN\x01\x01", "bare": "TOKEN", "no_token": "n,,\x01auth=Bearer x\x01\x01"})
def bearer_message(t: Talk, message: str) -> None:
    _bearer(t, _begin(t, "OAUTHBEARER"), message.replace("TOKEN", (keys.FOLDER / "app.jwt").read_text()))


@sequence("login.again", api="SaslAuthenticate", versions=(1, 2), cases={
    "same": ("PLAIN", GOOD), "password": ("PLAIN", PLAIN["password"]), "other_user": ("PLAIN", f"\0{OTHER_USER}\0{PASSWORD}".encode()),
    "other_mechanism": (SHA_256, f"n,,n={USER},r=a".encode()), "unknown_mechanism": ("GSSAPI", GOOD)})
def again(t: Talk, case: tuple[str, bytes]) -> None:
    connection = _begin(t, "PLAIN", "LASTING")
    _authenticate(t, connection, GOOD)
    _goes_on(t, connection)
    connection.send("SaslHandshake", 1, {"Mechanism": case[0]})
    _authenticate(t, connection, case[1])
    _who(t, connection)


@sequence("login.again_scram", cases={"same": False, "deleted": True})
def again_scram(t: Talk, is_deleted: bool) -> None:
    """A user that is deleted keeps his connection until he has to log in again."""
    user = t.name("user")
    logins.prepare(t, [user])
    connection = _begin(t, SHA_256, "LASTING")
    logins.scram(_saying(t, connection), user)
    if is_deleted:
        t.ask("AlterUserScramCredentials", {"Deletions": [{"Name": user, "Mechanism": 1}]})
        t.settle()
    _goes_on(t, connection)
    connection.send("SaslHandshake", 1, {"Mechanism": SHA_256})
    mark = len(t.transcript)
    logins.scram(_saying(t, connection), user)
    del t.transcript[mark:-1]
    _goes_on(t, connection)


@sequence("login.again_unfinished")
def again_unfinished(t: Talk) -> None:
    connection = _begin(t, "PLAIN", "LASTING")
    _authenticate(t, connection, GOOD)
    connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})
    _goes_on(t, connection)


@sequence("login.session_ends", cases={"request": False, "login": True})
def session_ends(t: Talk, logs_in: bool) -> None:
    """When its time is over, a connection serves for nothing but a new login."""
    connection = t.connect("BRIEF", ssl.create_default_context(cafile=keys.FOLDER / "ca.crt"))
    connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})
    _authenticate(t, connection, GOOD)
    t.pause(secured.BRIEF_SECONDS + 0.5)
    if not logs_in:
        _goes_on(t, connection)
    connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})
    _authenticate(t, connection, GOOD)
