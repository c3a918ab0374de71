"""Users, their logins and their ACLs, for the sequences on the secured broker (`harness/secured.py`).

`Talk.send` and `Talk.ask` are a super user's there. A user speaks on the connection that `login` gives.
"""

import base64
import functools
import hashlib
import hmac
from typing import Callable, Iterable

from harness.secured import PASSWORD

from .connection import Answer, Connection
from .coverage import codes
from .schema import Message
from .talk import Talk, Unready

# Kinds of resources, of patterns, of permissions; operations.
ANY, TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER = range(1, 8)
MATCH, LITERAL, PREFIXED = range(2, 5)
DENY, ALLOW = 2, 3
(ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE, CREATE_TOKENS,
 DESCRIBE_TOKENS, TWO_PHASE_COMMIT) = range(2, 16)
THE_CLUSTER = "kafka-cluster"

SHA_256, SHA_512 = "SCRAM-SHA-256", "SCRAM-SHA-512"
# Their numbers in requests, and their hashes.
SCRAM = {SHA_256: (1, "sha256"), SHA_512: (2, "sha512")}
SALT, ITERATIONS, NONCE = b"the salt of a sequence", 4096, "nonceofasequence"

# Sends what a client says, and gives what the broker says to it; None if it refuses.
Say = Callable[[bytes], bytes | None]


def acl(user: str, operation: int, kind: int, name: str = THE_CLUSTER, pattern: int = LITERAL, permission: int = ALLOW,
        host: str = "*") -> Message:
    return {"ResourceType": kind, "ResourceName": name, "ResourcePatternType": pattern, "Principal": f"User:{user}", "Host": host,
            "Operation": operation, "PermissionType": permission}


def acls_of(user: str | None, **fields: int | str | None) -> Message:
    """A filter for the ACLs of a user."""
    return {"ResourceTypeFilter": ANY, "ResourceNameFilter": None, "PatternTypeFilter": ANY, "HostFilter": None, "Operation": ANY,
            "PrincipalFilter": user and f"User:{user}", "PermissionType": ANY} | fields


def principal(user: str, kind: str = "User") -> Message:
    return {"PrincipalType": kind, "PrincipalName": user}


def credential(user: str, mechanism: str = SHA_256, password: str = PASSWORD) -> Message:
    return {"Name": user, "Mechanism": SCRAM[mechanism][0], "Iterations": ITERATIONS, "Salt": SALT,
            "SaltedPassword": _salted(SCRAM[mechanism][1], password, SALT, ITERATIONS)}


def prepare(t: Talk, users: Iterable[str], acls: Iterable[Message] = (), mechanism: str = SHA_256) -> None:
    """Makes users and ACLs, and waits until they count."""
    for api, field, entries in (("AlterUserScramCredentials", "Upsertions", [credential(user, mechanism) for user in users]),
                                ("CreateAcls", "Creations", list(acls))):
        if entries and set(codes(answer := t.ask(api, {field: entries}))) != {0}:
            raise Unready(f"{api} answers {answer}")
    t.settle()


def login(t: Talk, user: str, password: str = PASSWORD, extensions: str = "") -> Connection:
    """A connection of this user. How he logs in is not compared."""
    connection = t.connect("SASL")
    connection.ask("SaslHandshake", 1, {"Mechanism": SHA_256})
    if not scram(saying(lambda body: connection.ask("SaslAuthenticate", 2, body)), user, password, extensions=extensions):
        raise Unready(f"{user} cannot log in")
    return connection


def saying(authenticate: Callable[[Message], Answer]) -> Say:
    """A conversation by SaslAuthenticate."""
    def say(data: bytes) -> bytes | None:
        answer = authenticate({"AuthBytes": data})
        return answer["AuthBytes"] if answer.get("ErrorCode") == 0 else None
    return say


def scram(say: Say, user: str, password: str = PASSWORD, mechanism: str = SHA_256, extensions: str = "", acting_as: str = "",
          change: Callable[[str], str] = str) -> bool:
    """The client's side of RFC 5802; whether the broker has proved that it knows the password. `change` spoils the last message."""
    name = SCRAM[mechanism][1]
    header = f"n,{acting_as and 'a=' + acting_as},"
    first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={NONCE}{extensions}"
    challenge = say((header + first).encode())
    if challenge is None:
        return False
    told = dict(part.split("=", 1) for part in challenge.decode().split(","))
    salted = _salted(name, password, base64.b64decode(told["s"]), int(told["i"]))
    last = change(f"c={base64.b64encode(header.encode()).decode()},r={told['r']}")
    signed = f"{first},{challenge.decode()},{last}".encode()
    key = hmac.digest(salted, b"Client Key", name)
    proof = bytes(one ^ other for one, other in zip(key, hmac.digest(hashlib.new(name, key).digest(), signed, name)))
    verifier = hmac.digest(hmac.digest(salted, b"Server Key", name), signed, name)
    return say(last.encode() + b",p=" + base64.b64encode(proof)) == b"v=" + base64.b64encode(verifier)


@functools.cache
def _salted(name: str, password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac(name, password.encode(), salt, iterations)
