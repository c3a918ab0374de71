//! The health checks: turns cluster state into findings. Pure.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{Disks, Partition};
use client::{ClientError, ErrorCode};
use node::METADATA_TOPIC;
use serde::Serialize;

use crate::status::{NodeStatus, RelayedLink, Status};
use crate::{Facts, advice, human_bytes};

/// A disk with less free space than this counts as full, whatever its size. Weir rejects writes below half of this.
const MIN_FREE_DISK_BYTES: u64 = 128 << 20;
/// A disk is also full if its free space is below both this percentage and this many bytes.
const DISK_FULL_THRESHOLD: (u64, u64) = (1, 1 << 30);
/// The percentage and bytes below which free space is low.
const LOW_DISK_THRESHOLD: (u64, u64) = (10, 10 << 30);
/// If more than this many topics share one cause, their findings are collapsed into one line.
const MAX_UNGROUPED_FINDINGS: usize = 4;
const MAX_PARTITIONS_SHOWN: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// An operator must act.
    Problem,
    /// The cluster is available, and the condition may resolve by itself.
    Warning,
}

/// A problem or warning from a health check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// Whether an operator must act.
    pub severity: Severity,
    /// A machine-readable identifier, such as `no_leader`.
    pub kind: String,
    /// The affected topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The affected partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<i32>,
    /// The affected broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<i32>,
    /// A description of the issue.
    pub detail: String,
    /// The suggested remedy.
    pub step: String,
    /// The root cause, by which findings are grouped. If empty, partitions are grouped by `detail`.
    #[serde(skip)]
    pub cause: String,
}

impl Finding {
    /// Formats the affected partitions, topic or broker.
    pub fn subject(&self) -> String {
        let topic = match (&self.topic, &self.partitions[..]) {
            (None, _) => None,
            (Some(topic), []) => Some(topic.clone()),
            (Some(topic), [one]) => Some(format!("{topic}-{one}")),
            (Some(topic), all) => {
                let named: Vec<String> = all.iter().take(MAX_PARTITIONS_SHOWN).map(i32::to_string).collect();
                let named = named.join(", ");
                Some(match all.len().saturating_sub(MAX_PARTITIONS_SHOWN) {
                    0 => format!("{topic}, partitions {named}"),
                    more => format!("{topic}, partitions {named} and {more} more"),
                })
            }
        };
        match (topic, self.broker) {
            (Some(topic), _) => topic,
            (None, Some(broker)) => format!("broker {broker}"),
            (None, None) => "the cluster".to_owned(),
        }
    }
}

/// Collapses the findings of many topics with the same cause. Returns each line's subject and its first finding.
pub fn group_by_cause(findings: &[Finding]) -> Vec<(String, &Finding)> {
    let key = |finding: &Finding| (finding.severity, finding.kind.clone(), finding.cause.clone());
    let mut by_cause: BTreeMap<_, Vec<&Finding>> = BTreeMap::new();
    for finding in findings.iter().filter(|it| !it.cause.is_empty()) {
        by_cause.entry(key(finding)).or_default().push(finding);
    }
    let lines = findings.iter().filter_map(|finding| {
        let all = by_cause
            .get(&key(finding))
            .filter(|all| all.len() > MAX_UNGROUPED_FINDINGS);
        let Some(all) = all else {
            return Some((finding.subject(), finding));
        };
        let partitions: usize = all.iter().map(|it| it.partitions.len()).sum();
        let subject = format!(
            "{partitions} partitions of {} topics, such as {}",
            all.len(),
            finding.subject()
        );
        std::ptr::eq(all[0], finding).then_some((subject, finding))
    });
    lines.collect()
}

/// Runs the checks. The most severe findings come first.
pub fn cluster_findings(facts: &Facts) -> Vec<Finding> {
    let mut findings = check_brokers(facts);
    let is_reported = |id| findings.iter().any(|it| it.broker == Some(id));
    if let Some(status) = &facts.status {
        let from_nodes = check_nodes(status, &facts.disks, is_reported);
        findings.extend(from_nodes);
    }
    findings.extend(check_disks(&facts.disks));
    findings.extend(check_partitions(facts));
    findings.sort();
    findings
}

pub(crate) fn new_finding(
    severity: Severity,
    kind: &str,
    broker: Option<i32>,
    detail: String,
    step: impl Into<String>,
) -> Finding {
    Finding {
        severity,
        kind: kind.to_owned(),
        topic: None,
        partitions: Vec::new(),
        broker,
        detail,
        step: step.into(),
        cause: String::new(),
    }
}

