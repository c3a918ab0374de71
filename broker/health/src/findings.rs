//! The health checks: turns cluster state into findings. Pure.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{Disks, Partition};
use client::{ClientError, ErrorCode};
use node::METADATA_TOPIC;
use serde::Serialize;

use crate::status::{NodeStatus, RelayedLink, Status};
use crate::{Facts, advice, human_bytes};

/// Free bytes below which a disk is full, whatever its size: Weir refuses records below half of it.
const FULL_BYTES: u64 = 128 << 20;
/// A disk is full, too, below these of a hundred parts and bytes free; both have to be so.
const FULL: (u64, u64) = (1, 1 << 30);
/// And soon full below these.
const LOW: (u64, u64) = (10, 10 << 30);
/// Topics that have a line of their own though they have one cause.
const MAX_ALIKE: usize = 4;
/// Partitions that a line names.
const MAX_NAMED: usize = 8;

/// Whether somebody has to act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Somebody has to.
    Problem,
    /// It serves, and may heal by itself.
    Warning,
}

/// Something that is not as it should be.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// Whether an operator must act.
    pub severity: Severity,
    /// A word for programs.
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
    /// What is wrong.
    pub detail: String,
    /// What helps.
    pub step: String,
    /// What is the same for all that have it from one cause; empty where that is the detail.
    #[serde(skip)]
    pub cause: String,
}

