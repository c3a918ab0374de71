"""Two members of a share group that take and acknowledge at random. `WEIR_SHARE_WALKS` says how often, each time from another seed."""

import os
import random

from .. import shares
from ..consumers import note
from ..sequence import sequence
from ..shares import ACCEPT, RECORD_LIMIT, REJECT, RELEASE, WHOLE_BATCHES, Session
from ..talk import Talk

WALKS = int(os.environ.get("WEIR_SHARE_WALKS", "2"))
STEPS = 40
DELIVERY_LIMIT = 5


@sequence("share_record.walks")
def walks(t: Talk) -> None:
    topics = [t.topic(str(seed)) for seed in range(WALKS)]
    group = shares.group(t, record_lock_duration_ms="60000")
    shares.Member(t, group, "a", compared=False).join(*topics).await_partitions(WALKS)
    for seed, topic in enumerate(topics):
        note(t, "seed", seed)
        _walk(t, random.Random(seed), [Session(t, group, topic, name).open() for name in "ab"])


def _walk(t: Talk, dice: random.Random, sessions: list[Session]) -> None:
    """A member fetches only when there is something for it, and until it has all of that."""
    end, free = 0, set[int]()
    held: dict[str, dict[int, int]] = {session.id: {} for session in sessions}
    for _ in range(STEPS):
        session = dice.choice(sessions)
        own = held[session.id]
        if own and dice.random() < 0.6:
            kinds = {offset: dice.choice((ACCEPT, REJECT, RELEASE, RELEASE, RELEASE)) for offset in sorted(own) if dice.random() < 0.8}
            session.acknowledge(*((offset, offset, kind) for offset, kind in kinds.items()))
            free |= {offset for offset, kind in kinds.items() if own.pop(offset) < DELIVERY_LIMIT and kind == RELEASE}
        elif free and dice.random() < 0.8:
            own |= session.gather(len(free), MaxRecords=dice.choice((1, 3, 500)), ShareAcquireMode=dice.choice((WHOLE_BATCHES, RECORD_LIMIT)))
            free.clear()
        else:
            count = dice.randint(1, 5)
            t.fill(session.topic, count=count)
            free |= set(range(end, end + count))
            end += count
    sessions[0].stored(end)
