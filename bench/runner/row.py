"""What a row and a group of rows are. The table of them is in `rows.py`."""

from dataclasses import dataclass, field

ALL = ("kafka", "weir", "weir-caching", "floor")
NO_FLOOR = ("kafka", "weir", "weir-caching")
BROKERS = ("kafka", "weir")
# Another build of Weir, which a run may name.
OTHER = "weir-other"
# Weir with its files encrypted; only rows about that have it.
ENCRYPTED = "weir-encrypted"
# Redis with a sync before each reply; only rows of its protocol have it.
REDIS = "redis"
# The bare server with one synced write per commit round.
DURABLE_FLOOR = "floor-durable"
# These are topic settings on another server, by its name. Only ProducerPerformance rows have them.
SYNCED_KAFKA, UNSYNCED_WEIR = "kafka-synced", "weir-unsynced"
HOSTS = {SYNCED_KAFKA: "kafka", UNSYNCED_WEIR: "weir"}
TOPIC_SETTINGS = {SYNCED_KAFKA: {"flush_messages": "1"}, UNSYNCED_WEIR: {"write_caching": "true"}}
EVERY = (*ALL, ENCRYPTED, REDIS, DURABLE_FLOOR, *HOSTS)
# Nisshi on SQLite and in memory. They run only if --servers names them, and only in rows of these kinds and sizes.
NISSHI, NISSHI_MEMORY = "nisshi", "nisshi-memory"
OPTIONAL = (NISSHI, NISSHI_MEMORY)
OPTIONAL_KINDS = ("produce", "end_to_end", "perf_produce")
OPTIONAL_MAX_PARTITIONS, OPTIONAL_MAX_CONNECTIONS = 10, 100
# Up to this --seconds, warm-ups scale with it, and a load with a `times` above 1 runs longer.
SHORT_SECONDS = 3.0


def duration(seconds: float, times: float) -> float:
    """How long a load is measured in rounds of `seconds`. Short rounds are stretched for a tail latency or a JVM's start."""
    return max(seconds * min(times, 1), min(seconds, SHORT_SECONDS) * times)


@dataclass(frozen=True)
class Row:
    name: str
    # One of `kinds.KINDS`.
    kind: str
    servers: tuple[str, ...] = ALL
    # Options of the load, by the names that `weir-bench` gives them (with _ for -); for other kinds, what they need.
    load: dict = field(default_factory=dict)
    partitions: int = 1
    targets: tuple = ()
    # Probes taken right before each measurement, for a target that is relative to them.
    probes: tuple[str, ...] = ()
    rate: str = "mb_per_s"
    cpu: str = "cpu_us"
    # Whether a quick look has it, with `quick_servers`.
    is_quick: bool = False
    # At most so many rounds, where one takes minutes.
    max_rounds: int = 99
    # Whether a first measurement is thrown away: something that warming does not reach.
    has_rehearsal: bool = False
    # What a measurement takes beside the measured time, and the factor of `duration`.
    extra_seconds: float = 1.5
    times: float = 1
    # Whether the load goes to a listener with TLS. Another build of Weir may have none.
    has_tls: bool = False

    def measured(self) -> tuple[str, ...]:
        """Its servers; where Weir is one, another build of it can be measured as well. The optional peers come last."""
        if self.has_tls:
            return self.servers
        own = tuple(name for server in self.servers for name in ((server, OTHER) if server == "weir" else (server,)))
        is_small = self.partitions <= OPTIONAL_MAX_PARTITIONS and self.load.get("connections", 1) <= OPTIONAL_MAX_CONNECTIONS
        return own + (OPTIONAL if "kafka" in own and self.kind in OPTIONAL_KINDS and is_small else ())

    def arguments(self, *without: str) -> list[object]:
        """The load as options of `weir-bench`, without what is meant for the kind itself."""
        return [word for key, value in self.load.items() if key not in without
                for word in (f"--{key.replace('_', '-')}", value)]


# Columns of a group of loads; "rate" and "cpu" are the row's own.
LOAD = ("rate", "p50_ms", "p99_ms", "cpu", "user_share", "broker_cores", "client_cores", "peak_mb")
PER_CORE = ("rate", "mb_per_core_s", "p50_ms", "p99_ms", "user_share", "broker_cores", "client_cores", "peak_mb")
LOAD_ON_DISK = (*LOAD, "writeback_share", "written_ratio")
KEYED = (*LOAD_ON_DISK, "consumed_percent")


@dataclass(frozen=True)
class Group:
    name: str
    title: str
    medium: str
    rows: tuple[Row, ...]
    columns: tuple[str, ...] = LOAD
    # What RESULTS.md says above its table.
    method: str = ""

    def id(self, row: Row) -> str:
        return f"{self.name}/{row.name}"