pub(crate) fn broker_problem(kind: &str, broker: i32, detail: String, step: impl Into<String>) -> Finding {
    new_finding(Severity::Problem, kind, Some(broker), detail, step)
}

fn check_brokers(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut faulty = facts.disks.dirs.iter().filter_map(|dir| {
        let trouble = dir.metadata_fault.as_ref()?;
        let detail = format!(
            "topics and settings cannot be changed: the metadata log is {}: {}",
            trouble.kind, trouble.reason
        );
        Some((dir.broker, trouble, detail))
    });
    // If there is no controller, Metadata reports the queried broker as the controller.
    let controller = facts.status.as_ref().map_or(facts.controller, |it| it.controller);
    if controller.is_none() {
        let (detail, step) = match faulty.next() {
            Some((broker, trouble, detail)) => (
                format!("there is no controller: on broker {broker}, {detail}"),
                trouble.step(),
            ),
            None => (
                "there is no controller".to_owned(),
                "check that a majority of the controller nodes is running; no metadata can change without a controller"
                    .to_owned(),
            ),
        };
        findings.push(new_finding(Severity::Problem, "no_controller", None, detail, step));
    }
    findings.extend(
        faulty.map(|(broker, trouble, detail)| broker_problem(trouble.kind.word(), broker, detail, trouble.step())),
    );
    for (broker, problem) in &facts.disks.silent {
        let step =
            advice(problem).unwrap_or_else(|| "check that the broker is running and reachable from here".to_owned());
        let detail = match problem {
            ClientError::Connect { broker, reason, .. } => {
                let address = broker.rsplit(' ').next().unwrap_or(broker);
                format!("its advertised address {address} is unreachable: {reason}")
            }
            other => other.to_string(),
        };
        findings.push(broker_problem("broker_unreachable", *broker, detail, step));
    }
    let partitions = || facts.topics.iter().flat_map(|topic| &topic.partitions);
    let assigned: BTreeSet<i32> = partitions().flat_map(|it| it.replicas.iter().copied()).collect();
    for missing in assigned
        .iter()
        .filter(|id| !facts.nodes.iter().any(|node| node.id == **id))
    {
        let count = partitions().filter(|it| it.replicas.contains(missing)).count();
        let detail = format!("stopped or unreachable, with replicas of {count} partitions");
        let mut nodes = facts.status.iter().flat_map(|status| &status.nodes);
        let step = restart_advice(*missing, nodes.any(|it| it.id == *missing && it.to_be_replaced));
        findings.push(broker_problem("broker_missing", *missing, detail, step));
    }
    findings
}

fn restart_advice(node: i32, to_be_replaced: bool) -> String {
    match to_be_replaced {
        true => "the node is marked for replacement: start it with an empty data directory".to_owned(),
        false => format!("restart it; if its disk is lost, run `weir cluster replace {node}`"),
    }
}

/// Checks node liveness and inter-node links. Skips nodes that already have a finding.
fn check_nodes(status: &Status, disks: &Disks, is_reported: impl Fn(i32) -> bool) -> Vec<Finding> {
    let all_live = status.nodes.iter().all(|node| node.lives);
    let check_node = |node: &NodeStatus| {
        let found =
            |severity, kind, detail: &str, step| new_finding(severity, kind, Some(node.id), detail.to_owned(), step);
        if !node.lives {
            let (detail, step) = match disks.dirs.iter().any(|dir| dir.broker == node.id) {
                true => (
                    "running, but unreachable from the node that was queried",
                    "check the network between the nodes".to_owned(),
                ),
                false => (
                    "unreachable from the other nodes",
                    restart_advice(node.id, node.to_be_replaced),
                ),
            };
            return Some(found(Severity::Problem, "broker_missing", detail, step));
        }
        // Warn only if the metadata log's majority depends on this node. Other partitions get a `not_in_sync` finding.
        let is_needed = node.needed_by.contains(&format!("{METADATA_TOPIC}-0"));
        (is_needed && all_live && status.controller.is_some()).then(|| {
            let detail = "stopping it would leave no controller, because another node lags behind the metadata log";
            let step = "do not stop it until `weir cluster status` shows that it is safe to stop".to_owned();
            found(Severity::Warning, "needed", detail, step)
        })
    };
    let unreported = status.nodes.iter().filter(|node| !is_reported(node.id));
    let relayed = status.relayed.iter().map(|&RelayedLink { from, to, through }| {
        let detail = format!("cannot connect to broker {to}; broker {through} relays their traffic");
        let step = format!("repair the network between them before you stop broker {through}");
        broker_problem("link_down", from, detail, step)
    });
    let unheard = status.unheard.iter().map(|&(from, to)| {
        let detail = format!("receives no heartbeats from broker {from}, which is running");
        let step = "check the network between them, and the logs of both";
        broker_problem("link_down", to, detail, step)
    });
    unreported
        .filter_map(check_node)
        .chain(relayed)
        .chain(unheard)
        .collect()
}

