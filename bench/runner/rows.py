"""All rows, in the order in which they run: one medium after the other."""

from dataclasses import replace

from .disks import SLOW, XFS
from .row import ALL, BROKERS, DURABLE_FLOOR, ENCRYPTED, HOSTS, KEYED, LOAD_ON_DISK, NO_FLOOR, PER_CORE, REDIS, Group, Row
from .targets import BETTER_OF_BOTH, FLOOR, KAFKA, ONE_DSYNC, SYNCED, Of, Target, at_least, at_most

MB = 1 << 20
CACHING = "weir-caching"

# Records of a produce's shapes: pipelined batches, large ones, one record a request on few and on many connections.
SHAPES = {
    "16k": {"record_bytes": 1000, "batch_bytes": 16384, "connections": 4, "in_flight": 8},
    "1m": {"record_bytes": 1000, "batch_bytes": MB, "connections": 4, "in_flight": 2},
    "one-4x32": {"record_bytes": 100, "batch_bytes": 0, "connections": 4, "in_flight": 32},
    "one-64x1": {"record_bytes": 100, "batch_bytes": 0, "connections": 64, "in_flight": 1},
}
RATES = {"16k": 2, "1m": 1.4, "one-4x32": 2, "one-64x1": 1.2}

# As many as a topic may be created with: one request makes at most 10,000 metadata records, on Kafka and on Weir.
MOST_PARTITIONS = 9_999

# Kafka's rate with its own perf tool, about: how many records make a run of the wanted length.
PERF_RATES = {("100b", "default"): 550_000, ("100b", "large"): 700_000, ("1k", "default"): 100_000,
              ("1k", "large"): 130_000}
PERF_SIZES = {"100b": 100, "1k": 1000}
PERF_PROPERTIES = {"default": (), "large": ("batch.size=262144", "linger.ms=10")}


def _native_produce(acks: str) -> tuple[Row, ...]:
    """Each shape, with one kind of acks."""
    rows = []
    for shape, load in SHAPES.items():
        is_one = shape.startswith("one")
        targets: tuple[Target, ...] = (at_most("cpu_us", 1.6 if acks == "1" else 2.2, FLOOR),)
        if acks == "1":
            targets += (at_least("requests_per_s" if is_one else "mb_per_s", RATES[shape], KAFKA),)
        rows.append(Row(f"{shape}-acks-{acks}", "produce", load=load | {"acks": acks}, partitions=4, targets=targets,
                        rate="requests_per_s" if is_one else "mb_per_s",
                        cpu="cpu_s_per_gb" if shape == "1m" else "cpu_us", is_quick=acks == "1" or shape == "16k"))
    return tuple(rows)


def _native_fetch() -> tuple[Row, ...]:
    rows = []
    for size, bytes_ in (("16k", 16384), ("4m", 4 * MB)):
        for connections in (1, 8):
            if size == "4m":
                targets: tuple[Target, ...] = (at_least("mb_per_s", 0.95, BETTER_OF_BOTH),)
            else:
                targets = (at_most("cpu_us", 1.6, FLOOR),)
                targets += (at_least("mb_per_s", 2, KAFKA),) if connections == 8 else ()
            rows.append(Row(f"{size}-{connections}", "fetch", load={"connections": connections, "fetch_bytes": bytes_},
                            partitions=connections, targets=targets, cpu="cpu_us" if size == "16k" else "cpu_s_per_gb",
                            is_quick=connections == 8, extra_seconds=3))
    return tuple(rows)


def _with_cipher(servers: tuple[str, ...], **fields) -> tuple[Row, ...]:
    """Produce and fetch, in small and in large pieces: what is encrypted costs by the byte."""
    common = {"servers": servers, "cpu": "cpu_s_per_gb"} | fields
    return (*(Row(f"produce-{shape}", "produce", load=SHAPES[shape] | {"acks": "all"}, partitions=4, **common) for shape in ("16k", "1m")),
            *(Row(f"fetch-{size}", "fetch", load={"connections": 8, "fetch_bytes": bytes_}, partitions=8, extra_seconds=3, **common)
              for size, bytes_ in (("16k", 16384), ("4m", 4 * MB))))


