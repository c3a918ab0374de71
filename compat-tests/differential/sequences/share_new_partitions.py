"""Where a share group starts in partitions that are added to a topic which it reads."""

from .. import shares
from ..sequence import sequence
from ..talk import Talk


@sequence("share_start.added_partition")
def added_partition(t: Talk) -> None:
    """At offset 0, even with `latest`: records written before the group notices the partition are not skipped."""
    topic = t.topic()
    name = shares.group(t, auto_offset_reset="latest")
    member = shares.Member(t, name, "a", compared=False).join(topic).await_partitions(1)
    t.ask("CreatePartitions", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name, "Count": 2, "Assignments": None}]})
    t.lead(topic, 2)
    t.fill(topic, 1, count=3)
    t.settle()
    member.await_partitions(2)
    t.send(shares.OFFSETS, shares.offsets_of(name, topic, (0, 1)))
