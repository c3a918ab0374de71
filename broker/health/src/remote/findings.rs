//! Health findings about tiered storage. Pure.
//!
//! An outage of the store is one warning, however many partitions it affects: it may end by itself, and must not hold up a script
//! that waits for a healthy cluster between restarts.

use std::collections::{BTreeMap, BTreeSet};

use super::{FaultKind, RemoteFault, RemoteReport};
use crate::findings::{broker_problem, new_finding};
use crate::{Finding, Severity, human_bytes};

/// An upload that has waited this long is reported as lagging.
const UPLOAD_LAG_WARNING_SECS: u64 = 600;
const MAX_IDS_SHOWN: usize = 4;

/// The findings, unsorted.
pub fn remote_findings(report: &RemoteReport) -> Vec<Finding> {
    let mut groups: BTreeMap<_, Vec<&RemoteFault>> = BTreeMap::new();
    for fault in &report.faults {
        let scope = match fault.kind {
            FaultKind::NotConfigured => (Some(fault.node), None),
            FaultKind::Diverged | FaultKind::Damaged | FaultKind::Failed => (None, fault.topic.as_deref()),
            _ => (None, None),
        };
        groups.entry((fault.kind, scope)).or_default().push(fault);
    }
    // The controller's own fault already explains why the store is unclaimed.
    if report.faults.iter().any(|it| it.topic.is_none()) {
        groups.retain(|(kind, _), _| *kind != FaultKind::StoreUnclaimed);
    }
    let mut findings: Vec<_> = groups.values().map(|faults| fault_finding(faults)).collect();
    findings.extend(lag_finding(report));
    findings.extend(unknown_topics_finding(&report.unknown_topic_ids));
    findings.extend(report.silent.iter().map(|(node, reason)| {
        let detail = format!("the state of its tiered storage is unknown: {reason}");
        let step = "check that the broker is running and has http in weir.doors";
        new_finding(Severity::Warning, "remote_status_unknown", Some(*node), detail, step)
    }));
    findings
}

/// One finding for faults of the same kind and scope.
fn fault_finding(faults: &[&RemoteFault]) -> Finding {
    let first = faults[0];
    let nodes: BTreeSet<_> = faults.iter().map(|it| it.node).collect();
    let nodes: Vec<_> = nodes.iter().map(i32::to_string).collect();
    let partitions = faults
        .iter()
        .flat_map(|it| it.partitions.iter().map(|index| (&it.topic, *index)));
    let partitions: BTreeSet<_> = partitions.collect();
    let brokers = format!("broker{} {}", plural_suffix(nodes.len()), nodes.join(", "));
    let detail = match partitions.len() {
        0 => format!("{} (on {brokers})", first.message),
        count => format!(
            "{} ({count} partition{} on {brokers})",
            first.message,
            plural_suffix(count)
        ),
    };
    let of_topic = |kind: &str, step: String| Finding {
        topic: first.topic.clone(),
        partitions: partitions.iter().map(|(_, index)| *index).collect(),
        cause: kind.to_owned(),
        ..problem(kind, format!("{} (on {brokers})", first.message), step)
    };
    let topic = first.topic.as_deref().unwrap_or("TOPIC");
    match first.kind {
        FaultKind::StoreUnavailable => warning(
            "remote_store_unavailable",
            detail,
            "check the store, the network and the brokers' credentials; until it responds, uploads wait, disks fill, and records \
             that are only in the store cannot be read",
        ),
        FaultKind::StoreUnclaimed => warning(
            "remote_store_unavailable",
            detail,
            "check that there is a controller, and that it has the same weir.remote.store and key as the brokers",
        ),
        FaultKind::StoreMisconfigured => problem(
            "remote_store_misconfigured",
            detail,
            "give every node this cluster's own weir.remote.store and key, or run `weir remote repair` if the store is the right one \
             and its `owner` object is lost or corrupt; until then those brokers upload and delete nothing",
        ),
        FaultKind::StateNotSaved => warning(
            "remote_state_not_saved",
            detail,
            "check the controller's log; until it succeeds, `weir restore --from-remote` would restore older settings and offsets",
        ),
        FaultKind::RecoveryUnconfirmed => problem(
            "remote_recovery_unconfirmed",
            detail,
            "see docs/operating/cluster-failures.md",
        ),
        FaultKind::NotConfigured => {
            let (count, plural) = (partitions.len(), plural_suffix(partitions.len()));
            let detail =
                format!("it holds {count} tiered partition{plural}, but tiered storage is not configured on it");
            let step = "restart it with remote.log.storage.system.enable=true and the cluster's weir.remote.store";
            broker_problem("remote_not_configured", first.node, detail, step)
        }
        FaultKind::Diverged => of_topic(
            "remote_diverged",
            format!(
                "stop any other copy of this cluster that uses the store, then run `weir remote repair {topic}`; see \
                 docs/operating/tiered-storage.md"
            ),
        ),
        FaultKind::Damaged => of_topic(
            "remote_damaged",
            format!(
                "run `weir remote verify {topic} --deep`, then make the objects readable or run `weir remote repair {topic} --deep`; \
                 consumers wait at the damaged offsets"
            ),
        ),
        FaultKind::Failed => of_topic("remote_upload_failed", "check that broker's log and disk".to_owned()),
    }
}

/// One finding for the partitions whose lag no fault explains.
fn lag_finding(report: &RemoteReport) -> Option<Finding> {
    let lagging = report.topics.iter().flat_map(|(name, topic)| {
        let all = topic.reported.iter();
        all.filter(|(index, it)| {
            it.upload_lag_seconds >= UPLOAD_LAG_WARNING_SECS && report.fault_of(name, **index).is_none()
        })
    });
    let lagging: Vec<_> = lagging.map(|(_, tiers)| tiers).collect();
    let minutes = lagging.iter().map(|it| it.upload_lag_seconds).max()? / 60;
    let bytes = human_bytes(lagging.iter().map(|it| it.upload_lag_bytes).sum());
    let (count, plural) = (lagging.len(), plural_suffix(lagging.len()));
    Some(warning(
        "remote_upload_lag",
        format!("{bytes} of {count} partition{plural} have waited for upload for up to {minutes} minutes"),
        "`weir remote status` lists the topics; check the bandwidth to the store, remote.log.manager.copy.max.bytes.per.second, and whether \
         a transaction holds uploads back: `weir transaction list --open`, `weir transaction find-hanging`",
    ))
}

fn unknown_topics_finding(ids: &[String]) -> Option<Finding> {
    let mut named = ids[..ids.len().min(MAX_IDS_SHOWN)].join(", ");
    if ids.len() > MAX_IDS_SHOWN {
        named += &format!(" and {} more", ids.len() - MAX_IDS_SHOWN);
    }
    (!ids.is_empty()).then(|| {
        warning(
            "remote_unknown_topics",
            format!("the remote store has directories of topics that this cluster does not know: {named}"),
            "Weir never deletes them; if the metadata was not rolled back and no other cluster uses them, delete them from the store",
        )
    })
}

fn problem(kind: &str, detail: String, step: impl Into<String>) -> Finding {
    new_finding(Severity::Problem, kind, None, detail, step)
}

fn warning(kind: &str, detail: String, step: &str) -> Finding {
    new_finding(Severity::Warning, kind, None, detail, step)
}

fn plural_suffix(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
