"""Delegation tokens: who may make, see, renew and end them, how long they last, and logging in with one."""

import base64
import time

from .. import logins
from ..connection import Answer, Connection
from ..consumers import note
from ..logins import CREATE_TOKENS, DELEGATION_TOKEN, DESCRIBE, READ, SHA_256, SHA_512, TOPIC, USER, acl, principal
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk

CREATE, RENEW, EXPIRE, LIST = (f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe"))
HOUR = 3_600_000


def _users(t: Talk, *names: str, acls: list[Message] | None = None) -> list[Connection]:
    logins.prepare(t, map(t.name, names), acls or [])
    return [logins.login(t, t.name(name)) for name in names]


def _create(t: Talk, connection: Connection, **fields: object) -> Answer:
    token = t.send(CREATE, {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "MaxLifetimeMs": -1} | fields, on=connection)
    if token.get("ErrorCode") == 0:
        note(t, "lasts", [min(token[key] - token["IssueTimestampMs"], 2**62) for key in ("ExpiryTimestampMs", "MaxTimestampMs")])
    t.settle()
    return token


def _change(t: Talk, api: str, connection: Connection, token: Answer, period: int) -> None:
    """Renews or ends a token; compared is in how many hours it then ends."""
    answer = t.send(api, {"Hmac": token["Hmac"], "RenewPeriodMs" if api == RENEW else "ExpiryTimePeriodMs": period}, on=connection)
    if answer.get("ErrorCode") == 0:
        note(t, "hours", round((answer["ExpiryTimestampMs"] - time.time() * 1000) / HOUR))
    t.settle()


def _login(t: Talk, token: Answer, mechanism: str = SHA_256, extensions: str = ",tokenauth=true", secret: bytes = b"") -> Connection:
    connection = t.connect("SASL")
    connection.ask("SaslHandshake", 1, {"Mechanism": mechanism})
    say = logins.saying(lambda body: connection.ask("SaslAuthenticate", 2, body))
    note(t, "logs in", logins.scram(say, token["TokenId"], base64.b64encode(secret or token["Hmac"]).decode(), mechanism, extensions))
    return connection


@sequence("delegation.create", api=CREATE, cases={
    "usual": {}, "an_hour": {"MaxLifetimeMs": HOUR}, "no_time": {"MaxLifetimeMs": 0}, "longest": {"MaxLifetimeMs": 2**63 - 1},
    "renewers": {"Renewers": [principal("a"), principal("b"), principal("a")]}, "group_renews": {"Renewers": [principal("a", "Group")]},
    "empty_owner": {"OwnerPrincipalType": "", "OwnerPrincipalName": ""}})
def create(t: Talk, fields: Message) -> None:
    [owner] = _users(t, "owner")
    _create(t, owner, **fields)
    t.send(LIST, {"Owners": None}, on=owner)


@sequence("delegation.for_another")
def for_another(t: Talk) -> None:
    creator, owner = _users(t, "creator", "owner", acls=[acl(t.name("creator"), CREATE_TOKENS, USER, f"User:{t.name('owner')}")])
    _create(t, creator, OwnerPrincipalType="User", OwnerPrincipalName=t.name("stranger"))
    token = _create(t, creator, OwnerPrincipalType="User", OwnerPrincipalName=t.name("owner"))
    for connection in (creator, owner):
        t.send(LIST, {"Owners": None}, on=connection)
        _change(t, RENEW, connection, token, HOUR)
    _create(t, owner, OwnerPrincipalType="User", OwnerPrincipalName=t.name("owner"))


@sequence("delegation.not_logged_in")
def not_logged_in(t: Talk) -> None:
    """Not even a super user has tokens on a plain connection."""
    [owner] = _users(t, "owner")
    _asks_all(t, t.connection, _create(t, owner))


def _asks_all(t: Talk, connection: Connection, token: Answer) -> None:
    _create(t, connection)
    t.send(LIST, {"Owners": None}, on=connection)
    for api in (RENEW, EXPIRE):
        _change(t, api, connection, token, HOUR)


@sequence("delegation.login", cases=[SHA_256, SHA_512])
def login(t: Talk, mechanism: str) -> None:
    """A token has its owner's rights, but none over tokens; and none at all when it is ended."""
    topic = t.topic()
    [owner] = _users(t, "owner", acls=[acl(t.name("owner"), READ, TOPIC, topic.name)])
    token = _create(t, owner)
    _login(t, token, mechanism, extensions="")
    _login(t, token, mechanism, secret=b"wrong")
    connection = _login(t, token, mechanism)
    t.send("Metadata", {"Topics": [{"Name": topic.name}], "IncludeTopicAuthorizedOperations": True}, on=connection)
    _asks_all(t, connection, token)
    _change(t, EXPIRE, owner, token, -1)
    _login(t, token, mechanism)


def _periods(t: Talk, api: str) -> None:
    owner, renewer, stranger = _users(t, "owner", "renewer", "stranger")
    token = _create(t, owner, Renewers=[principal(t.name("renewer"))], MaxLifetimeMs=48 * HOUR)
    for connection, period in ((stranger, HOUR), (renewer, 2 * HOUR), (owner, 30 * HOUR), (owner, 100 * HOUR), (owner, 2**63 - 1), (owner, -1),
                               (owner, HOUR)):
        _change(t, api, connection, token, period)
    t.send(LIST, {"Owners": None}, on=owner)


for _api in (RENEW, EXPIRE):
    sequence(f"delegation.periods[{_api}]", api=_api)(lambda t, api=_api: _periods(t, api))


@sequence("delegation.run_out")
def run_out(t: Talk) -> None:
    [owner] = _users(t, "owner")
    token = _create(t, owner, MaxLifetimeMs=1)
    t.pause(0.05)
    for api, period in ((RENEW, HOUR), (EXPIRE, HOUR)):
        _change(t, api, owner, token, period)
    t.send(EXPIRE, {"Hmac": token["Hmac"], "ExpiryTimePeriodMs": -1}, on=owner)


@sequence("delegation.describe", api=LIST)
def describe(t: Talk) -> None:
    owner, renewer, stranger, named = _users(t, "owner", "renewer", "stranger", "named")
    token = _create(t, owner, Renewers=[principal(t.name("renewer"))])
    logins.prepare(t, [], [acl(t.name("named"), DESCRIBE, DELEGATION_TOKEN, token["TokenId"])])
    for connection in (owner, renewer, stranger, named):
        for owners in (None, [], ["owner"], ["renewer"], ["stranger"]):
            t.send(LIST, {"Owners": owners and [principal(t.name(name)) for name in owners]}, on=connection)
