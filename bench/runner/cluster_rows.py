"""The rows of CLUSTER.md, in the order in which they run. What leaves a JVM cold, or ends it, comes last."""

from dataclasses import replace

from .row import BROKERS, HOSTS, KEYED, LOAD, LOAD_ON_DISK, NO_FLOOR, OTHER, Group, Row
from .rows import BY_RECORD, CACHING, SHAPES, warm_produce
from .targets import KAFKA, Of, Target, at_least, at_most

# Each broker leads two.
PARTITIONS = 6
BATCHES = SHAPES["16k"] | {"connections": PARTITIONS, "acks": "all"}


def _row(name: str, kind: str, load: dict, *targets: Target, partitions: int = PARTITIONS, **more) -> Row:
    """Weir is to reach the same with and without `write.caching`."""
    both = tuple(replace(target, server=server) for target in targets for server in ("weir", CACHING))
    return Row(name, kind, NO_FLOOR, load, partitions, both, is_quick=True, **more)


def _produce(name: str, load: dict, factor: float, rate: str = "mb_per_s") -> Row:
    return _row(name, "replicated_produce", load | {"acks": "all"}, at_least(rate, factor, KAFKA),
                at_most("cpu_us", 1 / factor, KAFKA), rate=rate)


def _perf(*targets: Target) -> tuple[Row, ...]:
    return tuple(_row(name, "perf_produce", {"record_bytes": size, "acks": "all", "properties": (), "expected": expected}, *targets,
                      rate="records_per_s", cpu="cpu_s_per_gb", times=2, extra_seconds=3)
                 for name, size, expected in (("100b", 100, 250_000), ("1k", 1000, 40_000)))


def _alone(shape: str, rate: str) -> Row:
    # Rounds of one build differ by a tenth.
    targets = (at_least(rate, 0.9, Of((OTHER,))), at_most("cpu_us", 1.1, Of((OTHER,))))
    return Row(shape, "produce", ("weir",), SHAPES[shape] | {"acks": "all"}, 4, targets, rate=rate, is_quick=True)


ON_DISK = (at_least("records_per_s", 1.5, KAFKA), at_most("cpu_s_per_gb", 0.25, KAFKA))

GROUPS = (
    Group("disk-warm", "Kafka's ProducerPerformance from a warm client, on disk", "disk",
          (warm_produce("1k-rf3", (*BROKERS, *HOSTS), ON_DISK, extra_seconds=5),), LOAD_ON_DISK),
    Group("disk-perf", "Kafka's ProducerPerformance from a cold client, on disk", "disk", _perf(*ON_DISK), LOAD_ON_DISK),
    Group("disk-keyed", "50 keyed producers and 10 consumers over 100 partitions, on disk", "disk", (
        _row("top-rf3", "keyed", {}, at_least("records_per_s", 2, KAFKA), at_most("cpu_s_per_gb", 0.25, KAFKA), partitions=100,
             extra_seconds=5, **BY_RECORD),), KEYED),
    Group("produce", "Produce, native load", "tmpfs", (
        _produce("16k", BATCHES, 5),
        _produce("1m", SHAPES["1m"] | {"connections": PARTITIONS}, 3),
        _produce("one-64x1", SHAPES["one-64x1"], 3, "requests_per_s")), (*LOAD, "least_held_percent")),
    Group("tenth", "Latency at a tenth of the load", "tmpfs", (
        _row("16k", "tenth", BATCHES | {"of": "produce/16k", "expected": 2000}, at_most("p99_ms", 1 / 3, KAFKA),
             rate="requests_per_s", times=1.5, extra_seconds=0.5),), ("rate", "p50_ms", "p99_ms", "max_ms", "cpu")),
    Group("perf", "Kafka's ProducerPerformance, in memory", "tmpfs", _perf(at_least("records_per_s", 1.5, KAFKA))),
    Group("catch-up", "Catch-up of an empty replica", "tmpfs", (
        _row("1.3gb", "catch_up", BATCHES | {"batch_bytes": 0, "rate": 500, "bytes": 13 * 10**8},
             at_least("copied_mb_per_s", plus=300), at_most("p99_over_alone", plus=2), extra_seconds=8, max_rounds=2),),
          ("copied_mb_per_s", "alone_p99_ms", "p99_ms", "p99_over_alone")),
    Group("failover", "Leader failover", "tmpfs", (
        _row("kill", "failover", {"kills": {"kafka": 2, "weir": 20, OTHER: 20, CACHING: 20}}, at_most("p99_ms", plus=500),
             times=0, extra_seconds=22, max_rounds=1),), ("kills", "p50_ms", "p99_ms", "max_ms")),
    Group("idle", "Idle partitions", "tmpfs", (
        _row("3000", "idle_partitions", {}, at_most("idle_cpu_percent", plus=3), at_most("memory_mb", plus=200),
             partitions=3000, times=1.5, extra_seconds=20, max_rounds=1),), ("idle_cpu_percent", "memory_mb")),
)

ALONE = Group("alone", "A standalone broker compared with an earlier build", "tmpfs", (
    _alone("16k", "mb_per_s"), _alone("1m", "mb_per_s"), _alone("one-64x1", "requests_per_s")))
