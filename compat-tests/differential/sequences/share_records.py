"""What a share group is given, and what becomes of it: acknowledgements, deliveries, locks, limits, and where a group begins."""

from .. import batch, bodies, shares
from ..batch import BASE_TIMESTAMP, Record
from ..bodies import Topic
from ..consumers import note
from ..sequence import sequence
from ..shares import ACCEPT, ACKNOWLEDGE, FETCH, GAP, RECORD_LIMIT, REJECT, RELEASE, RENEW, RENEWING, WHOLE_BATCHES, Session
from ..talk import Talk
from ..transactional import Transactional

TYPES = {"gap": GAP, "accept": ACCEPT, "release": RELEASE, "reject": REJECT, "renew": RENEW}
# For a topic with records of several ages: Kafka reads no further than the end of a segment.
ONE_SEGMENT = {"segment.ms": str(2**50)}


def _acknowledge(session: Session, api: str, *acks: tuple[int, ...]) -> None:
    """In either request; a fetch takes nothing meanwhile."""
    renews = any(RENEW in each[2:] for each in acks)
    if api == FETCH:
        session.fetch(*acks, **RENEWING | {"IsRenewAck": renews})
    else:
        session.acknowledge(*acks, IsRenewAck=renews)


@sequence("share_record.states", api=ACKNOWLEDGE, cases={"alone": ACKNOWLEDGE, "in_fetch": FETCH})
def states(t: Talk, api: str) -> None:
    """Each type for a record in each state: 0 stays with another member; then accepted, rejected, a gap, released, never taken."""
    session = shares.queue(t, 1, 9)
    session.other().take(MaxRecords=1)
    session.take()
    t.fill(session.topic)
    _acknowledge(session, api, (1, 4, ACCEPT, REJECT, GAP, RELEASE))
    for own, kind in enumerate(TYPES.values(), 5):
        for offset in (0, 1, 2, 3, 4, 10, 99, own):
            _acknowledge(session, api, (offset, offset, kind))
    session.stored(11)
    session.take()


@sequence("share_record.malformed", api=ACKNOWLEDGE, cases={"alone": ACKNOWLEDGE, "in_fetch": FETCH})
def malformed(t: Talk, api: str) -> None:
    """One wrong batch undoes all of its partition."""
    session = shares.queue(t, 6)
    session.take()
    for acks in ([(3, 2, ACCEPT)], [(0, 1)], [(0, 2, ACCEPT, ACCEPT)], [(0, 0, ACCEPT, ACCEPT)], [(0, 0, 5)], [(0, 0, -1)],
                 [(0, 3, ACCEPT), (2, 4, ACCEPT)], [(0, 2, ACCEPT), (2, 4, ACCEPT)], [(3, 4, ACCEPT), (0, 1, ACCEPT)],
                 [(0, 6, ACCEPT)], [(0, 1, ACCEPT), (6, 6, ACCEPT)], [(0, 2**63 - 1, ACCEPT)], [(-2, -2, ACCEPT)], [(-1, -1, ACCEPT)],
                 [(-2**63, 2**63 - 1, ACCEPT, ACCEPT)]):
        _acknowledge(session, api, *acks)
    session.send(api, [(0, 0, RENEW)])
    session.stored(6)
    _acknowledge(session, api, (0, 1, ACCEPT), (2, 2, RELEASE), (4, 5, REJECT, RELEASE))
    session.stored(6)


@sequence("share_record.done_before", api=ACKNOWLEDGE)
def done_before(t: Talk) -> None:
    """What lies before the start offset may be acknowledged again, by anybody."""
    session = shares.queue(t, 3, 3)
    session.acknowledge((0, 0, ACCEPT))
    session.take(MaxRecords=3)
    session.acknowledge((0, 2, ACCEPT))
    other = session.other().open()
    for each in (session, other):
        each.acknowledge((0, 2, RELEASE))
        each.acknowledge((3, 3, ACCEPT))
    session.take()
    other.acknowledge((2, 4, ACCEPT))
    session.acknowledge((2, 4, ACCEPT))
    session.stored(6)


@sequence("share_record.flow", api=FETCH)
def flow(t: Talk) -> None:
    """As a client reads: each fetch accepts what the one before has brought."""
    session = shares.queue(t, 2)
    session.take()
    for first, codec in ((0, batch.GZIP), (2, batch.NONE), (4, batch.ZSTD)):
        t.fill(session.topic, count=2, codec=codec)
        session.fetch((first, first + 1, ACCEPT), MaxWaitMs=60_000)
        session.stored(8)
    session.close((6, 7, ACCEPT))
    session.lag()


