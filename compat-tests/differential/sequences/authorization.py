"""The authorization matrix: each request of `needs.py` is sent by users who have too little, and then by one who has just enough.

| column | the user's ACLs |
|---|---|
| `none` | none |
| `other` | everything on topics, groups and transactional ids of other names |
| `operation-N` | one operation that the request does not need, on its resources and the cluster: reading, or in the newest version each |
| `without-N` | all that it needs but one |
| `denied` | everything on its resources, but one operation is denied |
| `mixed` | what it needs; the request also names what is another's, and what is not there under either kind of name |
| `right` | what it needs |

What was refused has done nothing: a super user looks.
"""

import os
import time
from dataclasses import replace
from uuid import UUID

from .. import batch, bodies, consumers, logins, shares, talk
from ..bodies import Topic
from ..connection import Answer
from ..consumers import Consumer, note
from ..coverage import codes
from ..logins import (ALL, ALLOW, CLUSTER, DENY, DESCRIBE, GROUP, LITERAL, PREFIXED, READ, TOPIC, TRANSACTIONAL_ID, TWO_PHASE_COMMIT, USER,
                      WRITE, acl)
from ..needs import ROWS, Row, Things
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk, Unready

# Of an API the oldest and the newest version, unless the environment asks for all.
VERSIONS = None if os.environ.get("WEIR_MATRIX_VERSIONS") == "all" else "ends"
# Of a topic, a group, the cluster, a transactional id.
REFUSALS = {29, 30, 31, 53}
# What Kafka answers about a topic that it makes because it was named.
BEING_MADE = {3, 5}
# Kafka advertises them, a Weir by itself does not.
UNSERVED = {"UnregisterBroker", "AddRaftVoter", "RemoveRaftVoter"}
# The right user still lacks a topic that the answer would tell of.
STILL_REFUSED = {"ConsumerGroupDescribe,topics", "CreateTopics", "CreateTopics,cluster"}


def _columns(t: Talk, row: Row) -> dict[str, list[Message]]:
    """The ACLs of each user but the mixed one, in the order in which they ask."""
    def granted(column: str, needs: list[tuple[int, int]], name: str = "own", **fields: int) -> list[Message]:
        return [acl(t.name(column), operation, kind, **fields) if kind == CLUSTER else
                acl(t.name(column), operation, kind, "User:" * (kind == USER) + t.name(name), PREFIXED, **fields)
                for operation, kind in dict.fromkeys(needs)]

    named, is_newest = (TOPIC, GROUP, TRANSACTIONAL_ID), t.version == t.versions(row.api)[1]
    needed = {operation for operation, _ in row.needs}
    operations = range(READ, TWO_PHASE_COMMIT + 1) if is_newest and row.needs else [DESCRIBE if READ in needed else READ]
    columns = {"none": [], "other": granted("other", [(ALL, kind) for kind in named], "else")}
    for operation in operations:
        if operation not in needed:
            columns[f"operation-{operation}"] = granted(f"operation-{operation}", [(operation, kind) for kind in (*named, USER, CLUSTER)])
    for index in range(len(row.needs)) if len(row.needs) > 1 else ():
        columns[f"without-{index}"] = granted(f"without-{index}", row.needs[:index] + row.needs[index + 1:])
    if is_newest and row.needs:
        columns["denied"] = granted("denied", [(ALL, kind) for _, kind in row.needs]) + granted("denied", row.needs[:1], permission=DENY)
    return columns | {"right": granted("right", row.needs)}


def _look(s: Things) -> None:
    s.t.send("Metadata", {"Topics": s.listed("Name"), "AllowAutoTopicCreation": False})
    s.t.send("ListOffsets", s.each(lambda topic: bodies.list_offsets(topic, [0], bodies.LATEST)))
    s.t.send("ListOffsets", s.each(lambda topic: bodies.list_offsets(topic, [0], bodies.EARLIEST)))
    s.t.send("DescribeConfigs", {"Resources": s.listed("ResourceName", ResourceType=bodies.TOPIC, ConfigurationKeys=["segment.ms"])})
    s.t.send("DescribeGroups", {"Groups": s.names})
    s.t.send("DescribeTransactions", {"TransactionalIds": s.names})
    for name in s.names:
        s.t.send("OffsetFetch", bodies.committed(name, None))


