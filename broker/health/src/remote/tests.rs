use tiered_storage::{Operation, RemoteError};

use super::*;
use crate::{Finding, Severity, group_by_cause};

fn fault(node: i32, kind: FaultKind, topic: Option<&str>, partitions: &[i32]) -> RemoteFault {
    RemoteFault {
        node,
        kind,
        topic: topic.map(str::to_owned),
        partitions: partitions.to_vec(),
        message: "it fails".to_owned(),
    }
}

fn findings(faults: Vec<RemoteFault>) -> Vec<Finding> {
    remote_findings(&RemoteReport {
        faults,
        ..RemoteReport::default()
    })
}

/// A report that covers one of the two partitions of topic `t`.
fn leader_report(partition: i32, tiers: Tiers) -> RemoteReport {
    let topic = TieredTopic {
        partitions: 2,
        reported: [(partition, tiers)].into(),
    };
    RemoteReport {
        topics: [("t".to_owned(), topic)].into(),
        ..RemoteReport::default()
    }
}

#[test]
fn classifies_store_errors() {
    let corrupt = |name: &str| RemoteError::Corrupt {
        name: name.to_owned(),
        reason: "it is truncated".to_owned(),
    };
    let unavailable = RemoteError::Unavailable {
        operation: Operation::Get,
        name: "owner".to_owned(),
        reason: "x is missing from the remote store".to_owned(),
    };
    for (error, kind) in [
        (unavailable, FaultKind::StoreUnavailable),
        (RemoteError::Missing("a/0/data/b".to_owned()), FaultKind::Damaged),
        (corrupt("a/0/data/b"), FaultKind::Damaged),
        (corrupt("owner"), FaultKind::StoreMisconfigured),
        (
            RemoteError::Misconfigured("wrong key".to_owned()),
            FaultKind::StoreMisconfigured,
        ),
    ] {
        assert_eq!(FaultKind::of(&error.to_string()), kind, "{error}");
    }
    let saving = |cause| FaultKind::of(&format!("cannot save the cluster's state: {cause}"));
    assert_eq!(
        saving("the remote store failed to put a: b"),
        FaultKind::StoreUnavailable
    );
    assert_eq!(saving("no coordinator"), FaultKind::StateNotSaved);
}

#[test]
fn store_outage_yields_a_single_warning() {
    let outage = |number: i32| {
        fault(
            1 + number % 3,
            FaultKind::StoreUnavailable,
            Some(&format!("t{number}")),
            &[0, 1],
        )
    };
    let mut faults: Vec<_> = (0..1000).map(outage).collect();
    faults.push(fault(2, FaultKind::StoreUnavailable, Some("t0"), &[1]));
    faults.push(fault(1, FaultKind::StoreUnavailable, None, &[]));
    faults.push(fault(2, FaultKind::StoreUnclaimed, Some("new"), &[0]));
    let [found] = &findings(faults)[..] else {
        panic!("not one finding")
    };
    assert_eq!(
        (found.severity, &*found.kind),
        (Severity::Warning, "remote_store_unavailable")
    );
    assert_eq!(found.detail, "it fails (2000 partitions on brokers 1, 2, 3)");
}

#[test]
fn lost_objects_and_wrong_settings_are_problems() {
    let found = findings(vec![
        fault(1, FaultKind::Damaged, Some("t"), &[3]),
        fault(2, FaultKind::Damaged, Some("t"), &[0, 3]),
        fault(1, FaultKind::Diverged, Some("u"), &[1]),
        fault(3, FaultKind::NotConfigured, Some("t"), &[0, 1]),
        fault(3, FaultKind::NotConfigured, Some("u"), &[0]),
        fault(2, FaultKind::StoreMisconfigured, None, &[]),
    ]);
    assert!(found.iter().all(|it| it.severity == Severity::Problem));
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| format!("{} {}", it.kind, it.subject()))),
        [
            "remote_store_misconfigured the cluster",
            "remote_not_configured broker 3",
            "remote_diverged u-1",
            "remote_damaged t, partitions 0, 3",
        ]
    );
    assert!(found[1].detail.contains("3 tiered partitions"));
    let damaged = |number| fault(1, FaultKind::Damaged, Some(&format!("t{number}")), &[0]);
    assert_eq!(group_by_cause(&findings((0..50).map(damaged).collect())).len(), 1);
}

#[test]
fn lag_is_reported_unless_a_fault_explains_it() {
    let lagging = |upload_lag_seconds| Tiers {
        upload_lag_seconds,
        upload_lag_bytes: 2048,
        ..Tiers::default()
    };
    let mut report = leader_report(0, lagging(599));
    assert_eq!(remote_findings(&report), []);
    report.merge(leader_report(1, lagging(1200)));
    assert_eq!(
        remote_findings(&report)[0].detail,
        "2.0 KiB of 1 partition have waited for upload for up to 20 minutes"
    );
    report
        .faults
        .push(fault(1, FaultKind::StoreUnavailable, Some("t"), &[1]));
    report.unknown_topic_ids = (0..6).map(|id| id.to_string()).collect();
    let found = remote_findings(&report);
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| &*it.kind)),
        ["remote_store_unavailable", "remote_unknown_topics"]
    );
    assert!(found[1].detail.ends_with("0, 1, 2, 3 and 2 more"));
}

#[test]
fn merge_prefers_newest_epoch_and_sum_needs_all_partitions() {
    let tiers = |leader_epoch, remote_bytes| Tiers {
        leader_epoch,
        remote_bytes,
        ..Tiers::default()
    };
    let mut report = leader_report(0, tiers(1, 10));
    report.merge(leader_report(0, tiers(3, 30)));
    report.merge(leader_report(0, tiers(2, 20)));
    assert_eq!(report.remote_bytes("t"), None);
    report.merge(leader_report(1, tiers(1, 5)));
    assert_eq!(report.remote_bytes("t"), Some(35));
}