@sequence("share_record.deliveries", api=FETCH, versions="newest", cases={"2": 2, "3": 3, "5": 5, "10": 10})
def deliveries(t: Talk, limit: int) -> None:
    """Records that come back often are given out in ever smaller portions, and at last not at all."""
    session = shares.queue(t, 8, delivery_count_limit=str(limit))
    left = 8 * limit
    while left > 0 and (taken := shares.acquired(session.take())):
        left -= len(taken)
        session.acknowledge(*((offset, offset, RELEASE) for offset in taken))
    session.fetch()
    session.stored(8)
    session.lag()


@sequence("share_record.lock_runs_out", api=FETCH, versions="newest")
def lock_runs_out(t: Talk) -> None:
    """It counts as a delivery; after the last one the records are done."""
    session = shares.queue(t, 3, record_lock_duration_ms="1000", delivery_count_limit="2")
    session.take()
    session.other().gather(3)
    t.ask_until(lambda answer: answer["Groups"][0]["Topics"][0]["Partitions"][0]["Lag"] == 0,
                shares.OFFSETS, shares.offsets_of(session.group, session.topic))
    session.fetch()
    session.stored(3)


@sequence("share_record.renewed_lock", api=FETCH, versions="newest")
def renewed_lock(t: Talk) -> None:
    """A renewed lock lasts as long as is set then; here that is shorter."""
    session = shares.queue(t, 4, record_lock_duration_ms="60000")
    session.take()
    shares.configure(t, session.group, record_lock_duration_ms="1000")
    session.acknowledge((1, 2, RENEW), IsRenewAck=True)
    session.other().gather(2)
    for offset in (1, 3):
        session.acknowledge((offset, offset, ACCEPT))


@sequence("share_record.renewal_is_off", api=FETCH, versions="newest")
def renewal_is_off(t: Talk) -> None:
    session = shares.queue(t, 2, renew_acknowledge_enable="false")
    session.take()
    for api in (FETCH, ACKNOWLEDGE):
        _acknowledge(session, api, (0, 1, RENEW))
        _acknowledge(session, api, (0, 1, ACCEPT, RENEW))
    session.acknowledge((0, 1, ACCEPT), IsRenewAck=True)


@sequence("share_record.max_records", api=FETCH, cases={"whole_batches": WHOLE_BATCHES, "record_limit": RECORD_LIMIT})
def max_records(t: Talk, mode: int) -> None:
    """Of new records, and of those that come back."""
    session = shares.queue(t, 4, 4, 4, 4, 4)
    for most in (1, 5, 2, 500):
        session.take(MaxRecords=most, ShareAcquireMode=mode)
    session.acknowledge((1, 2, RELEASE), (4, 15, RELEASE))
    for most in (1, 3, 500):
        session.take(MaxRecords=most, ShareAcquireMode=mode)


@sequence("share_record.batch_size", api=FETCH, cases={"whole_batches": WHOLE_BATCHES, "record_limit": RECORD_LIMIT})
def batch_size(t: Talk, mode: int) -> None:
    """What is acquired is cut into ranges where batches begin."""
    session = shares.queue(t, *[3] * 12)
    for size in (1, 3, 4, 9):
        session.take(MaxRecords=9, BatchSize=size, ShareAcquireMode=mode)


@sequence("share_record.odd_limits", api=FETCH, versions="newest")
def odd_limits(t: Talk) -> None:
    session = shares.queue(t, 2, 2, 2, 2)
    session.take(MaxBytes=1)
    for fields in ({"MaxRecords": 0}, {"MaxRecords": -1}, {"MaxBytes": 0}):
        session.fetch(**fields)
    session.take(MinBytes=1 << 19, MaxRecords=1)
    session.take(MinBytes=0, MaxRecords=1)
    session.fetch(ShareAcquireMode=2)


@sequence("share_record.scattered", api=FETCH, versions="newest")
def scattered(t: Talk) -> None:
    """Records come back that lie apart in one batch, and one is asked for."""
    session = shares.queue(t, 3)
    session.take()
    session.acknowledge((0, 2, RELEASE, ACCEPT, RELEASE))
    session.take(MaxRecords=1)