def _matrix(t: Talk, row: Row) -> None:
    every = Things(t, [t.topic("own"), t.topic("foreign")], [t.name("own"), t.name("foreign")])
    for topic in every.topics:
        t.fill(topic)
    row.prepare(every)
    columns = _columns(t, row)
    logins.prepare(t, map(t.name, columns), [each for acls in columns.values() for each in acls])
    own = replace(every, topics=every.topics[:1], names=every.names[:1])
    missing = [Topic(t.name(f"{name}-missing"), UUID(int=number)) for number, name in ((7, "own"), (8, "foreign"))]
    # In a share session Kafka fails on a topic id that it does not know.
    topics = every.topics + ([] if row.api in (shares.FETCH, shares.ACKNOWLEDGE) else missing)
    mixed = replace(every, topics=topics, names=every.names + [topic.name for topic in missing])

    def send(column: str, user: str, things: Things) -> Message:
        note(t, "column", column)
        connection, end = logins.login(t, t.name(user)), time.monotonic() + talk.WAIT_SECONDS
        body = row.body(replace(things, asker=column, connection=connection))
        answer = t.send(row.api, body, on=connection)
        while row.name == "Metadata,creating" and BEING_MADE & set(codes(answer)) and time.monotonic() < end:
            t.transcript.pop()
            t.pause(0.02)
            answer = t.send(row.api, body, on=connection)
        return answer

    answers = {column: send(column, column, own) for column in columns if column != "right"}
    is_looking = "denied" in columns
    if is_looking:
        _look(own)
    if any(kind != CLUSTER for _, kind in row.needs) and row.body(replace(mixed, asker="probe")) != row.body(replace(own, asker="probe")):
        send("mixed", "right", mixed)
        # Kafka's broker learns a little later what was done.
        t.settle()
        if is_looking:
            _look(replace(every, topics=every.topics[1:], names=every.names[1:]))
    answers["right"] = send("right", "right", own)
    if t.target.kind == "kafka" and row.needs:
        if answers["none"] == answers["right"] or REFUSALS & set(codes(answers["right"])) and row.name not in STILL_REFUSED:
            raise Unready(f"these are not the ACLs that Kafka wants: {answers['right']}")


for _row in ROWS:
    sequence(f"authorization.matrix[{_row.name}]", api=_row.api, versions=_row.versions or VERSIONS)(lambda t, row=_row: _matrix(t, row))


@sequence("authorization.every_api")
def every_api(t: Talk) -> None:
    """The matrix has a row for each API that Kafka, or this broker, advertises."""
    own = {t.target.schemas.api(each["ApiKey"]) for each in t.ask("ApiVersions", {}, 2)["ApiKeys"]}
    if lacking := (own | set(t.target.versions)) - UNSERVED - {row.api for row in ROWS}:
        raise Unready(f"needs.py has no row for {sorted(lacking)}")
    note(t, "rows", len(ROWS))


@sequence("authorization.taken_away", api="Fetch", versions=(12, 18))
def taken_away(t: Talk) -> None:
    """An ACL that goes or comes counts on a connection that is open, and in its fetch session."""
    topic, user = t.topic(), t.name("user")
    t.fill(topic)
    allowed = [acl(user, READ, TOPIC, topic.name)]
    logins.prepare(t, [user], allowed)
    connection = logins.login(t, user)
    session = t.send("Fetch", bodies.fetch(topic, {0: 0}, epoch=0), on=connection)["SessionId"]
    t.ask("DeleteAcls", {"Filters": [logins.acls_of(user)]})
    t.settle()
    t.send("Fetch", bodies.fetch(session=session, epoch=1), on=connection)
    logins.prepare(t, [], allowed)
    t.send("Fetch", bodies.fetch(session=session, epoch=2), on=connection)


@sequence("authorization.no_acks", api="Produce", versions=(3, 13))
def no_acks(t: Talk) -> None:
    """A producer that wants no answer learns of a refusal by the end of its connection."""
    topic, user = t.topic(), t.name("user")
    logins.prepare(t, [user])
    t.send("Produce", bodies.produce(topic, 0, batch.build(1), acks=0), on=logins.login(t, user))
    t.send("ListOffsets", bodies.list_offsets(topic, [0], bodies.LATEST))


@sequence("authorization.regex")
def regex(t: Talk) -> None:
    """A regular expression finds only the topics that the member may describe."""
    own, _, user, name = t.topic("own"), t.topic("foreign"), t.name("user"), consumers.group(t)
    logins.prepare(t, [user], [acl(user, READ, GROUP, name), acl(user, DESCRIBE, TOPIC, own.name)])
    connection, member = logins.login(t, user), Consumer(t, name, "a")
    body = member.joining(SubscribedTopicRegex=t.prefix.replace(".", "[.]") + ".*")

    def beat() -> Answer:
        nonlocal body
        answer = t.send(consumers.HEARTBEAT, body, on=connection)
        body = member.body(MemberEpoch=answer["MemberEpoch"])
        return answer

    answer = shares.until(t, beat, lambda answer: answer["Assignment"] and answer["Assignment"]["TopicPartitions"])
    t.transcript.pop()
    note(t, "own", [each["TopicId"] == own.id for each in answer["Assignment"]["TopicPartitions"]])


@sequence("authorization.producer_id", cases={
    "literal": [("t", LITERAL, ALLOW)], "all": [("*", LITERAL, ALLOW)], "denied": [("t", LITERAL, ALLOW), ("t", LITERAL, DENY)],
    "denied_by_prefix": [("tt", LITERAL, ALLOW), ("ttt", PREFIXED, ALLOW), ("t", PREFIXED, DENY)],
    "part_denied": [("t", PREFIXED, ALLOW), ("tt", PREFIXED, DENY), ("t", LITERAL, DENY)],
    "all_denied": [("t", LITERAL, ALLOW), ("*", LITERAL, DENY)], "all_but_some": [("*", LITERAL, ALLOW), ("t", PREFIXED, DENY)]})
def producer_id(t: Talk, rules: list[tuple[str, int, int]]) -> None:
    """An idempotent producer needs some topic that it may write."""
    user = t.name("user")
    logins.prepare(t, [user], [acl(user, WRITE, TOPIC, *rule) for rule in rules])
    t.send("InitProducerId", {"TransactionalId": None, "ProducerId": -1, "ProducerEpoch": -1}, on=logins.login(t, user))
