"""Gives a broker something to report: topics, a table, groups, a transaction and a link."""

from brokers import Broker
from harness import binary, wait_for

# Fewer internal partitions keep the setup short.
SMALL = (
    "--set=offsets.topic.num.partitions=1",
    "--set=transaction.state.log.num.partitions=1",
    "--set=share.coordinator.state.topic.num.partitions=1",
    "--set=group.initial.rebalance.delay.ms=0",
)


def fill(broker: Broker) -> None:
    broker.weir("topic create orders --config retention.ms=3600000")
    broker.weir("produce orders -K : -H source=test", 'a:{"n":1}\nb:two\n')
    broker.weir("group reset billing --topic orders --to-earliest --execute")
    broker.weir("group reset workers --share --topic orders --to-earliest --execute")
    broker.weir("""kv put users ana '{"city":"Oslo","age":31,"mail":"a","bio":"likes tea"}' --ttl 1d""")
    broker.weir("""kv put users bo '{"city":"Oslo","age":44,"mail":"b","bio":"likes rust"}'""")
    for index in ("city", "mail:unique", "bio:text"):
        broker.weir(f"kv add-index users {index}")


def join_group(broker: Broker) -> None:
    """Leaves a consumer running in the group `billing`."""
    broker.sandbox.spawn(binary(), "consume", "orders", "-b", broker.address, "--group=billing")
    wait_for("an assignment", lambda: any(it["partitions"] for it in broker.json("group describe billing")[0]["members"]))


def open_transaction(broker: Broker) -> None:
    """Leaves the transaction `tx` open at offset 0 of `ledger`."""
    broker.weir("topic create ledger")
    settings = ["-Xtransactional.id=tx", "-Xtransaction.timeout.ms=600000"]
    producer, _ = broker.sandbox.spawn("kcat", "-P", "-b", broker.address, "-t", "ledger", "-p", "0", *settings)
    assert producer.stdin
    # One record, and an unfinished line that fills kcat's read buffer.
    producer.stdin.write(b"record\n" + b"x" * 8192)
    wait_for("a transactional record", lambda: broker.weir("consume ledger -e --read-uncommitted").stdout)


def link_source(broker: Broker) -> str:
    """Starts another broker with the topic `remote` and a group, and returns its address."""
    source = Broker(broker.sandbox, "--data-dir=source", *SMALL).ready()
    source.weir("produce remote --create", "record\n")
    source.weir("group reset remote-readers --topic remote --to-latest --execute")
    return source.address