impl Finding {
    /// What it is about, for people.
    pub fn subject(&self) -> String {
        let topic = match (&self.topic, &self.partitions[..]) {
            (None, _) => None,
            (Some(topic), []) => Some(topic.clone()),
            (Some(topic), [one]) => Some(format!("{topic}-{one}")),
            (Some(topic), all) => {
                let named: Vec<String> = all.iter().take(MAX_NAMED).map(i32::to_string).collect();
                let named = named.join(", ");
                Some(match all.len().saturating_sub(MAX_NAMED) {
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

/// Collapses the findings of many topics with one cause into one line: its subject, and the first of them.
pub fn group_by_cause(findings: &[Finding]) -> Vec<(String, &Finding)> {
    let key = |finding: &Finding| (finding.severity, finding.kind.clone(), finding.cause.clone());
    let mut alike: BTreeMap<_, Vec<&Finding>> = BTreeMap::new();
    for finding in findings.iter().filter(|it| !it.cause.is_empty()) {
        alike.entry(key(finding)).or_default().push(finding);
    }
    let lines = findings.iter().filter_map(|finding| {
        let all = alike.get(&key(finding)).filter(|all| all.len() > MAX_ALIKE);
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
    let mut findings = of_brokers(facts);
    let is_told = |id| findings.iter().any(|it| it.broker == Some(id));
    if let Some(status) = &facts.status {
        let of_nodes = of_nodes(status, &facts.disks, is_told);
        findings.extend(of_nodes);
    }
    findings.extend(of_disks(&facts.disks));
    findings.extend(of_partitions(facts));
    findings.sort();
    findings
}

fn of_broker(severity: Severity, kind: &str, broker: Option<i32>, detail: String, step: impl Into<String>) -> Finding {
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

/// A problem of one broker.
pub(crate) fn broker_problem(kind: &str, broker: i32, detail: String, step: impl Into<String>) -> Finding {
    of_broker(Severity::Problem, kind, Some(broker), detail, step)
}

fn of_brokers(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut troubled = facts.disks.dirs.iter().filter_map(|dir| {
        let trouble = dir.metadata_trouble.as_ref()?;
        let detail = format!(
            "topics and settings cannot be changed: the metadata log is {}: {}",
            trouble.kind, trouble.reason
        );
        Some((dir.broker, trouble, detail))
    });
    // Metadata names the broker that was asked if there is no controller.
    let controller = facts.status.as_ref().map_or(facts.controller, |it| it.controller);
    if controller.is_none() {
        let (detail, step) = match troubled.next() {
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
        findings.push(of_broker(Severity::Problem, "no_controller", None, detail, step));
    }
    findings.extend(
        troubled.map(|(broker, trouble, detail)| broker_problem(trouble.kind.word(), broker, detail, trouble.step())),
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
        let step = bring_back(*missing, nodes.any(|it| it.id == *missing && it.to_be_replaced));
        findings.push(broker_problem("broker_missing", *missing, detail, step));
    }
    findings
}

fn bring_back(node: i32, is_given_up: bool) -> String {
    match is_given_up {
        true => "the node is marked for replacement: start it with an empty data directory".to_owned(),
        false => format!("restart it; if its disk is lost, run `weir cluster replace {node}`"),
    }
}

/// What only the nodes know of each other, of those of which nothing else is told.
fn of_nodes(status: &Status, disks: &Disks, is_told: impl Fn(i32) -> bool) -> Vec<Finding> {
    let all_live = status.nodes.iter().all(|node| node.lives);
    let of_node = |node: &NodeStatus| {
        let found =
            |severity, kind, detail: &str, step| of_broker(severity, kind, Some(node.id), detail.to_owned(), step);
        if !node.lives {
            let (detail, step) = match disks.dirs.iter().any(|dir| dir.broker == node.id) {
                true => (
                    "running, but unreachable from the node that was queried",
                    "check the network between the nodes".to_owned(),
                ),
                false => (
                    "unreachable from the other nodes",
                    bring_back(node.id, node.to_be_replaced),
                ),
            };
            return Some(found(Severity::Problem, "broker_missing", detail, step));
        }
        // Of other partitions it is told that they are not in sync.
        let is_needed = node.needed_by.contains(&format!("{METADATA_TOPIC}-0"));
        (is_needed && all_live && status.controller.is_some()).then(|| {
            let detail = "stopping it would leave no controller, because another node lags behind the metadata log";
            let step = "do not stop it until `weir cluster status` shows that it is safe to stop".to_owned();
            found(Severity::Warning, "needed", detail, step)
        })
    };
    let untold = status.nodes.iter().filter(|node| !is_told(node.id));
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
    untold.filter_map(of_node).chain(relayed).chain(unheard).collect()
}

fn of_disks(disks: &Disks) -> Vec<Finding> {
    let mut findings = Vec::new();
    for dir in &disks.dirs {
        let mut note = |severity, kind, detail, step| {
            let detail = format!("{}: {detail}", dir.path);
            findings.push(of_broker(severity, kind, Some(dir.broker), detail, step));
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
        if free < FULL_BYTES || is_below(FULL) {
            note(Severity::Problem, "disk_full", detail, step);
        } else if is_below(LOW) {
            note(Severity::Warning, "disk_low", detail, step);
        }
    }
    findings
}

/// Partitions of a topic that have the same trouble are one finding, which tells it as the first of them does.
fn of_partitions(facts: &Facts) -> Vec<Finding> {
    let mut found: BTreeMap<Finding, (String, Vec<i32>)> = BTreeMap::new();
    for topic in &facts.topics {
        for partition in &topic.partitions {
            if let Some(mut finding) = of_partition(facts, &topic.name, partition) {
                let detail = match finding.cause.is_empty() {
                    true => finding.detail.clone(),
                    false => std::mem::take(&mut finding.detail),
                };
                let first = found.entry(finding).or_insert((detail, Vec::new()));
                first.1.push(partition.index);
            }
        }
    }
    let whole = found.into_iter().map(|(finding, (detail, partitions))| Finding {
        detail,
        partitions,
        ..finding
    });
    whole.collect()
}

/// The worst that is to be said of a partition.
fn of_partition(facts: &Facts, topic: &str, partition: &Partition) -> Option<Finding> {
    let name = (topic.to_owned(), partition.index);
    let (in_sync, replicas) = (partition.isr.len(), partition.replicas.len());
    let least = facts.min_isr.get(topic).copied().unwrap_or(0).min(replicas);
    let finding = |severity, kind: &str, detail: String, step: &str| {
        Some(Finding {
            topic: Some(topic.to_owned()),
            ..of_broker(severity, kind, None, detail, step)
        })
    };
    if let Some(trouble) = facts.disks.troubles.get(&name) {
        let kind = trouble.kind.to_string();
        let detail = format!("{kind}: {}", trouble.reason);
        let mut lacking = facts.status.iter().flat_map(|status| &status.lacking);
        let is_moving = lacking.any(|it| it.moving && it.topic == topic && it.partition == partition.index);
        let step = match trouble.kind == node::FaultKind::Damaged && replicas > 1 {
            // The new replicas are listed, but may be empty.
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
        let told = finding(Severity::Problem, &kind, detail, &step);
        return told.map(|told| Finding {
            cause: trouble.cause().to_owned(),
            ..told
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
    if let Some(problem) = facts.unanswered.get(&name).filter(|it| !is_told_elsewhere(it)) {
        let (detail, step) = match problem {
            ClientError::Refused { code, .. } => (format!("its leader responds with {code}"), None),
            other => (other.to_string(), advice(other)),
        };
        let step = step.unwrap_or_else(|| "check the leader's log".to_owned());
        return finding(Severity::Problem, "unavailable", detail, &step);
    }
    let tie_breaker = facts.tie_breakers.get(&name);
    // One that leads is in the ISR in place of a listed replica that is in sync.
    if in_sync + usize::from(tie_breaker.is_some_and(|it| it.is_in_sync && it.counts)) < least {
        let detail = format!("{in_sync} of {replicas} replicas are in sync, but acks=all requires {least}");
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

/// A broker that does not answer is one finding, whatever it leads; one whose partition has just moved is none.
fn is_told_elsewhere(problem: &ClientError) -> bool {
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

    fn sound(partitions: Vec<Partition>) -> Facts {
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
    fn a_tie_breaker_is_missed_and_counts_as_a_copy() {
        let pair = |isr: &[i32]| Partition {
            index: 0,
            leader: Some(1),
            leader_epoch: Some(1),
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            offline: Vec::new(),
        };
        let found = |isr: &[i32], state: Option<(bool, bool)>| {
            let mut facts = sound(vec![pair(isr)]);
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
    fn a_sound_cluster_has_no_findings() {
        let all = [1, 2, 3];
        assert_eq!(
            kinds(&sound(vec![partition(0, 1, &all, &all), partition(1, 2, &[2], &[2])])),
            []
        );
    }

    #[test]
    fn partitions_are_judged_and_put_together() {
        let all = [1, 2, 3];
        let mut facts = sound(vec![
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
        facts.disks.troubles.insert(("t".to_owned(), 4), trouble);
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
    fn brokers_and_disks() {
        let mut facts = sound(vec![partition(0, 1, &[1, 4], &[1, 4])]);
        facts.controller = None;
        let dir = |broker, space, error| LogDir {
            broker,
            path: "/d".to_owned(),
            error,
            strays: 0,
            space,
            metadata_trouble: None,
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
    fn what_the_nodes_say_of_each_other_counts() {
        let mut facts = sound(vec![partition(0, 1, &[1], &[1])]);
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
            interrupted: None,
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
        // It has no replica, and clients are still told of it.
        facts.status = Some(status(false));
        assert_eq!(kinds(&facts), [problem("broker_missing", "broker 3")]);
        assert!(cluster_findings(&facts)[0].step.contains("empty data directory"));
        facts.disks.dirs = vec![LogDir {
            broker: 3,
            path: "/d".to_owned(),
            error: None,
            space: None,
            strays: 0,
            metadata_trouble: None,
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
    fn what_has_one_cause_is_told_once() {
        let mut facts = sound(vec![partition(0, 1, &[1], &[1]), partition(1, 1, &[1], &[1])]);
        let topic = facts.topics.remove(0);
        for number in 0..40 {
            let name = format!("t{number}");
            for index in 0..2 {
                let trouble = PartitionFault {
                    kind: FaultKind::Unavailable,
                    reason: format!("open /d/{name}-{index}/0.log: Too many open files (os error 24)"),
                };
                facts.disks.troubles.insert((name.clone(), index), trouble);
            }
            facts.topics.push(Topic { name, ..topic.clone() });
        }
        let findings = cluster_findings(&facts);
        assert_eq!(findings.len(), 40);
        assert_eq!(findings[0].partitions, [0, 1]);
        let [(subject, told)] = &group_by_cause(&findings)[..] else {
            panic!("one line")
        };
        assert_eq!(subject, "80 partitions of 40 topics, such as t0, partitions 0, 1");
        assert!(told.detail.contains("open /d/t0-0/0.log: Too many") && told.step.contains("LimitNOFILE"));
    }

    #[test]
    fn a_metadata_log_that_takes_no_writes_is_why_there_is_no_controller() {
        let mut facts = sound(vec![partition(0, 1, &[1], &[1])]);
        facts.controller = None;
        facts.disks.dirs = vec![LogDir {
            broker: 1,
            path: "/d".to_owned(),
            error: None,
            space: None,
            strays: 0,
            metadata_trouble: Some(PartitionFault {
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