def _perf(target, is_half: bool = False) -> tuple[Row, ...]:
    """Kafka's ProducerPerformance: record sizes, batches, acks."""
    rows = []
    for (size, batches), expected in PERF_RATES.items():
        for acks in ("1", "all"):
            name = f"{size}-{batches}-acks-{acks}"
            load = {"record_bytes": PERF_SIZES[size], "acks": acks, "properties": PERF_PROPERTIES[batches],
                    "expected": expected} | ({"half_of": f"perf-produce/{name}"} if is_half else {})
            rows.append(Row(name, "perf_produce", ALL, load, targets=target(size),
                            rate="records_per_s", cpu="cpu_s_per_gb", extra_seconds=4 if is_half else 1.5, times=2))
    return tuple(rows)


def _perf_consume() -> tuple[Row, ...]:
    return tuple(Row(size, "perf_consume", BROKERS, {"record_bytes": bytes_, "expected": expected},
                     rate="records_per_s", cpu="cpu_s_per_gb", extra_seconds=6)
                 for size, bytes_, expected in (("100b", 100, 900_000), ("1k", 1000, 180_000)))


def _rdkafka() -> tuple[Row, ...]:
    return tuple(Row(f"{size}-acks-{acks}", "rdkafka", NO_FLOOR, {"record_bytes": bytes_, "acks": acks,
                                                                 "expected": expected},
                     rate="records_per_s", cpu="cpu_s_per_gb")
                 for size, bytes_, expected, acks in (("100b", 100, 600_000, "1"), ("1k", 1000, 200_000, "all")))


def _growth_partitions() -> tuple[Row, ...]:
    rows = []
    for count in (1, 10, 100, 1000, MOST_PARTITIONS):
        limit = {1000: 1.3, MOST_PARTITIONS: 2}.get(count)
        targets = (at_most("cpu_us", limit, Of(row="partitions/10")),) if limit else ()
        rows.append(Row(str(count), "produce", ("weir",) if count == MOST_PARTITIONS else ("kafka", "weir", "floor"),
                        SHAPES["16k"] | {"acks": "1"}, count, targets, extra_seconds=1.5 + count / 200))
    return tuple(rows)


def _growth_connections() -> tuple[Row, ...]:
    """One request in flight on each."""
    rows = []
    for count in (1, 10, 100, 1000, 10_000):
        limit = {1000: 1.3, 10_000: 2}.get(count)
        targets = (at_most("cpu_us", limit, Of(row="connections/10")),) if limit else ()
        load = {"record_bytes": 1000, "batch_bytes": 0, "connections": count, "in_flight": 1, "acks": "1"}
        rows.append(Row(str(count), "produce", BROKERS if count == 10_000 else ("kafka", "weir", "floor"), load, 4,
                        targets, rate="requests_per_s", extra_seconds=1.5 + count / 1000))
    return tuple(rows)


def _start() -> tuple[Row, ...]:
    return tuple(Row(name, "start", BROKERS, partitions=count, targets=(at_most("ready_ms", plus=limit),),
                     extra_seconds=8 + count / 150, times=0, max_rounds=2 if count > 1000 else 3)
                 for name, count, limit in (("empty", 1, 50), ("1000", 1000, 200),
                                            (str(MOST_PARTITIONS), MOST_PARTITIONS, 1500)))


def _memory() -> tuple[Row, ...]:
    return tuple(Row(name, "memory", BROKERS, partitions=count, targets=(at_most("memory_mb", plus=limit),),
                     extra_seconds=6 + count / 150, times=0, max_rounds=1 if count else 2)
                 for name, count, limit in (("idle", 0, 20), ("1000", 1000, 50),
                                            (str(MOST_PARTITIONS), MOST_PARTITIONS, 200)))


