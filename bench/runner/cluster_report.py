"""bench/CLUSTER.md: the targets and what was found, each group with its method, and the machine."""

from . import commits, headlines, method, metrics, published, report, table
from .cluster_rows import ALONE, GROUPS
from .results import Result
from .row import OTHER, Group
from .rows import CACHING
from .summary import Summary

SETUP = """Three brokers of Apache Kafka {kafka} and three of Weir {weir}, on one machine with {cores} cores that they share with
the load. Topics have three replicas and `min.insync.replicas=2`, and producers ask for acks=all. Kafka
answers when all replicas in sync have a batch in the page cache; Weir when a majority has synced it. In the groups on the disk the
three brokers share one disk; in the others the data is on a tmpfs. There is no network in these figures: they say what replication
costs in CPU and syncs, not what three machines do."""

METHODS = {
    "disk-warm": """Records of 1 KB to six partitions, as fast as the tool sends with its defaults, from one JVM that is kept for all
        runs. Each run is sized by that cluster's previous rate. Synced Kafka has the topic setting `flush.messages=1`, and unsynced
        Weir `write.caching=true`.""",
    "disk-perf": """Records of 100 B and 1 KB to six partitions, as fast as the tool sends with its defaults. Its JVM starts cold each
        time, and takes its share of the cores. The last column is bytes written to the device for each byte that a replica
        received, including what was still in the page cache when the load ended.""",
    "produce": """Six partitions, each request to its leader. `16k` and `1m` are batches of 16 KB and 1 MB of records of 1 KB, on six
        connections with eight and two requests in flight on each; `one-64x1` is one record of 100 B a request on 64 connections.
        The last column is what the broker with the least data had when the load ended, of what the one with the most had.""",
    "tenth": """Batches of 16 KB at a tenth of Kafka's rate in `produce/16k`, the same rate for all. Latencies count from when a
        request was due.""",
    "perf": "The loads of `disk-perf`, with the data on a tmpfs.",
    "catch-up": """A partition with two replicas, filled with batches of 256 KB, is given a third by AlterPartitionReassignments. The
        time runs from that request until Metadata names the replica as in sync. Another topic on the same brokers takes 500 records
        of 1 KB a second: its p99 during that time stands beside the one just before.""",
    "failover": """The broker that leads the first of six partitions gets SIGKILL with requests in flight. The time runs until each
        partition has answered a new record. The client is `weir-bench`, which asks for the leaders and tries again every 100 ms;
        clients whose backoff grows may take longer. Brokers have their default timeouts. The killed one is back and in sync before
        the next kill. Of fewer than 100 kills the p99 is the slowest.""",
    "idle": """One topic of 3,000 empty partitions, from three seconds after all replicas are in sync, on the brokers that served the
        rows above. CPU, in percent of one core, and memory are those of the broker that uses most.""",
    "alone": """What the cluster's code costs a broker without peers: four partitions of one replica, acks=all. *Weir, other* is
        `{other}`. A difference of a tenth counts as noise.""",
}

METHOD = """The clusters run at the same time and take turns under the same load, in an order that is reversed each round. All figures
of a row are of one run. Kafka has the flags of its start script, each node is broker and controller, and it is warmed for one to two
minutes on each medium that has a load, and on the disk by 30 discarded runs of ProducerPerformance; its rates may still be rising then, which favours Weir. Figures are medians over the rounds, with the lowest and the highest beside the rate. Unless said otherwise, CPU (user and
system) and memory (RssAnon) are sums over the brokers; MB are 10⁶ bytes of values, counted once. [README.md](README.md#a-cluster)
says how to repeat it."""


def newest(results: list[Result]) -> list[Result]:
    """The commit that was measured last, and of each row its newest run alone: no ratio is of figures from different minutes."""
    results = commits.newest(results) if results else []
    runs = {result.row: result.run for result in sorted(results, key=lambda result: result.run)}
    return [result for result in results if result.run == runs[result.row]]


def text(results: list[Result], machine: dict[str, str], is_in_headline: bool = False) -> str:
    """The report on what `newest` has taken."""
    summary = Summary(results)
    setup = SETUP.format(kafka=machine.get("Apache Kafka", ""), weir=machine.get("Weir", ""), cores=machine.get("cores", "?"))
    parts = ["# A cluster of Weir beside one of Apache Kafka", report.filled(setup), "## Targets", targets(summary),
             *(_group(group, results, summary, machine, is_in_headline) for group in (*GROUPS, ALONE)),
             "## How it was measured", report.filled(METHOD), method.circumstances(results, summary, machine, (*GROUPS, ALONE))]
    return "\n\n".join(filter(None, parts)) + "\n"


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
    header = ["row", "to reach", "Kafka, or the other", "Weir"]
    if any(summary.has(row, CACHING) for row in summary.rows()):
        header.append("Weir, caching")
    return table.render(header, [line[:len(header)] for line in lines])


def _group(group: Group, results: list[Result], summary: Summary, machine: dict[str, str], is_in_headline: bool) -> str:
    own = [result for result in results if result.row in map(group.id, group.rows)]
    if not own:
        return ""
    how = METHODS[group.name].format(other=machine.get(OTHER, "another build"))
    is_elsewhere = is_in_headline and any(row == own[0].row for row, _ in headlines.shown(summary))
    figures = "See the first table of [RESULTS.md](RESULTS.md)." if is_elsewhere else table.group(group, summary, {})
    refused = [f"- `{result.row}`, {table.SERVERS[result.server]}, round {result.round}: {result.load['errors']:,} requests "
               f"were refused, the last with error {result.load['error_code']}" for result in own if result.load.get("errors")]
    return "\n\n".join(filter(None, [f"## {group.title}", report.filled(f"{how} Commit `{own[0].commit}`, {report.rounds(group, summary)}:"),
                                     figures, "\n".join(refused)]))
