"""bench/CLUSTER.md: the targets and what was found, each group with its method, and the machine."""

from . import commits, method, metrics, published, reference, report, table
from .cluster_rows import ALONE, GROUPS
from .results import Result
from .row import OTHER, Group
from .rows import CACHING
from .summary import Summary

SETUP = """Three Apache Kafka {kafka} brokers and three Weir {weir} brokers run on one machine and share its {cores} cores with
the load generator. Topics have three replicas and `min.insync.replicas=2`, and producers use acks=all. Kafka acknowledges a batch
once all in-sync replicas have it in the page cache, and Weir once a majority has synced it. In the on-disk groups the three brokers
share one disk; the other groups use tmpfs. No real network is involved, so the results show the CPU and sync cost of replication,
not the performance of three machines."""

METHODS = {
    "disk-warm": """Records of 1 KB to six partitions, unthrottled, with the tool's defaults, from one JVM that is reused for all
        runs. Each run is sized by that cluster's previous rate. Synced Kafka has the topic setting `flush.messages=1`, and unsynced
        Weir `write.caching=true`.""",
    "disk-perf": """Records of 100 B and 1 KB to six partitions, unthrottled, with the tool's defaults. Its JVM starts cold each
        time, and competes for the cores. The last column is bytes written to the device for each byte that a replica
        received, including what was still in the page cache when the load ended.""",
    "disk-keyed": """`weir-bench keyed` with 50 producers and 10 consumers over 100 partitions, at full rate. Each has one connection
        per leader. A producer draws 16 records of 1 KB with random keys and sends each leader its share in one request, with up to five
        in flight per leader. The rate counts consumed records, and latency runs from a record's send until it is consumed.""",
    "produce": """Six partitions, with each request sent to the partition's leader. `16k` and `1m` are batches of 16 KB and 1 MB of records of 1 KB, on six
        connections with eight and two requests in flight on each; `one-64x1` is one record of 100 B per request on 64 connections.
        The last column is the smallest broker's data size as a percentage of the largest's when the load ended.""",
    "tenth": """Batches of 16 KB at a tenth of Kafka's rate in `produce/16k`, the same for all servers. Latency is measured from each
        request's scheduled send time.""",
    "perf": "The loads of `disk-perf`, with the data on a tmpfs.",
    "catch-up": """A partition with two replicas, filled with batches of 256 KB, is given a third by AlterPartitionReassignments. The
        time runs from that request until Metadata reports the replica as in sync. Another topic on the same brokers receives 500 records
        of 1 KB per second; its p99 during the catch-up is compared with its p99 just before.""",
    "failover": """The broker that leads the first of six partitions gets SIGKILL with requests in flight. Failover ends when every
        partition has acknowledged a new record. The client is `weir-bench`, which refreshes metadata and retries every 100 ms, and gives
        up a connection attempt after 100 ms; clients with exponential backoff may take longer. Brokers use their default timeouts. The
        killed broker is restarted and in sync before the next kill. With fewer than 100 kills, the p99 equals the maximum.""",
    "idle": """One topic of 3,000 empty partitions, measured from three seconds after all replicas are in sync, on the brokers that served the
        rows above. CPU, in percent of one core, and memory are the maximum over the brokers.""",
    "alone": """The overhead of the cluster code on a standalone broker: four partitions of one replica, acks=all. *Weir, other* is
        `{other}`. A difference of a tenth counts as noise.""",
}

METHOD = """The clusters stay up together and run the same load one at a time, in an order that is reversed each round. All figures
in a row come from one run. Kafka uses the JVM flags of its start script, and each node is both broker and controller. On disk it is
warmed with each row's own load until its rate levels off, and in memory for up to two minutes.
Figures are medians over the rounds; rates also show the minimum and maximum. Unless noted, CPU (user and system) and memory (RssAnon)
are sums over the brokers. On disk, CPU includes the kernel's writeback. A MB is 10⁶ bytes of record values, not counting replication. [README.md](README.md#clusters) explains how to
reproduce the results."""


def newest(results: list[Result]) -> list[Result]:
    """The commit that was measured last, and of each row its newest run alone: no ratio is of figures from different minutes."""
    results = commits.newest(results) if results else []
    runs = {result.row: result.run for result in sorted(results, key=lambda result: result.run)}
    return [result for result in results if result.run == runs[result.row]]


def text(results: list[Result], machine: dict[str, str]) -> str:
    """The report on what `newest` has taken."""
    summary = Summary(results)
    setup = SETUP.format(kafka=machine.get("Apache Kafka", ""), weir=machine.get("Weir", ""), cores=machine.get("cores", "?"))
    parts = ["# Weir compared with Apache Kafka: three brokers", report.filled(setup), _suspect(summary),
             "## Targets", targets(summary),
             *(_group(group, results, summary, machine) for group in (*GROUPS, ALONE)),
             "## Method", report.filled(METHOD), method.warm_up_warning(summary), method.circumstances(results, summary, machine, (*GROUPS, ALONE))]
    return "\n\n".join(filter(None, parts)) + "\n"


def _suspect(summary: Summary) -> str:
    """A busy host slows three JVMs more than it slows Weir, which inflates the ratios."""
    found = [f"`{row}`, {table.SERVERS[server]}: {text}" for (row, server), text in reference.doubts(summary).items()]
    return report.filled(f"**This run is suspect; repeat it on an idle machine.** {'; '.join(found)}.") if found else ""


def targets(summary: Summary) -> str:
    """A line for each target of a row that was measured or is to be published."""
    lines = []
    for group in (*GROUPS, ALONE):
        for row in group.rows:
            id_ = group.id(row)
            if id_ not in published.CLUSTER_ROWS and id_ not in summary.rows():
                continue
            found: dict[tuple[str, str], dict[str, str]] = {}
            for target in row.targets:
                verdict = str(target.check(summary, id_)).partition(": ")[2]
                found.setdefault((str(target), target.metric), {})[target.server] = verdict
            for (wanted, metric), verdicts in found.items():
                beside = summary.median(id_, OTHER if group is ALONE else "kafka", metric)
                lines.append([id_, wanted, metrics.show(metric, beside), verdicts["weir"], verdicts.get(CACHING, "")])
    header = ["row", "target", "Kafka or other build", "Weir"]
    if any(summary.has(row, CACHING) for row in summary.rows()):
        header.append("Weir, caching")
    return table.render(header, [line[:len(header)] for line in lines])


def _group(group: Group, results: list[Result], summary: Summary, machine: dict[str, str]) -> str:
    own = [result for result in results if result.row in map(group.id, group.rows)]
    if not own:
        return ""
    how = METHODS[group.name].format(other=machine.get(OTHER, "another build"))
    refused = [f"- `{result.row}`, {table.SERVERS[result.server]}, round {result.round}: {result.load['errors']:,} requests "
               f"were rejected, the last with error {result.load['error_code']}" for result in own if result.load.get("errors")]
    return "\n\n".join(filter(None, [f"## {group.title}", report.filled(f"{how} Commit `{own[0].commit}`, {report.rounds(group, summary)}:"),
                                     table.group(group, summary, {}), "\n".join(refused)]))
