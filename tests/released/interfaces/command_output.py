"""The exit status and the JSON fields of every command that prints JSON."""

from collections.abc import Iterator

from brokers import Broker, cluster
from harness import AUTHORIZER, Sandbox, wait_for

from . import shapes, workload

# Each script runs in order: later lines use what earlier ones created. The user is deleted late, so that backups have a note.
RUNNING = """
topic create spare --config min.insync.replicas=2
topic list
topic describe orders
topic alter spare --set retention.ms=1000000
topic add-partitions spare --add 1
cluster
cluster --apis
cluster status
cluster health
cluster health --ready --admin {admin}
doctor --admin {admin} --data-dir data
debug bundle bundle.tar.gz --admin {admin} --data-dir data
topic delete spare --yes
topic delete absent --yes --if-exists
produce orders
consume orders -e
config set retention.ms=7200000 --topic orders
config list --topic orders --docs
config get retention.ms --topic orders
group list
group describe billing
group describe workers
group reset idle --topic orders --to-earliest --execute
group reset idle --topic orders --to-latest
group delete idle absent --yes
transaction list
transaction describe tx
transaction find-hanging
transaction abort tx --yes
user add ann
user passwd ann
user list
acl allow ann read topic:orders
acl deny ann write topic:orders
acl list
acl check ann read topic:orders
acl check ann write topic:orders
acl remove --user ann --yes
quota set producer_byte_rate=10MB --user ann --client-id app
quota set connection_creation_rate=1000 --default-ip
quota list
quota remove --user ann --client-id app
kv scan users
kv scan users --count
kv scan users --where "city = 'Oslo'" --explain
kv find users tea
kv stats users
profile list
backup backups
backup backups --keep 1
backup backups --full
backup list backups
backup verify backups
backup prune backups --keep 1
restore backups --data-dir restored
user delete ann --yes
bench produce --seconds 1 --max-mib 1 --partitions 1
link create old --bootstrap {source} --topics remote --groups *
"""
LINKED = """
link status old
link list
link alter old --max-rate 10MB
link promote old --yes --force
link delete old
"""
STOPPED = """
log verify data
log dump data/orders-0 --records
log dump data/ledger-0 --records
log dump data/__consumer_offsets-0 --decode
log dump data/__transaction_state-0 --decode
"""
CLUSTER = """
cluster status
cluster upgrade --dry-run
cluster drain 3 --dry-run
cluster replicate --replication-factor 3
cluster drain 3 --undo
"""
DEGRADED = """
cluster status
cluster health
cluster recover
cluster replace 3 --yes
"""


def observe(sandbox: Sandbox) -> Iterator[str]:
    broker = Broker(sandbox, *workload.SMALL, *AUTHORIZER).ready()
    workload.fill(broker)
    workload.join_group(broker)
    workload.open_transaction(broker)
    broker.weir(f"profile add local -b {broker.address} --timeout 10")
    yield from _script(broker, RUNNING, source=workload.link_source(broker))
    wait_for("the link to catch up", lambda: '"lag": 0' in broker.weir("link status old --output json", check=False).stdout)
    yield from _script(broker, LINKED)
    broker.stop()
    yield from _script(broker, STOPPED)
    # Weir stores Kafka's metadata records, so this file is all that its directory lacks to pass for Kafka's.
    (sandbox.folder / "data/meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id={'A' * 22}\n")
    yield from _script(broker, "adopt data --data-dir adopted --accept-loss")
    nodes = cluster(sandbox, *workload.SMALL)
    nodes[0].weir("topic create orders --partitions 3 --replication-factor 1")
    yield from (f"three nodes, {entry}" for entry in _script(nodes[0], CLUSTER))
    nodes[0].weir("topic create unreplicated --partitions 3 --replication-factor 1")
    nodes[2].stop()
    fenced = "fencing a broker after"
    wait_for("node 3 to be fenced", lambda: any(fenced in node.log.read_text(errors="replace") for node in nodes[:2]))
    yield from (f"one node down, {entry}" for entry in _script(nodes[0], DEGRADED))
    for node in nodes:
        node.process.kill()
        node.process.wait()
    yield from _script(nodes[0], "cluster recover --data-dir cluster/1")


def _script(broker: Broker, script: str, **values: str) -> Iterator[str]:
    for line in script.strip().splitlines():
        result = broker.weir(line.format(admin=broker.admin, **values) + " --output json", "record\n", check=False)
        yield f"{line}: exit status {result.returncode}"
        yield from shapes.of_text(line, result.stdout)