def _full_rate(size: str) -> tuple[Target, ...]:
    return (at_least("records_per_s", 1.1 if size == "100b" else 1.15, KAFKA), at_most("cpu_s_per_gb", 1 / 3, KAFKA))


def _half_rate(_: str) -> tuple[Target, ...]:
    return (at_most("p99_ms", 1 / 2, KAFKA),)


def _rate(factor: float) -> Target:
    return at_least("records_per_s", factor, KAFKA, of_durable_floor=0.9)


def _cpu(factor: float) -> Target:
    return at_most("cpu_s_per_gb", factor, KAFKA, of_durable_floor=1.5)


PERF_TARGETS = (_rate(1), at_most("p50_ms", 1, KAFKA), at_most("p99_ms", 1, KAFKA), _cpu(0.5))
BY_RECORD = {"rate": "records_per_s", "cpu": "cpu_s_per_gb"}
WITH_FLOOR = (*BROKERS, DURABLE_FLOOR)
SMALL, LZ4 = {"record_bytes": 100}, {"properties": ("compression.type=lz4",)}


def _perf_on_disk() -> tuple[Row, ...]:
    """Only the tool's defaults have targets."""
    return tuple(replace(row, servers=(*ALL, DURABLE_FLOOR), targets=PERF_TARGETS)
                 if row.name.endswith("default-acks-all") else row for row in _perf(lambda _: ()))


def warm_produce(name: str, servers: tuple[str, ...], targets: tuple[Target, ...], load: dict | None = None, **more) -> Row:
    """ProducerPerformance with its defaults in the warm JVM."""
    return Row(name, "warm_produce", servers, {"record_bytes": 1000, "acks": "all", "properties": (), "is_warm": True} | (load or {}),
               targets=targets, **BY_RECORD | {"times": 2, "extra_seconds": 2.5} | more)


def _warm_consume(name: str, is_uncached: bool = False, **more) -> Row:
    return Row(name, "perf_consume", BROKERS, {"record_bytes": 1000, "expected": 200_000, "is_warm": True, "is_uncached": is_uncached},
               targets=(_rate(1),), times=2, **BY_RECORD, **more)


def _keyed_shapes() -> tuple[Row, ...]:
    """Each differs from `disk-keyed/top` in one dimension. Deleting 2,000 partitions takes a while, so they come last."""
    # With the default of 1 MiB, one consumer per partition could not keep up with 50 producers.
    few = {"partition_fetch_bytes": 16 * MB}
    shapes = (("record-100b", 100, SMALL), ("record-10k", 100, {"record_bytes": 10_000}),
              ("record-1m", 100, {"record_bytes": 10**6, "request_records": 1, "producers": 10}),
              ("producers-1", 100, {"producers": 1}), ("producers-200", 100, {"producers": 200}),
              ("partitions-1", 1, few), ("partitions-6", 6, few), ("partitions-2000", 2000, {}))
    return tuple(Row(name, "keyed", WITH_FLOOR, load, partitions, (_cpu(0.6),), extra_seconds=2 + partitions / 200, **BY_RECORD)
                 for name, partitions, load in shapes)


def _transactions(servers: tuple[str, ...], *latencies: str) -> tuple[Row, ...]:
    """Copy loops, and from begin to commit as a consumer sees it; a tail needs more samples than a mean."""
    common = {"rate": "transactions_per_s", "cpu": "cpu_us_per_transaction"}
    return (*(Row(f"copy-{loops}", "copy", servers, partitions=loops, targets=(at_least("transactions_per_s", 2, KAFKA),),
                  extra_seconds=4, **common) for loops in (1, 8)),
            Row("begin-to-commit", "commit_latency", servers, times=3,
                targets=tuple(at_most(latency, 1 / 2, KAFKA) for latency in latencies), **common))


