"""Gives a broker something to report: topics, tables, views, groups, a transaction and a link."""

from brokers import Broker
from harness import binary, wait_for

# Fewer internal partitions keep the setup short.
SMALL = (
    "--set=offsets.topic.num.partitions=1",
    "--set=transaction.state.log.num.partitions=1",
    "--set=share.coordinator.state.topic.num.partitions=1",
    "--set=group.initial.rebalance.delay.ms=0",
)
TIERED = (
    "--set=remote.log.storage.system.enable=true",
    "--set=weir.remote.store=store",
    "--set=remote.log.manager.task.interval.ms=200",
    "--set=log.retention.check.interval.ms=200",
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


def create_view(broker: Broker) -> None:
    """Creates the table `mixed` and its view `latest`. Each has one row and skips one record."""
    broker.weir("topic create mixed --config cleanup.policy=compact")
    broker.weir("produce mixed -K :", 'a:{"n":1}\nb:not JSON\n')
    broker.weir("topic alter mixed --set kv.enable=true --yes")
    broker.weir("kv get mixed a")
    broker.weir("view create latest --from mixed --format json --index n --on-error skip")
    broker.weir("view wait latest")


def tier_topic(broker: Broker, name: str = "cold") -> None:
    """Creates a topic with one record that is only in the remote store. The broker needs `TIERED`."""
    broker.weir(f"topic create {name} --config remote.storage.enable=true --config local.retention.ms=1")
    broker.weir(f"produce {name}", "record\n")
    wait_for("an upload", lambda: '"local_start_offset": 1' in broker.weir(f"topic describe {name} --output json").stdout)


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