fn check_disks(disks: &Disks) -> Vec<Finding> {
    let mut findings = Vec::new();
    for dir in &disks.dirs {
        let mut note = |severity, kind, detail, step| {
            let detail = format!("{}: {detail}", dir.path);
            findings.push(new_finding(severity, kind, Some(dir.broker), detail, step));
        };
        if let Some(code) = dir.error {
            let step = "check the broker's log, repair the disk, and restart the broker";
            let detail = format!("the directory is offline ({code})");
            note(Severity::Problem, "disk_offline", detail, step);
        }
        if dir.strays > 0 {
            let dirs = if dir.strays == 1 { "directory" } else { "directories" };
            let detail = format!(
                "{} {dirs} (…-stray) with records of topics that are not in the metadata",
                dir.strays
            );
            let step = "restore the records (see stray directories in docs/operating/troubleshooting.md), or remove the directories";
            note(Severity::Warning, "stray_data", detail, step);
        }
        let Some((total, free)) = dir.space.filter(|(total, _)| *total > 0) else {
            continue;
        };
        let is_below = |(percent, bytes): (u64, u64)| free < total / 100 * percent && free < bytes;
        let step = "free up disk space: lower retention.ms or retention.bytes of large topics (`weir topic list`), or enlarge the disk";
        let detail = format!("{} of {} free", human_bytes(free), human_bytes(total));
        if free < MIN_FREE_DISK_BYTES || is_below(DISK_FULL_THRESHOLD) {
            note(Severity::Problem, "disk_full", detail, step);
        } else if is_below(LOW_DISK_THRESHOLD) {
            note(Severity::Warning, "disk_low", detail, step);
        }
    }
    findings
}

/// Merges a topic's partitions with the same problem into one finding, with the first partition's detail.
fn check_partitions(facts: &Facts) -> Vec<Finding> {
    let mut found: BTreeMap<Finding, (String, Vec<i32>)> = BTreeMap::new();
    for topic in &facts.topics {
        for partition in &topic.partitions {
            if let Some(mut finding) = check_partition(facts, &topic.name, partition) {
                let detail = match finding.cause.is_empty() {
                    true => finding.detail.clone(),
                    false => std::mem::take(&mut finding.detail),
                };
                let first = found.entry(finding).or_insert((detail, Vec::new()));
                first.1.push(partition.index);
            }
        }
    }
    let merged = found.into_iter().map(|(finding, (detail, partitions))| Finding {
        detail,
        partitions,
        ..finding
    });
    merged.collect()
}