def _share_group(servers: tuple[str, ...]) -> tuple[Row, ...]:
    """Eight consumers on one partition, and on one each."""
    return tuple(Row(f"8-on-{count}", "share_group", servers, {"members": 8}, count, (at_least("records_per_s", 2, KAFKA),),
                     rate="records_per_s", extra_seconds=5) for count in (1, 8))


def _in_flight(connections: int, in_flight: int) -> Row:
    """A Java producer with its defaults has five requests of 16 KB in flight on one connection."""
    return Row(f"16k-{connections}x{in_flight}", "produce", NO_FLOOR,
               SHAPES["16k"] | {"connections": connections, "in_flight": in_flight, "acks": "all"}, 6,
               (at_least("mb_per_s", 2, KAFKA),), extra_seconds=2)


def _end_to_end(name: str, *targets: Target, **more) -> Row:
    return Row(name, "end_to_end", load={"record_bytes": 1000, "rate": 1000, "acks": "all"}, rate="records_per_s", times=2,
               targets=targets, extra_seconds=0.5, **more)


def _on_test_disk(medium: str, title: str, *latency: Target) -> Group:
    """The main rows of the disk again, with targets only for the latency of the native loads."""
    perf = next(row for row in _perf(lambda _: ()) if row.name == "1k-default-acks-all")
    return Group(medium, title, medium, (replace(_in_flight(1, 5), targets=latency), _end_to_end("end-to-end", *latency),
                                         replace(perf, name="perf-1k")), LOAD_ON_DISK)


GROUP_TARGETS = tuple(at_most(f"{what}_{metric}", factor, KAFKA) for what in ("join", "leave")
                      for metric, factor in (("ms", 1 / 2), ("cpu_ms", 1 / 3)))

