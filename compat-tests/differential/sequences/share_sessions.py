"""Sessions of ShareFetch and ShareAcknowledge: their epochs, their partitions, their end."""

from typing import Any
from uuid import UUID

from .. import shares
from ..bodies import Topic
from ..sequence import sequence
from ..shares import ACCEPT, ACKNOWLEDGE, CLOSE, FETCH, OPEN, RELEASE, RENEWING, Session, named
from ..talk import Talk


@sequence("share_session.epochs", api=FETCH)
def epochs(t: Talk) -> None:
    """Each epoch in each request: before there is a session, in it, and after it."""
    session = shares.queue(t, 1)
    for stage in ("before", "open", "closed"):
        if stage == "open":
            session.take()
            session.acknowledge((0, 0, ACCEPT))
        if stage == "closed":
            session.close()
        for epoch in (2**31 - 1, -2, -2**31, *((1, session.epoch - 1, session.epoch + 1) if stage == "open" else (1, CLOSE))):
            session.fetch(ShareSessionEpoch=epoch)
            session.acknowledge(ShareSessionEpoch=epoch)
        session.acknowledge(ShareSessionEpoch=OPEN)
        session.fetch((0, 0, ACCEPT), ShareSessionEpoch=OPEN)
        if stage == "open":
            session.fetch()
            session.acknowledge()
            session.acknowledge(Topics=[])


@sequence("share_session.names", api=FETCH)
def names(t: Talk) -> None:
    session = shares.queue(t, 1).open()
    faults: list[dict[str, Any]] = [{"GroupId": None}, {"MemberId": None}, {"MemberId": ""}, {"MemberId": "m" * 37}, {"MemberId": "b"},
                                    {"GroupId": ""}, {"GroupId": t.name("other")}]
    for fields in faults:
        session.fetch(**fields)
        session.acknowledge(**fields)
    session.other("m" * 36).take()


@sequence("share_session.unknown", api=FETCH)
def unknown(t: Talk) -> None:
    """Partitions that there are not."""
    session = shares.queue(t, 1)
    for index in (1, -1):
        other = session.other(str(index))
        other.take(Topics=[named(session.topic, {index: ()})])
        other.fetch(Topics=[])
        for api in (FETCH, ACKNOWLEDGE):
            other.send(api, Topics=[named(session.topic, {index: [(0, 0, ACCEPT)]})])
    session.open()
    for number in (0, 7):
        session.acknowledge(Topics=[named(Topic("", UUID(int=number)), {0: [(0, 0, ACCEPT)]})])


@sequence("share_session.unknown_topic", api=FETCH)
def unknown_topic(t: Talk) -> None:
    Session(t, t.name("g"), Topic("", UUID(int=7))).fetch()


@sequence("share_session.without_state", api=FETCH, versions="newest")
def without_state(t: Talk) -> None:
    """No coordinator has given the group this partition."""
    topic = t.topic()
    session = Session(t, shares.group(t), topic)
    session.take()
    session.acknowledge((0, 0, ACCEPT))


@sequence("share_session.partitions", api=FETCH)
def partitions(t: Talk) -> None:
    """A partition stays in the session until it is forgotten; what was taken of it can be acknowledged after that."""
    topic = t.topic(partitions=2)
    session = shares.session(t, topic, 2)
    for index in (0, 1):
        t.fill(topic, index, 2)
        session.take(Topics=[named(topic, {index: ()})])
    t.fill(topic, 0, 1)
    session.take(Topics=[])
    session.fetch(Topics=[], ForgottenTopicsData=[{"TopicId": topic.id, "Partitions": [0, 5]}])
    for index in (0, 1):
        t.fill(topic, index, 3)
    session.take(Topics=[])
    session.fetch(Topics=[])
    session.acknowledge(Topics=[named(topic, {0: [(0, 2, ACCEPT)], 1: [(0, 9, ACCEPT)]})])
    session.take()
    for index in (0, 1):
        t.fill(topic, index, 1)
    session.take(Topics=[])


@sequence("share_session.end", api=FETCH, cases=("acknowledge", "fetch", "disconnect"))
def end(t: Talk, how: str) -> None:
    """What a session still has is given to others."""
    session = shares.queue(t, 4)
    session.take()
    other = session.other().open()
    if how == "disconnect":
        session.connection.close()
    else:
        session.send(ACKNOWLEDGE if how == "acknowledge" else FETCH, [(0, 1, ACCEPT)], ShareSessionEpoch=CLOSE)
    other.take()
    Session(t, session.group, session.topic, epoch=1).fetch()


@sequence("share_session.opened_again", api=FETCH)
def opened_again(t: Talk) -> None:
    """A member keeps its records over a new session."""
    session = shares.queue(t, 3)
    session.take()
    session.open()
    session.other().fetch()
    session.acknowledge((0, 2, ACCEPT, RELEASE, ACCEPT))
    session.take()


@sequence("share_session.renewing_fetch", api=FETCH, versions=(2,))
def renewing_fetch(t: Talk) -> None:
    """It may ask for nothing, and gets nothing."""
    session = shares.queue(t, 2)
    session.take()
    t.fill(session.topic)
    for name in ("MaxWaitMs", "MinBytes", "MaxBytes", "MaxRecords"):
        session.fetch((0, 1, shares.RENEW), **RENEWING | {name: 1})
    session.fetch((0, 1, shares.RENEW, ACCEPT), **RENEWING)
    session.fetch(**RENEWING)
    session.stored(3)


@sequence("share_session.waits", api=FETCH)
def waits(t: Talk) -> None:
    """For as long as it is told, or until records come."""
    session = shares.queue(t, 1)
    session.take()
    session.fetch(MaxWaitMs=100)
    session.fetch(MaxWaitMs=-1)
    pending = t.post(FETCH, session.body(FETCH, MaxWaitMs=600_000), on=session.connection)
    t.pause(0.1)
    t.fill(session.topic, count=2)
    pending.answer()


@sequence("share_session.topic_deleted", api=FETCH, versions="newest")
def topic_deleted(t: Talk) -> None:
    session = shares.queue(t, 2)
    session.take()
    t.ask("DeleteTopics", {"TimeoutMs": 30_000, "Topics": [{"Name": session.topic.name}]})
    t.settle()
    session.acknowledge((0, 0, ACCEPT))
    session.close()


@sequence("limits.share_sessions", api=FETCH, versions="newest", alone=True)
def room(t: Talk) -> None:
    """The broker has room for two. One that is there may begin anew."""
    first = shares.queue(t).open()
    second, third = first.other("b").open(), first.other("c").open()
    second.open()
    first.close()
    third.open()
