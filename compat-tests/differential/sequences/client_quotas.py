"""Quotas: which are taken, what filters find, and who is told to wait."""

from .. import batch, bodies, logins
from ..logins import ALL, PREFIXED, TOPIC, acl
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk

ALTER, DESCRIBE = "AlterClientQuotas", "DescribeClientQuotas"
USER, CLIENT, IP = "user", "client-id", "ip"
PRODUCE, CONSUME, REQUESTS, MUTATIONS, CONNECTIONS = (
    "producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate")
EXACT, DEFAULT, NAMED = range(3)
# A rate that holds nobody up.
PLENTY = 1e12

Entity = list[tuple[str, str | None]]


def _entry(entity: Entity, *values: tuple[str, float | None]) -> Message:
    """Sets values, and removes those that are None."""
    return {"Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity],
            "Ops": [{"Key": key, "Value": value or 0.0, "Remove": value is None} for key, value in values]}


def _alter(t: Talk, *entries: Message, **fields: bool) -> None:
    t.send(ALTER, {"Entries": list(entries)} | fields)
    t.settle()


def _describe(t: Talk, *components: tuple[str, int, str | None], is_strict: bool = False) -> None:
    t.send(DESCRIBE, {"Components": [dict(zip(("EntityType", "MatchType", "Match"), each)) for each in components], "Strict": is_strict})


@sequence("client_quotas.life", api=ALTER)
def life(t: Talk) -> None:
    user = [(USER, t.name())]
    _alter(t, _entry(user, (PRODUCE, 5.0)), ValidateOnly=True)
    for values in ([], [(PRODUCE, 1000.0), (REQUESTS, 0.5)], [(PRODUCE, 2000.0), (CONSUME, None)], [(PRODUCE, None)], [(REQUESTS, None)]):
        _alter(t, _entry(user, *values))
        _describe(t, (USER, EXACT, t.name()))
    _alter(t)


@sequence("client_quotas.value", api=ALTER, versions="newest", cases={
    "zero": [(PRODUCE, 0.0)], "negative": [(CONSUME, -1.0)], "fraction": [(PRODUCE, 1.5)], "huge": [(PRODUCE, 1e19)], "endless": [(REQUESTS, float("inf"))],
    "mutations": [(MUTATIONS, 0.5)], "of_addresses": [(CONNECTIONS, 5.0)], "unknown": [("other", 5.0)], "unknown_removed": [("other", None)],
    "twice": [(PRODUCE, 5.0), (PRODUCE, 6.0)], "good_and_bad": [(PRODUCE, 5.0), (CONSUME, 0.0)]})
def value(t: Talk, values: list[tuple[str, float | None]]) -> None:
    """Beside an entry that is good."""
    _alter(t, _entry([(USER, t.name("good"))], (PRODUCE, 5.0)), _entry([(USER, t.name())], *values))
    for name in ("good", "a"):
        _describe(t, (USER, EXACT, t.name(name)))


@sequence("client_quotas.entity", api=ALTER, versions="newest", cases={
    "none": [], "unknown": [("group", "a")], "no_name": [(USER, "")], "no_client": [(CLIENT, "")], "twice": [(USER, "a"), (USER, "b")],
    "odd_name": [(USER, "CN=a b,O=ä/*")], "user_and_address": [(USER, "a"), (IP, "192.0.2.1")], "address": [(IP, "192.0.2.1")],
    "address_6": [(IP, "2001:db8::1")], "no_address": [(IP, "")], "any_address": [(IP, None)]})
def entity(t: Talk, parts: Entity) -> None:
    for key, rate in ((PRODUCE, 5.0), (CONNECTIONS, 5.0), (CONNECTIONS, 1.5), (CONNECTIONS, 2.0**31)):
        t.send(ALTER, {"Entries": [_entry(parts, (key, rate))], "ValidateOnly": True})


@sequence("client_quotas.entity_twice", api=ALTER)
def entity_twice(t: Talk) -> None:
    _alter(t, *(_entry([(USER, t.name())], (key, 5.0)) for key in (PRODUCE, CONSUME)))
    _describe(t, (USER, EXACT, t.name()))