GROUPS = (
    Group("start", "Startup: from exec to the first acks=all responses on 100 random partitions", "disk", _start(),
          ("ready_ms", "first_ms", "memory_mb")),
    Group("memory", "Idle memory", "disk", _memory(), ("memory_mb",)),
    Group("recovery", "Recovery after SIGKILL under load", "disk", (
        Row("10gb", "recovery", BROKERS, {"bytes": 10 * 10**9}, max_rounds=2, extra_seconds=90, times=0,
            targets=(at_most("ready_ms", plus=500),)),), ("ready_ms", "log_gb")),
    Group("consumer-group", "KIP-848 consumer group: 1,000 members over 10,000 partitions", "disk", (
        Row("1000", "large_group", BROKERS, {"members": 1000}, 10_000, GROUP_TARGETS, max_rounds=2, extra_seconds=80, times=0),),
          tuple(target.metric for target in GROUP_TARGETS)),
    Group("disk-warm", "Kafka's ProducerPerformance from a warm client, on disk", "disk", (
        warm_produce("1k", (*BROKERS, *HOSTS, DURABLE_FLOOR), PERF_TARGETS), warm_produce("100b", WITH_FLOOR, PERF_TARGETS, SMALL),
        warm_produce("1k-lz4", WITH_FLOOR, PERF_TARGETS, LZ4), warm_produce("100b-lz4", WITH_FLOOR, PERF_TARGETS, SMALL | LZ4)),
          LOAD_ON_DISK,
          """The tool's defaults, six partitions, at full rate. One JVM runs the tool for all servers, and the first runs are
          discarded. Each run is sized by that server's previous rate, so that all take about the same time. The `lz4` rows
          set `compression.type`; the tool's values are random letters, which hardly compress."""),
    Group("disk-perf", "Kafka's ProducerPerformance from a cold client, on disk", "disk", _perf_on_disk(), LOAD_ON_DISK,
          """Each run starts a new JVM, as the tool's script does, and sends the same number of records at full rate. The JVM
          compiles during much of a run, so the rate depends on the run's length."""),
    Group("disk-consume", "Kafka's ConsumerPerformance, on disk", "disk",
          (_warm_consume("cached"), _warm_consume("uncached", is_uncached=True)),
          method="""The warm client reads up to 4 GB of 1 KB records that were just written in batches of 16 KB and synced. For `uncached`, the
          topic's files are first evicted from the page cache; a virtual disk's host may still cache them. The rate excludes the
          time to join the group."""),
    Group("disk-tls", "Kafka's perf tools over TLS, on disk", "disk",
          (warm_produce("produce", BROKERS, PERF_TARGETS, has_tls=True),
           warm_produce("produce-100b", BROKERS, PERF_TARGETS, SMALL, has_tls=True), _warm_consume("consume", has_tls=True)), LOAD_ON_DISK,
          """The loads of `disk-warm/1k`, `disk-warm/100b` and `disk-consume/cached`, with each broker's TLS defaults and the same
          certificate."""),
    Group("disk-keyed", "50 keyed producers and 10 consumers over 100 partitions, on disk", "disk", (
        Row("top", "keyed", WITH_FLOOR, {}, 100, (_rate(2.5), _cpu(0.25)), **BY_RECORD),
        Row("half", "keyed", WITH_FLOOR, {"half_of": "disk-keyed/top", "expected": 50_000}, 100,
            (at_most("p50_ms", 0.25, KAFKA), at_most("p99_ms", 0.33, KAFKA), _cpu(0.4)), times=2, **BY_RECORD)), KEYED,
          """`weir-bench keyed`: each request has 16 records of 1 KB with random keys, in about 15 batches, with acks=all and without
          idempotence. Each consumer fetches ten partitions, without a group or fetch session. `top` keeps five requests in flight
          per producer; `half` sends half of Kafka's median rate in the rounds of `top` so far. The rate counts consumed records,
          and latency runs from a record's scheduled send time until it is consumed. *Consumed %* is relative to the acknowledged
          records: below 100, the consumers fell behind."""),
    Group("disk-shapes", "The keyed load in other shapes, on disk", "disk", _keyed_shapes(), KEYED,
          """The load of `disk-keyed/top` with another record size, number of producers or number of partitions. `record-1m` has ten
          producers and one record per request. With 1 and 6 partitions, each has its own consumer, which fetches up to 16 MiB."""),
    Group("disk-produce", "Produce, native load, on disk, acks=all", "disk", (
        # As many in flight as Kafka's producers have at most, so that a sync has something beside it.
        Row("1m", "produce", ALL, SHAPES["1m"] | {"in_flight": 5, "acks": "all"}, 4,
            (at_least("mb_per_s", 0.8, SYNCED),), ("sync",), cpu="cpu_s_per_gb"),
        *(replace(row, servers=(*row.servers, DURABLE_FLOOR)) for row in (_in_flight(1, 5), _in_flight(4, 8))),
        *(Row(f"16k-over-{count}", "produce", ("kafka", "weir", "weir-caching"),
              SHAPES["16k"] | {"in_flight": 64, "acks": "all"}, count,
              (at_least("mb_per_s", 0.5, Of(row="disk-produce/16k-over-10")),) if count == 1000 else (),
              extra_seconds=2 + count / 200) for count in (10, 1000))), LOAD_ON_DISK),
    Group("disk-end-to-end", "End-to-end latency, 1,000 records of 1 KB per second, on disk", "disk", (
        _end_to_end("1k", at_most("p50_ms", 1, KAFKA)),), LOAD_ON_DISK),
    Group("disk-transactions", "Transactions, on disk", "disk", _transactions(NO_FLOOR, "p50_ms")),
    Group("disk-share-group", "Share group with per-record acknowledgements, on disk", "disk", _share_group(NO_FLOOR)),
    Group("disk-redis", "Redis SET of 100 B, synced before the reply, on disk", "disk", tuple(
        Row(f"set-{connections}", "redis_set", (REDIS, "weir"), {"connections": connections, "expected": expected},
            targets=(at_least("requests_per_s", 1, Of((REDIS,))),), rate="requests_per_s", extra_seconds=0)
        for connections, expected in ((1, 3000), (50, 40_000)))),
    Group("cold", "End-to-end latency during a cold read of 10 GB from disk", "disk", (
        Row("10gb", "cold", ("kafka", CACHING), {"bytes": 10 * 10**9}, max_rounds=2, extra_seconds=80, times=5,
            targets=(at_most("p99_over_alone", plus=1.5, server=CACHING),)),),
          ("p50_ms", "p99_ms", "alone_p99_ms", "p99_over_alone", "cold_mb_per_s")),

    _on_test_disk(XFS, "On XFS"),
    _on_test_disk(SLOW, "On a test disk with 1 ms per sync", at_most("p50_ms", 1.5, ONE_DSYNC)),

    Group("native-produce", "Produce, native load, in memory", "tmpfs", _native_produce("1") + _native_produce("all")),
    Group("native-fetch", "Fetch, native load, in memory", "tmpfs", _native_fetch()),
    Group("tls", "Produce and fetch over TLS, native load, in memory", "tmpfs",
          _with_cipher(BROKERS, has_tls=True, targets=(at_least("mb_per_core_s", 2, KAFKA),)), PER_CORE),
    Group("at-rest", "Produce and fetch with encrypted files, native load, in memory", "tmpfs", _with_cipher(("weir", ENCRYPTED)), PER_CORE),
    Group("end-to-end", "End-to-end latency, 1,000 records of 1 KB per second, in memory", "tmpfs", (
        _end_to_end("1k", at_most("p50_ms", 2 / 3, KAFKA), at_most("p99_ms", 1 / 2, KAFKA), is_quick=True),)),
    Group("perf-produce", "Kafka's ProducerPerformance at full rate, in memory", "tmpfs", _perf(_full_rate)),
    Group("perf-half", "Kafka's ProducerPerformance at half of Kafka's rate, in memory", "tmpfs",
          _perf(_half_rate, is_half=True)),
    Group("perf-consume", "Kafka's ConsumerPerformance, in memory", "tmpfs", _perf_consume()),
    Group("rdkafka", "librdkafka's rdkafka_performance, in memory", "tmpfs", _rdkafka()),
    Group("noise", "Client latency during floods of connections and of malformed frames", "tmpfs", tuple(
        Row(attack, "noise", BROKERS, {"attack": attack, "rate": 2000}, rate="records_per_s", times=4, extra_seconds=10,
            targets=(at_most("p99_over_harmless", plus=1.5),)) for attack in ("connect", "malformed")),
          ("p50_ms", "p99_ms", "harmless_p99_ms", "p99_over_harmless", "broker_cores")),
    Group("compaction", "The log cleaner", "tmpfs", (
        Row("1gb", "compaction", BROKERS, {"bytes": 10**9}, has_rehearsal=True, extra_seconds=40, times=0, max_rounds=3,
            targets=(at_least("cleaned_mb_per_core_s", 3, KAFKA),)),), ("cleaned_mb_per_core_s", "left_mb")),
    Group("idle", "Idle connections", "tmpfs", (
        Row("10000", "idle", BROKERS, {"connections": 10_000}, extra_seconds=10, times=0,
            targets=(at_most("kb_per_connection", plus=10), at_most("idle_cpu_percent", plus=1))),),
          ("kb_per_connection", "idle_cpu_percent")),
    Group("connections", "Connection scaling, one request of one record of 1 KB in flight on each", "tmpfs",
          _growth_connections()),
    Group("partitions", "Partition scaling, batches of 16 KB", "tmpfs", _growth_partitions()),
    Group("transactions", "Transactions, in memory", "tmpfs", _transactions(BROKERS, "p50_ms", "p99_ms")),
    Group("share-group", "Share group with per-record acknowledgements, in memory", "tmpfs", _share_group(BROKERS)),
)

# What a quick look compares.
QUICK_SERVERS = ("kafka", "weir", "floor")
