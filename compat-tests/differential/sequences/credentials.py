"""Users' SCRAM credentials: setting, describing and deleting them, and what is refused."""

from .. import logins
from ..consumers import note
from ..logins import SHA_256, SHA_512, credential
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk

ALTER, DESCRIBE = "AlterUserScramCredentials", "DescribeUserScramCredentials"


def _describe(t: Talk, *users: str) -> None:
    t.settle()
    t.send(DESCRIBE, {"Users": [{"Name": user} for user in users]})


def _deletion(user: str, mechanism: int = 1) -> Message:
    return {"Name": user, "Mechanism": mechanism}


def _try(t: Talk, user: str, password: str) -> None:
    connection = t.connect("SASL")
    connection.ask("SaslHandshake", 1, {"Mechanism": SHA_256})
    note(t, "logs in", logins.scram(logins.saying(lambda body: connection.ask("SaslAuthenticate", 2, body)), user, password))


@sequence("credentials.life", api=ALTER)
def life(t: Talk) -> None:
    user = t.name("user")
    for body in ({"Upsertions": [credential(user, password="first")]}, {"Upsertions": [credential(user, SHA_512) | {"Iterations": 8192}]},
                 {"Upsertions": [credential(user, password="second")]}, {"Deletions": [_deletion(user)]}, {"Deletions": [_deletion(user)]},
                 {"Deletions": [_deletion(user, 2)]}, {}):
        t.send(ALTER, body)
        _describe(t, user)
        for password in ("first", "second"):
            _try(t, user, password)


@sequence("credentials.set", api=ALTER, cases={
    "no_name": {"Name": ""}, "mechanism_0": {"Mechanism": 0}, "mechanism_3": {"Mechanism": 3}, "few": {"Iterations": 4095},
    "most": {"Iterations": 16384}, "too_many": {"Iterations": 16385}, "negative": {"Iterations": -1}, "no_salt": {"Salt": b""},
    "no_password": {"SaltedPassword": b""}, "short_password": {"SaltedPassword": b"x"}})
def set_one(t: Talk, changes: Message) -> None:
    """Beside one that is good."""
    t.send(ALTER, {"Upsertions": [credential(t.name("a")), credential(t.name("b")) | changes]})
    _describe(t, t.name("a"), t.name("b"))


@sequence("credentials.delete", api=ALTER, cases={"no_name": {"Name": ""}, "mechanism_0": {"Mechanism": 0}, "other_mechanism": {"Mechanism": 2}})
def delete_one(t: Talk, changes: Message) -> None:
    logins.prepare(t, [t.name("a"), t.name("b")])
    t.send(ALTER, {"Deletions": [_deletion(t.name("a")), _deletion(t.name("b")) | changes]})
    _describe(t, t.name("a"), t.name("b"))


@sequence("credentials.twice", api=ALTER, cases={
    "set": ([SHA_256, SHA_256], []), "both_mechanisms": ([SHA_256, SHA_512], []), "delete": ([], [1, 1]), "set_and_delete": ([SHA_256], [1]),
    "one_for_the_other": ([SHA_512], [1])})
def twice(t: Talk, case: tuple[list[str], list[int]]) -> None:
    user = t.name("user")
    logins.prepare(t, [user])
    t.send(ALTER, {"Upsertions": [credential(user, each) for each in case[0]], "Deletions": [_deletion(user, each) for each in case[1]]})
    _describe(t, user)


@sequence("credentials.describe", api=DESCRIBE)
def describe(t: Talk) -> None:
    one, other, nobody = map(t.name, ("a", "b", "nobody"))
    logins.prepare(t, [one, other])
    for users in (None, [], [one], [one, nobody], [one, other, one], [nobody, nobody], [""]):
        t.send(DESCRIBE, {"Users": users and [{"Name": user} for user in users]})