@sequence("client_quotas.describe", api=DESCRIBE)
def describe(t: Talk) -> None:
    user, client = t.name("user"), t.name("client")
    entities: list[Entity] = [[(USER, user)], [(CLIENT, client)], [(USER, user), (CLIENT, client)], [(USER, user), (CLIENT, None)],
                              [(USER, None), (CLIENT, client)], [(USER, user), (CLIENT, t.name("other"))]]
    _alter(t, *(_entry(each, (PRODUCE, PLENTY + number)) for number, each in enumerate(entities)))
    of_user, of_client = (USER, EXACT, user), (CLIENT, EXACT, client)
    for components in ([of_user], [of_client], [of_user, of_client], [of_user, (CLIENT, DEFAULT, None)], [of_user, (CLIENT, NAMED, None)],
                       [(USER, DEFAULT, None), of_client], [(USER, NAMED, None), of_client], [of_user, of_user], [of_user, (IP, NAMED, None)],
                       [(USER, EXACT, None)], [(USER, DEFAULT, user)], [(USER, NAMED, user)], [(USER, 3, None)], [("", EXACT, user)],
                       [("group", EXACT, user)]):
        for is_strict in (False, True):
            _describe(t, *components, is_strict=is_strict)
    _describe(t, is_strict=True)


@sequence("client_quotas.addresses", alone=True)
def addresses(t: Talk) -> None:
    for rate in (1e9, None):
        _alter(t, *(_entry([(IP, name)], (CONNECTIONS, rate)) for name in ("192.0.2.1", None)))
        for component in ((IP, EXACT, "192.0.2.1"), (IP, DEFAULT, None), (IP, NAMED, None)):
            _describe(t, component)


def _waits(t: Talk, api: str, body: Message, user: str, **header: str) -> None:
    """For how long a client is told to wait follows from the clock; compared is whether."""
    answer = t.send(api, body, on=logins.login(t, user), **header)
    for entry in answer.get("Topics", []) if api == "CreateTopics" else ():
        entry["Configs"] = []
    answer["ThrottleTimeMs"] = answer["ThrottleTimeMs"] > 0


def _user(t: Talk) -> str:
    user = t.name("user")
    logins.prepare(t, [user], [acl(user, ALL, TOPIC, t.prefix, PREFIXED)])
    return user


@sequence("client_quotas.applies", cases={
    "user": ["u"], "client": ["c"], "both": ["uc"], "user_before_client": ["U", "c"], "both_before_user": ["UC", "u"],
    "any_client_before_user": ["u-", "U"], "user_before_any_user": ["U", "-c"], "any_user_before_client": ["-c", "C"]})
def applies(t: Talk, quotas: list[str]) -> None:
    """Which of several quotas counts: of the user, of the client or of any (`-`); in small letters it is tight, in capitals plenty."""
    topic, user, client = t.topic(), _user(t), t.name("client")
    kinds = {"u": [(USER, user)], "c": [(CLIENT, client)], "uc": [(USER, user), (CLIENT, client)], "u-": [(USER, user), (CLIENT, None)],
             "-c": [(USER, None), (CLIENT, client)]}
    _alter(t, *(_entry(kinds[quota.lower()], (PRODUCE, 100.0 if quota.islower() else PLENTY)) for quota in quotas))
    _waits(t, "Produce", bodies.produce(topic, 0, batch.build(batch.records(bytes(50_000)))), user, client_id=client)


@sequence("client_quotas.fetch", api="Fetch", versions=(8, 18))
def fetch(t: Talk) -> None:
    """Who is over his quota gets an empty answer."""
    topic, user = t.topic(), _user(t)
    _alter(t, _entry([(USER, user)], (CONSUME, 1000.0)))
    t.fill(topic, data=batch.build(batch.records(bytes(100_000))))
    _waits(t, "Fetch", bodies.fetch(topic, {0: 0}), user)


@sequence("client_quotas.mutations", api="CreateTopics", versions=(6, 7))
def mutations(t: Talk) -> None:
    """The first topic that is too much is made, and the next one refused."""
    user = _user(t)
    _alter(t, _entry([(USER, user)], (MUTATIONS, 0.001)))
    for name in ("first", "second"):
        _waits(t, "CreateTopics", bodies.create_topic(t.name(name), 2), user)
