use super::typing_error;

#[test]
fn detects_typos_within_two_edits() {
    for (typed, meant) in [
        ("num.partition", "num.partitions"),
        ("log.retention.hour", "log.retention.hours"),
        ("log.segment.byte", "log.segment.bytes"),
        ("advertised.listener", "advertised.listeners"),
        ("lisetners", "listeners"),
        ("nod.id", "node.id"),
        ("auto.create.topic.enabled", "auto.create.topics.enable"),
        ("num_partitions", "num.partitions"),
        ("Log-Retention-Check-Interval-Ms", "log.retention.check.interval.ms"),
        ("weir.max.partitons", "weir.max.partitions"),
        ("log.retention.min", "log.retention.minutes"),
        ("log.retention.mins", "log.retention.minutes"),
        ("log.retention.m", "log.retention.minutes"),
        ("log.retention.h", "log.retention.hours"),
        ("log.roll.hr", "log.roll.hours"),
        ("log.roll.jitter.hrs", "log.roll.jitter.hours"),
        ("log.retention.millis", "log.retention.ms"),
        ("log.segment.b", "log.segment.bytes"),
        ("log.flush.interval.msgs", "log.flush.interval.messages"),
        (
            "listener.name.x.ssl.keystore.locatoin",
            "listener.name.x.ssl.keystore.location",
        ),
    ] {
        assert_eq!(typing_error(typed).as_deref(), Some(meant), "{typed}");
    }
}

#[test]
fn unrelated_names_are_not_typos() {
    for name in [
        "",
        "x",
        "confluent.support.metrics.enable",
        "heap.opts",
        "retention.ms",
        "max.message.bytes",
        "fetch.min.bytes",
        "zookeeper.conect",
        "hostname",
        "zookeeper.ssl.keyStore.location",
        "listener.name.x.log.segment.bytes",
        "kafka.csv.metrics.dir",
        "metric.reporters.list",
        "client.quota.callback.static.produce",
        // These differ from existing settings in their unit.
        "log.retention.s",
        "log.retention.days",
        "log.retention.mb",
        "log.roll.min",
        "log.roll.s",
        "log.segment.mb",
        &"x".repeat(1 << 20),
    ] {
        assert_eq!(typing_error(name), None, "{name}");
    }
}
