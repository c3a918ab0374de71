"""The end of the report: how it was measured, on what, and what its marks mean."""

from . import rows, table
from .results import Result
from .row import Group
from .summary import Summary

METHOD = """\
## Method

In each round the servers run the same load one at a time, and the order changes between rounds. Kafka runs from its
published jars with its default settings and the JVM flags of its start script. Before the perf tools and the keyed
load, it serves short, discarded runs of the same load until its rate has levelled off and its JIT compilers use less
than 5 % of its CPU time, or until a time limit. Before other loads it is warmed for up to 36 s. Each table states the
number and the measured length of its rounds; a round ends early if it would fill the disk. "In memory" means on
tmpfs. [README.md](README.md) explains how to reproduce the results; `--only GROUP/ROW` selects a single row.

Figures are medians over the rounds; rates also show the minimum and maximum. CPU is the server's user and system time,
per request or per 10⁹ bytes of record values. A MB is 10⁶ bytes, and memory is RssAnon. If client and broker together
saturate the cores, the rate reflects how they share them, and the CPU column shows the broker's cost.

*Written/received* is the bytes written to the block device for each byte of record batches received. The filesystem is
synced before and after each load, so it includes what a broker left in the page cache. That last sync is not part of the
rate. In tables with *writeback CPU %*, the CPU of every server includes that share: the time of the kernel's worker and
journal threads during the load, and of the last sync."""

SERVERS = {
    "weir": "*Weir* uses its default settings: it acknowledges acks=all after the sync.",
    "weir-caching": "*Weir, caching* has `write.caching=true`: like Kafka, it acknowledges once the data is in the page "
                    "cache.",
    "weir-encrypted": "*Weir, encrypted* has `weir.encryption.key.file`: its files are encrypted, and a fetch cannot use `sendfile`.",
    "floor": "The *floor* is a minimal server that only validates, writes and responds. It shows the baseline cost "
             "of any broker on this machine. It never syncs.",
    "floor-durable": "The *durable floor* is a minimal server that acknowledges after one `O_DIRECT | O_DSYNC` write per commit round. "
                     "It serves consumers from memory and writes its logs in the background. It has no recovery, replication, "
                     "idempotence or limits.",
    "redis": "*Redis* has `appendonly yes` and `appendfsync always`: like Weir, it replies after the sync.",
}
MACHINE = ("processor", "cores", "memory", "kernel", "disk", "Java", "Redis")


def text(results: list[Result], summary: Summary, machine: dict[str, str], doubts: dict[tuple[str, str], str]) -> str:
    """All of it; what there is nothing to say about is left out."""
    return "\n\n".join(filter(None, [METHOD, warm_up_warning(summary), _marks(results, doubts), circumstances(results, summary, machine, rows.GROUPS)]))


def warm_up_warning(summary: Summary) -> str:
    """Empty if every warm-up ran until Kafka's rate had levelled off."""
    found = ", ".join(f"`{row}`" for row in summary.still_warming())
    return f"**Kafka's warm-up ended before its rate had levelled off, which favours Weir**, in {found}." if found else ""


def circumstances(results: list[Result], summary: Summary, machine: dict[str, str], groups: tuple[Group, ...]) -> str:
    """The machine, what it does without a broker, and the measurements that failed."""
    return "\n\n".join(filter(None, [_machine(results, machine), _probes(results, groups), _errors(summary)]))


def _marks(results: list[Result], doubts: dict[tuple[str, str], str]) -> str:
    shown = {result.server for result in results}
    lines = [f"- {meaning}" for server, meaning in SERVERS.items() if server in shown]
    if doubts:
        lines.append("- † marks a suspect result: more than 20 % worse than the server's reference result on a similar, "
                     "otherwise idle machine.")
        lines += [f"  - `{row}`, {table.SERVERS[server]}: {said}" for (row, server), said in doubts.items()]
    return "\n".join(["## Legend", "", *lines]) if lines else ""


def _machine(results: list[Result], machine: dict[str, str]) -> str:
    begun = sorted({result.run for result in results})
    lines = [[name, machine[name]] for name in MACHINE if name in machine]
    lines.append(["measured", begun[0] if len(begun) == 1 else f"{begun[0]} to {begun[-1]}"])
    return "\n".join(["## Test machine", "", table.render(["", ""], lines)])


def _probes(results: list[Result], groups: tuple[Group, ...]) -> str:
    """What the machine could do without a broker, lowest to highest."""
    seen: dict[tuple[str, str, str], list[float]] = {}
    media = {group.name: group.medium for group in groups}
    for result in results:
        medium = media.get(result.row.partition("/")[0])
        for kind, found in result.probes.items():
            for field, value in found.items():
                if medium and field != "time" and isinstance(value, (int, float)):
                    seen.setdefault((medium, kind, field), []).append(value)
    if not seen:
        return ""
    lines = [[medium, kind, field.replace("_", " "), f"{min(values):.3g}", f"{sorted(values)[len(values) // 2]:.3g}",
              f"{max(values):.3g}"] for (medium, kind, field), values in seen.items()]
    return "\n".join(["## Hardware baselines", "", table.render(
        ["medium", "probe", "metric", "min", "median", "max"], lines, left=3)])


def _errors(summary: Summary) -> str:
    lines = [f"- `{error.row}`, {table.SERVERS[error.server]}, round {error.round}: {error.error.splitlines()[0]}"
             for error in summary.errors]
    return "\n".join(["## Failed measurements", "", *lines]) if lines else ""
