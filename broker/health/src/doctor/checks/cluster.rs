//! Checks of cluster health, topics and conflicting settings.

use std::collections::BTreeSet;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::{Broker, Facts, Topic};
use crate::short_list;

/// With fewer replicas, a partition is unavailable if one is down.
const MIN_SAFE_REPLICAS: usize = 3;
/// A clock difference this large means that the clocks are not synchronized.
const MAX_CLOCK_SKEW_SECS: i64 = 3;
/// Settings that should be equal on all brokers, because clients would notice a difference.
const UNIFORM_SETTINGS: [&str; 17] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "default.replication.factor",
    "log.cleanup.policy",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "offsets.retention.minutes",
    "remote.log.storage.system.enable",
    "super.users",
    "weir.tie.breakers.enable",
    "write.caching",
];

pub(super) fn check_health(facts: &Facts, out: &mut Findings) {
    if let Some(why) = &facts.unreachable {
        let (detail, step) = why.split_once('\n').unwrap_or((why, "check the broker's log"));
        out.for_subject("the cluster")
            .add(Problem, "unreachable", detail, step.trim());
    }
    for (subject, it) in &facts.health {
        let severity = match it.severity {
            crate::Severity::Problem => Problem,
            crate::Severity::Warning => Warning,
        };
        out.for_subject(subject).add(severity, &it.kind, &it.detail, &it.step);
    }
}

pub(super) fn check_topics(facts: &Facts, out: &mut Findings) {
    let mut report_if = |predicate: &dyn Fn(&Topic) -> bool, severity, kind, detail, step| {
        let matching = facts.topics.iter().filter(|topic| predicate(topic));
        let names: Vec<String> = matching.map(|topic| topic.name.clone()).collect();
        if !names.is_empty() {
            out.for_subject(short_list(&names)).add(severity, kind, detail, step);
        }
    };
    report_if(
        &|topic| topic.min_in_sync > Some(topic.replicas),
        Problem,
        "min_insync_above_replicas",
        "min.insync.replicas exceeds the replication factor, so every acks=all write is rejected",
        "lower it with `weir topic alter NAME --set min.insync.replicas=1`; writes still wait for a majority",
    );
    report_if(
        &|topic| topic.replicas >= MIN_SAFE_REPLICAS && topic.min_in_sync == Some(topic.replicas),
        Warning,
        "min_insync_is_all",
        "min.insync.replicas equals the replication factor, so acks=all writes are rejected whenever a broker restarts",
        "lower it by one with `weir topic alter NAME --set min.insync.replicas=N`",
    );
    report_if(
        &|topic| {
            facts.brokers.len() >= MIN_SAFE_REPLICAS && topic.replicas < MIN_SAFE_REPLICAS && !topic.has_tie_breakers
        },
        Warning,
        "few_replicas",
        "with fewer than three replicas and no tie-breaker, a partition is unavailable whenever one of its brokers is down",
        "add replicas with `weir cluster replicate`, or tie-breakers to those with two with `weir cluster replicate --tie-breakers`",
    );
    report_if(
        &|topic| topic.write_caching && topic.replicas == 1,
        Advice,
        "caching_alone",
        "with write.caching and one replica, a power failure loses acknowledged records",
        "unless this is intended, run `weir topic alter NAME --set write.caching=false`",
    );
    report_if(
        &|topic| topic.is_compressed_table,
        Advice,
        "table_compressed",
        "the table can store compressed batches, so a read by key or index that misses the cache decompresses a whole batch",
        "if reads matter more than disk space, run `weir topic alter NAME --set compression.type=uncompressed`; it applies to new writes",
    );
}

/// Compares the brokers with each other.
pub(super) fn check_brokers(brokers: &[Broker], count: Option<usize>, out: &mut Findings) {
    if count == Some(2) {
        let detail = "a cluster of two brokers loses its majority if either one stops";
        out.add(Warning, "two_brokers", detail, "add a third broker");
    }
    let without_rack = brokers.iter().filter(|it| it.rack.is_none());
    let without_rack: Vec<String> = without_rack.map(|it| format!("broker {}", it.id)).collect();
    if (1..brokers.len()).contains(&without_rack.len()) {
        let detail = format!(
            "broker.rack is set on some brokers, but not on {}",
            short_list(&without_rack)
        );
        out.add(Warning, "racks_partly", detail, "set broker.rack on all brokers");
    }
    let described = || brokers.iter().filter(|it| !it.settings.is_empty());
    for name in UNIFORM_SETTINGS {
        if described().map(|it| it.setting(name)).collect::<BTreeSet<_>>().len() > 1 {
            let each: Vec<String> = described()
                .map(|it| format!("{:?} on broker {}", it.setting(name), it.id))
                .collect();
            let detail = format!("{name} is {}", each.join(", "));
            out.add(Warning, "settings_differ", detail, "use the same value on all brokers");
        }
    }
}

/// Checks one broker's settings. `count` is the cluster size, if known.
pub(super) fn check_settings(broker: &Broker, count: Option<usize>, out: &mut Findings) {
    let number = |name: &str| broker.parse_setting::<i64>(name);
    if let Some((wanted, brokers)) = number("default.replication.factor").zip(count)
        && wanted > brokers as i64
    {
        let detail =
            format!("default.replication.factor is {wanted}, but there are {brokers} brokers, so topic creation fails");
        out.add(Warning, "replicas_above_brokers", detail, "lower it, or add brokers");
    }
    if let Some((batch, request)) = number("message.max.bytes").zip(number("socket.request.max.bytes"))
        && batch > request
    {
        let detail = format!(
            "message.max.bytes allows {batch} bytes, but a request larger than {request} bytes closes its connection"
        );
        let step = "raise socket.request.max.bytes above message.max.bytes";
        out.add(Warning, "batch_above_request", detail, step);
    }
    if broker.setting("log.cleaner.enable") == "false" {
        let detail = "log.cleaner.enable is false, so compacted topics and group offsets grow without bound";
        out.add(Warning, "cleaner_off", detail, "remove that setting");
    }
    if let Some(ahead) = broker.clock_skew_secs.filter(|it| it.abs() >= MAX_CLOCK_SKEW_SECS) {
        let way = if ahead > 0 { "ahead of" } else { "behind" };
        let detail = format!("its clock is {} s {way} this host's", ahead.abs());
        let step =
            "run chrony or systemd-timesyncd on both hosts: retention, tokens and certificates depend on the clock";
        out.add(Warning, "clocks_differ", detail, step);
    }
    let in_ms = |name, unit: i64| Some(number(name)?.saturating_mul(unit));
    let records = in_ms("log.retention.ms", 1).or_else(|| in_ms("log.retention.minutes", 60_000));
    let records = records.or_else(|| in_ms("log.retention.hours", 3_600_000));
    if let Some((records, offsets)) = records.zip(in_ms("offsets.retention.minutes", 60_000))
        && records > offsets
    {
        let detail = "records are retained longer than committed offsets, so an idle group can lose its position while its records still exist";
        let step = "raise offsets.retention.minutes to match the log retention";
        out.add(Advice, "offsets_expire_first", detail, step);
    }
    if number("weir.scrub.bytes.per.second") == Some(0) {
        let detail = "scrubbing is disabled, so corruption is detected only when a consumer reads it";
        out.add(Advice, "scrub_off", detail, "remove weir.scrub.bytes.per.second=0");
    }
}