@sequence("share_record.max_locks", api=FETCH, versions="newest", cases={"whole_batches": WHOLE_BATCHES, "record_limit": RECORD_LIMIT})
def max_locks(t: Talk, mode: int) -> None:
    """No more than so many records from the start offset on are under way; those that come back are given out all the same."""
    session = shares.queue(t, 50, 50, 50, 50, partition_max_record_locks="100")
    session.take(ShareAcquireMode=mode)
    session.acknowledge((1, 98, ACCEPT), (99, 99, RELEASE))
    session.take(ShareAcquireMode=mode)
    session.fetch(ShareAcquireMode=mode)
    session.acknowledge((0, 0, ACCEPT), (99, 99, ACCEPT))
    session.take(ShareAcquireMode=mode)


@sequence("share_start.reset", cases={"earliest": "earliest", "latest": "latest", "day": "by_duration:P1D", "ages": "by_duration:P9000D"})
def reset(t: Talk, strategy: str) -> None:
    """Offset 0 is deleted, 1 is old, 2 is new; 3 comes after the first fetch."""
    topic = t.topic(configs=ONE_SEGMENT)
    for timestamp in (BASE_TIMESTAMP, BASE_TIMESTAMP, t.now - 1):
        t.fill(topic, base_timestamp=timestamp)
    _delete_before(t, topic, 1)
    session = shares.session(t, topic, auto_offset_reset=strategy)
    if strategy == "latest":
        session.fetch()
        # That is refused until the leader knows where the group begins.
        shares.until(t, lambda: session.acknowledge((0, 0, ACCEPT)), lambda answer: shares.parts(answer)[0]["ErrorCode"] == 0)
    t.fill(topic)
    session.take()


@sequence("share_start.deleted_records", cases=("new", "acquired", "released"))
def deleted_records(t: Talk, kind: str) -> None:
    """The log's start overtakes the group's, and stops within a batch."""
    session = shares.queue(t, 2, 2, 4)
    session.take(MaxRecords=2)
    if kind != "acquired":
        session.acknowledge((0, 1, ACCEPT if kind == "new" else RELEASE))
    _delete_before(t, session.topic, 5)
    session.take()
    session.acknowledge((0, 1, ACCEPT))
    session.acknowledge((5, 7, ACCEPT))
    session.stored(8)


def _delete_before(t: Talk, topic: Topic, offset: int) -> None:
    t.ask("DeleteRecords", {"Topics": [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}], "TimeoutMs": 30_000})


@sequence("share_start.compacted")
def compacted(t: Talk) -> None:
    """Offsets 1 and 3 to 5 have no records any more: one within a batch, and a whole batch."""
    topic = t.topic(configs={"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"})
    for keys, later in (("abc", 0), ("def", 0), ("bdef", 0), ("z", 60_000)):
        t.fill(topic, data=batch.build([Record(b"v", key.encode()) for key in keys], base_timestamp=BASE_TIMESTAMP + later))
    t.ask_until(lambda answer: len(batch.parse(answer["Responses"][0]["Partitions"][0]["Records"])[0]["Records"]) == 2,
                "Fetch", bodies.fetch(topic, {0: 0}))
    session = shares.session(t, topic)
    session.take(MaxRecords=7)
    session.acknowledge((0, 2, ACCEPT, GAP, ACCEPT), (3, 5, GAP), (6, 9, ACCEPT))
    session.stored(10)


@sequence("share_start.isolation", api=FETCH, versions="newest", cases=("read_committed", "read_uncommitted"))
def isolation(t: Talk, level: str) -> None:
    """Two records each, and a marker: committed, aborted, and open until the first fetch is over; then aborted, and a plain one."""
    topic = t.topic(configs=ONE_SEGMENT)
    producer = Transactional(t, t.name("x"), bumps=True, compared=False).init()
    for commits in (True, False):
        producer.write(topic, count=2)
        producer.end(commits)
    producer.write(topic, count=2)
    session = shares.session(t, topic, isolation_level=level)
    answer = session.take()
    first = shares.acquired(answer)
    note(t, "batches", [each["BaseOffset"] for each in batch.parse(shares.parts(answer)[0]["Records"]) if each["BaseOffset"] in first])
    session.fetch()
    producer.end(False)
    t.fill(topic)
    second = shares.acquired(session.take())
    session.acknowledge(*((offset, offset, GAP if offset in (2, 5, 8) else ACCEPT) for offset in first | second))
    session.lag()
