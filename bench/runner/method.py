"""The end of the report: how it was measured, on what, and what its marks mean."""

from . import rows, table
from .results import Result
from .row import Group
from .summary import Summary

METHOD = """\
## How it was measured

Servers take turns under the same load, round by round, and the order changes with each. Kafka runs from its published
jars with the flags of its start script and its defaults, warmed on each medium for 9 to 12 times the length of a native
load, and by discarded runs of the perf tools. Its rate may still be rising then, which favours Weir. With `--published` a
native load is measured for 1.5 s, and end-to-end latency and ProducerPerformance for about 3 s; otherwise for twice as
long. Data in memory is on a tmpfs. [README.md](README.md) says how to repeat it; `--only GROUP/ROW` names a single row.

Figures are medians over the rounds, with the lowest and the highest beside the rate. CPU is the server's (user and
system), per request or per 10⁹ bytes of values; MB are 10⁶ bytes; memory is RssAnon. Where client and broker together
use all cores, the rate says how they share them, and the CPU says what the broker costs.

*Written/received* is the bytes written to the block device for each byte of record batches received. The filesystem is
synced before and after each load, so it includes what a broker left in the page cache. That last sync is not part of the
rate, and the CPU of the kernel's writeback threads is not counted for any server."""

SERVERS = {
    "weir": "*Weir* is as it is by default: it answers acks=all after the sync.",
    "weir-caching": "*Weir, caching* has `write.caching=true`: it answers, as Kafka does, when the data is in the page "
                    "cache.",
    "weir-encrypted": "*Weir, encrypted* has `weir.encryption.key.file`: its files are encrypted, and a fetch cannot use `sendfile`.",
    "floor": "The *floor* is a bare server that checks, writes and answers and does nothing else: what this machine "
             "charges any broker. It never syncs.",
    "floor-durable": "The *durable floor* is a bare server that checks the batches that have arrived, makes one `O_DIRECT | O_DSYNC` "
                     "write into a pre-written file, and responds. It keeps no log and serves no reads.",
    "redis": "*Redis* has `appendonly yes` and `appendfsync always`: like Weir, it replies after the sync.",
}
MACHINE = ("processor", "cores", "memory", "kernel", "disk", "Java", "Redis")


def text(results: list[Result], summary: Summary, machine: dict[str, str], doubts: dict[tuple[str, str], str]) -> str:
    """All of it; what there is nothing to say about is left out."""
    return "\n\n".join(filter(None, [METHOD, _marks(results, doubts), circumstances(results, summary, machine, rows.GROUPS)]))


def circumstances(results: list[Result], summary: Summary, machine: dict[str, str], groups: tuple[Group, ...]) -> str:
    """The machine, what it does without a broker, and the measurements that failed."""
    return "\n\n".join(filter(None, [_machine(results, machine), _probes(results, groups), _errors(summary)]))


def _marks(results: list[Result], doubts: dict[tuple[str, str], str]) -> str:
    shown = {result.server for result in results}
    lines = [f"- {meaning}" for server, meaning in SERVERS.items() if server in shown]
    if doubts:
        lines.append("- † is a figure in doubt: the server did more than 20 % worse than on such a machine when that "
                     "was quiet.")
        lines += [f"  - `{row}`, {table.SERVERS[server]}: {said}" for (row, server), said in doubts.items()]
    return "\n".join(["## What the marks mean", "", *lines]) if lines else ""


def _machine(results: list[Result], machine: dict[str, str]) -> str:
    begun = sorted({result.run for result in results})
    lines = [[name, machine[name]] for name in MACHINE if name in machine]
    lines.append(["measured", begun[0] if len(begun) == 1 else f"{begun[0]} to {begun[-1]}"])
    return "\n".join(["## The machine", "", table.render(["", ""], lines)])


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
    return "\n".join(["## What the machine does without a broker", "", table.render(
        ["medium", "probe", "figure", "lowest", "median", "highest"], lines, left=3)])


def _errors(summary: Summary) -> str:
    lines = [f"- `{error.row}`, {table.SERVERS[error.server]}, round {error.round}: {error.error.splitlines()[0]}"
             for error in summary.errors]
    return "\n".join(["## Measurements that failed", "", *lines]) if lines else ""