/// Returns a partition's most severe finding.
fn check_partition(facts: &Facts, topic: &str, partition: &Partition) -> Option<Finding> {
    let name = (topic.to_owned(), partition.index);
    let (in_sync, replicas) = (partition.isr.len(), partition.replicas.len());
    let tie_breaker = facts.tie_breakers.get(&name);
    // With a tie-breaker the limit is the two listed replicas, also during a reassignment.
    let limit = tie_breaker
        .filter(|it| it.broker.is_some())
        .map_or(replicas, |it| it.listed.len());
    let min_isr = facts.min_isr.get(topic).copied().unwrap_or(0).min(limit);
    let finding = |severity, kind: &str, detail: String, step: &str| {
        Some(Finding {
            topic: Some(topic.to_owned()),
            ..new_finding(severity, kind, None, detail, step)
        })
    };
    if let Some(trouble) = facts.disks.faults.get(&name) {
        let kind = trouble.kind.to_string();
        let detail = format!("{kind}: {}", trouble.reason);
        let mut lacking = facts.status.iter().flat_map(|status| &status.lacking);
        let is_moving = lacking.any(|it| it.moving && it.topic == topic && it.partition == partition.index);
        let step = match trouble.kind == node::FaultKind::Damaged && replicas > 1 {
            // During a reassignment, `replicas` includes the new replicas, which may still be empty.
            true if is_moving && partition.leader.is_none() => format!(
                "check that disk. If another replica had all records before the reassignment, run `weir cluster recover`; otherwise {}",
                trouble.step()
            ),
            true => {
                "check that disk. The replica is rebuilt when the others have a leader; if they cannot elect one, run `weir cluster recover`"
                    .to_owned()
            }
            false => trouble.step(),
        };
        let found = finding(Severity::Problem, &kind, detail, &step);
        return found.map(|found| Finding {
            cause: trouble.cause().to_owned(),
            ..found
        });
    }
    if partition.leader.is_none() {
        let detail = "no leader, so reads and writes fail".to_owned();
        let step = "start the brokers that hold its replicas (`weir topic describe` lists them)";
        let step = match facts.status {
            Some(_) => format!("{step}. If they are permanently lost, run `weir cluster recover`"),
            None => step.to_owned(),
        };
        return finding(Severity::Problem, "no_leader", detail, &step);
    }
    if let Some(problem) = facts.unanswered.get(&name).filter(|it| !is_ignorable(it)) {
        let (detail, step) = match problem {
            ClientError::Refused { code, .. } => (format!("its leader responds with {code}"), None),
            other => (other.to_string(), advice(other)),
        };
        let step = step.unwrap_or_else(|| "check the leader's log".to_owned());
        return finding(Severity::Problem, "unavailable", detail, &step);
    }
    // A tie-breaker that leads appears in the ISR in place of an assigned in-sync replica.
    if in_sync + usize::from(tie_breaker.is_some_and(|it| it.is_in_sync && it.counts)) < min_isr {
        let detail = format!("{in_sync} of {replicas} replicas are in sync, but acks=all requires {min_isr}");
        let step = "start the missing brokers, or check their logs";
        return finding(Severity::Problem, "below_min_isr", detail, step);
    }
    if in_sync < replicas {
        let detail = format!("{in_sync} of {replicas} replicas are in sync");
        let step = "the others may be catching up; check the brokers if this persists";
        return finding(Severity::Warning, "not_in_sync", detail, step);
    }
    match tie_breaker.and_then(|it| Some((it.broker?, it.is_in_sync))) {
        Some((broker, false)) => {
            let detail = format!("the tie-breaker on broker {broker} is not in sync");
            let step = "it may be catching up; check that broker if this persists";
            finding(Severity::Warning, "not_in_sync", detail, step)
        }
        None if replicas == 2 && facts.wants_tie_breakers => {
            let detail = "two replicas and no tie-breaker, so it is unavailable if either broker is down";
            let step = "run `weir cluster replicate --tie-breakers`; with --dry-run it shows how much data it copies";
            let found = finding(Severity::Warning, "no_tie_breaker", detail.to_owned(), step);
            found.map(|found| Finding {
                cause: detail.to_owned(),
                ..found
            })
        }
        _ => None,
    }
}

/// Whether the error needs no partition finding: an unreachable broker is reported once, and a leader change is
/// transient.
fn is_ignorable(problem: &ClientError) -> bool {
    match problem {
        ClientError::Refused { code, .. } => {
            code.is_refused_for_now() || *code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
        ClientError::OutOfService { .. } => false,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::admin::{LogDir, Topic};
    use client::cluster::Node;
    use node::fault::{FaultKind, PartitionFault};
    use weir_config::HostPort;

    fn partition(index: i32, leader: i32, replicas: &[i32], isr: &[i32]) -> Partition {
        Partition {
            index,
            leader: Some(leader).filter(|id| *id > 0),
            leader_epoch: None,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            offline: Vec::new(),
        }
    }

    fn healthy(partitions: Vec<Partition>) -> Facts {
        let node = |id| Node {
            id,
            address: HostPort {
                host: "h".to_owned(),
                port: 1,
            },
            rack: None,
        };
        Facts {
            topics: vec![Topic {
                name: "t".to_owned(),
                id: uuid::Uuid::nil(),
                is_internal: false,
                partitions,
            }],
            nodes: vec![node(1), node(2), node(3)],
            controller: Some(1),
            min_isr: [("t".to_owned(), 2)].into(),
            ..Facts::default()
        }
    }

    #[test]
    fn reports_missing_tie_breaker_and_counts_it_toward_min_isr() {
        let pair = |isr: &[i32]| Partition {
            index: 0,
            leader: Some(1),
            leader_epoch: Some(1),
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            offline: Vec::new(),
        };
        let found = |isr: &[i32], state: Option<(bool, bool)>| {
            let mut facts = healthy(vec![pair(isr)]);
            facts.wants_tie_breakers = true;
            if let Some((is_in_sync, counts)) = state {
                let mut state = client::admin::TieBreakerState::new(Some(3), vec![1, 2]);
                (state.is_in_sync, state.counts) = (is_in_sync, counts);
                facts.tie_breakers.insert(("t".to_owned(), 0), state);
            }
            Vec::from_iter(cluster_findings(&facts).into_iter().map(|it| it.kind))
        };
        assert_eq!(found(&[1, 2], None), ["no_tie_breaker"]);
        assert_eq!(found(&[1, 2], Some((true, true))), [""; 0]);
        assert_eq!(found(&[1, 2], Some((false, true))), ["not_in_sync"]);
        assert_eq!(found(&[1], Some((true, true))), ["not_in_sync"]);
        assert_eq!(found(&[1], Some((true, false))), ["below_min_isr"]);

        let mut moving = pair(&[1, 2]);
        moving.replicas.push(4);
        let mut facts = healthy(vec![moving]);
        facts.min_isr.insert("t".to_owned(), 3);
        let state = client::admin::TieBreakerState::new(Some(3), vec![1, 4]);
        facts.tie_breakers.insert(("t".to_owned(), 0), state);
        assert!(kinds(&facts).iter().all(|(_, kind, _)| kind != "below_min_isr"));
    }

    fn kinds(facts: &Facts) -> Vec<(Severity, String, String)> {
        let all = cluster_findings(facts);
        all.iter()
            .map(|it| (it.severity, it.kind.clone(), it.subject()))
            .collect()
    }

    fn problem(kind: &str, subject: &str) -> (Severity, String, String) {
        (Severity::Problem, kind.to_owned(), subject.to_owned())
    }

    #[test]
    fn healthy_cluster_has_no_findings() {
        let all = [1, 2, 3];
        assert_eq!(
            kinds(&healthy(vec![partition(0, 1, &all, &all), partition(1, 2, &[2], &[2])])),
            []
        );
    }

    #[test]
    fn classifies_and_groups_partition_problems() {
        let all = [1, 2, 3];
        let mut facts = healthy(vec![
            partition(0, 0, &all, &[]),
            partition(1, 0, &all, &[]),
            partition(2, 1, &all, &[1]),
            partition(3, 1, &all, &[1, 2]),
            partition(4, 1, &all, &all),
            partition(5, 1, &all, &all),
        ]);
        let trouble = PartitionFault {
            kind: FaultKind::Damaged,
            reason: "byte 5".to_owned(),
        };
        facts.disks.faults.insert(("t".to_owned(), 4), trouble);
        let refused = |code| ClientError::Refused {
            subject: "t-5".to_owned(),
            code,
            message: None,
        };
        facts
            .unanswered
            .insert(("t".to_owned(), 5), refused(ErrorCode::KAFKA_STORAGE_ERROR));
        let found = [
            problem("below_min_isr", "t-2"),
            problem("damaged", "t-4"),
            problem("no_leader", "t, partitions 0, 1"),
            problem("unavailable", "t-5"),
            (Severity::Warning, "not_in_sync".to_owned(), "t-3".to_owned()),
        ];
        assert_eq!(kinds(&facts), found);
        facts
            .unanswered
            .insert(("t".to_owned(), 5), refused(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        assert_eq!(kinds(&facts).len(), 4);
    }

    #[test]
    fn reports_missing_brokers_and_full_or_offline_disks() {
        let mut facts = healthy(vec![partition(0, 1, &[1, 4], &[1, 4])]);
        facts.controller = None;
        let dir = |broker, space, error| LogDir {
            broker,
            path: "/d".to_owned(),
            error,
            strays: 0,
            space,
            metadata_fault: None,
        };
        const GIB: u64 = 1 << 30;
        facts.disks.dirs = vec![
            dir(1, Some((1000 * GIB, GIB / 2)), None),
            dir(2, Some((100 * GIB, 5 * GIB)), None),
            dir(3, None, Some(ErrorCode::KAFKA_STORAGE_ERROR)),
            dir(3, Some((1 << 28, 1 << 26)), None),
            dir(3, Some((5000 * GIB, 20 * GIB)), None),
        ];
        let found = [
            problem("broker_missing", "broker 4"),
            problem("disk_full", "broker 1"),
            problem("disk_full", "broker 3"),
            problem("disk_offline", "broker 3"),
            problem("no_controller", "the cluster"),
            (Severity::Warning, "disk_low".to_owned(), "broker 2".to_owned()),
        ];
        assert_eq!(kinds(&facts), found);
    }

    #[test]
    fn node_status_reveals_broken_links_and_dead_nodes() {
        let mut facts = healthy(vec![partition(0, 1, &[1], &[1])]);
        let node = |id, lives| NodeStatus {
            id,
            lives,
            to_be_replaced: !lives,
            leads: 0,
            replicas: 0,
            needed_by: Vec::from_iter((id == 1).then(|| "__cluster_metadata-0".to_owned())),
            not_spread: Vec::new(),
            below_min_isr: Vec::new(),
            last_in_sync: Vec::new(),
            interrupted: Vec::new(),
        };
        let status = |third_lives| Status {
            controller: Some(1),
            quorum: Default::default(),
            nodes: vec![node(1, true), node(2, true), node(3, third_lives)],
            lacking: Vec::new(),
            relayed: Vec::new(),
            unheard: Vec::new(),
        };
        facts.status = Some(Status {
            controller: None,
            relayed: vec![RelayedLink {
                from: 2,
                to: 1,
                through: 3,
            }],
            ..status(true)
        });
        let found = [
            problem("link_down", "broker 2"),
            problem("no_controller", "the cluster"),
        ];
        assert_eq!(kinds(&facts), found);
        facts.status = Some(status(true));
        assert_eq!(
            kinds(&facts),
            [(Severity::Warning, "needed".to_owned(), "broker 1".to_owned())]
        );
        // Node 3 is dead, but has no replicas and is still listed in Metadata.
        facts.status = Some(status(false));
        assert_eq!(kinds(&facts), [problem("broker_missing", "broker 3")]);
        assert!(cluster_findings(&facts)[0].step.contains("empty data directory"));
        facts.disks.dirs = vec![LogDir {
            broker: 3,
            path: "/d".to_owned(),
            error: None,
            space: None,
            strays: 0,
            metadata_fault: None,
        }];
        assert_eq!(cluster_findings(&facts)[0].step, "check the network between the nodes");
        facts.nodes.pop();
        facts.topics[0].partitions = vec![partition(0, -1, &[3], &[3])];
        let found = [problem("broker_missing", "broker 3"), problem("no_leader", "t-0")];
        assert_eq!(kinds(&facts), found);
        let findings = cluster_findings(&facts);
        assert!(findings[0].step.contains("empty data directory") && findings[1].step.contains("recover"));
    }

    #[test]
    fn groups_findings_with_the_same_cause() {
        let mut facts = healthy(vec![partition(0, 1, &[1], &[1]), partition(1, 1, &[1], &[1])]);
        let topic = facts.topics.remove(0);
        for number in 0..40 {
            let name = format!("t{number}");
            for index in 0..2 {
                let trouble = PartitionFault {
                    kind: FaultKind::Unavailable,
                    reason: format!("open /d/{name}-{index}/0.log: Too many open files (os error 24)"),
                };
                facts.disks.faults.insert((name.clone(), index), trouble);
            }
            facts.topics.push(Topic { name, ..topic.clone() });
        }
        let findings = cluster_findings(&facts);
        assert_eq!(findings.len(), 40);
        assert_eq!(findings[0].partitions, [0, 1]);
        let [(subject, found)] = &group_by_cause(&findings)[..] else {
            panic!("one line")
        };
        assert_eq!(subject, "80 partitions of 40 topics, such as t0, partitions 0, 1");
        assert!(found.detail.contains("open /d/t0-0/0.log: Too many") && found.step.contains("LimitNOFILE"));
    }

    #[test]
    fn failed_metadata_log_explains_missing_controller() {
        let mut facts = healthy(vec![partition(0, 1, &[1], &[1])]);
        facts.controller = None;
        facts.disks.dirs = vec![LogDir {
            broker: 1,
            path: "/d".to_owned(),
            error: None,
            space: None,
            strays: 0,
            metadata_fault: Some(PartitionFault {
                kind: FaultKind::Failed,
                reason: "sync /d: Input/output error".to_owned(),
            }),
        }];
        let findings = cluster_findings(&facts);
        assert_eq!(kinds(&facts), [problem("no_controller", "the cluster")]);
        assert!(findings[0].detail.contains("sync /d") && findings[0].step.contains("restart"));
        facts.controller = Some(1);
        assert_eq!(kinds(&facts), [problem("failed", "broker 1")]);
    }
}
