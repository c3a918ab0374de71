//! `weir adopt`, and starting a broker on the converted directory.

mod clusters;
mod kafka;

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{CliOutput, Weir, captured, log, weir};
use kafka::Batch::{Abort, Commit, Plain, Txn};
use kafka::{Kafka, migration, topic};

const NO_SCRUB: [&str; 2] = ["--set", "weir.scrub.bytes.per.second=0"];

fn adopt(kafka: &Kafka, data: &Path, more: &[&str]) -> CliOutput {
    let mut command = weir();
    command.arg("adopt").arg(kafka.path()).arg("--data-dir").arg(data);
    captured(command.args(["--output", "json"]).args(more).output().unwrap())
}

fn success_json(said: &CliOutput) -> Value {
    assert_eq!(said.code, Some(0), "{}{}", said.out, said.err);
    serde_json::from_str(&said.out).unwrap()
}

#[track_caller]
fn assert_refused(said: &CliOutput, reason: &str) {
    let text = format!("{}{}", said.out, said.err);
    assert!(
        said.code.is_some_and(|code| code != 0) && text.contains(reason),
        "{text}"
    );
}

#[track_caller]
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(
            begun.elapsed() < Duration::from_secs(120),
            "timed out waiting until {what}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn single_replica_topic() -> Vec<Vec<u8>> {
    topic("t", 77, &[(&[1], &[1])])
}

#[test]
fn adopts_zookeeper_cluster_only_after_finalized_migration() {
    let data = tempfile::tempdir().unwrap();
    // The migration copies the metadata in one transaction.
    let (begin, end) = (vec![vec![1, 23, 0, 0]], vec![vec![1, 24, 0, 0]]);
    let stages = [
        migration(2),
        [begin, single_replica_topic(), migration(1), end].concat(),
        migration(3),
    ];
    let mut kafka = Kafka::new(1, &stages[0]);
    kafka.write("meta.properties", "version=0\nbroker.id=1\ncluster.id=shop\n");
    kafka.write_log("t", 0, &[&[Plain("old")]]);
    assert_refused(&adopt(&kafka, data.path(), &[]), "is not finalized");
    kafka.set_metadata(&stages[..2].concat());
    assert_refused(&adopt(&kafka, data.path(), &[]), "is not finalized");
    std::fs::remove_dir_all(kafka.path().join("__cluster_metadata-0")).unwrap();
    assert_refused(&adopt(&kafka, data.path(), &[]), "ZooKeeper-based Kafka");

    kafka.set_metadata(&stages.concat());
    assert_eq!(success_json(&adopt(&kafka, data.path(), &[]))["node_id"], 1);
    assert_eq!(Weir::open(data, &[]).ok(&["consume", "t", "-e"], ""), "old\n");
}

#[test]
fn closed_segments_are_verified_by_the_broker_and_keep_their_transactions() {
    let mut kafka = Kafka::new(1, &single_replica_topic());
    // Transaction 1 is aborted in a later closed segment, and transaction 3 in the active one.
    let segments: [&[_]; 4] = [
        &[Plain("a"), Txn(1, "x")],
        &[Txn(2, "b"), Abort(1), Txn(3, "y")],
        &[Commit(2), Plain("c")],
        &[Abort(3), Plain("d")],
    ];
    kafka.write_log("t", 0, &segments);
    for verifies in [true, false] {
        let data = tempfile::tempdir().unwrap();
        let adopted = success_json(&adopt(&kafka, data.path(), if verifies { &["--verify"] } else { &[] }));
        assert_eq!(adopted["written"]["unverified_bytes"] == 0, verifies, "{adopted}");
        let verified = data.path().join("t-0/verified-offset");
        let mut weir = Weir::open(data, &[]);
        if !verifies {
            eventually("the scrubber verifies them", || {
                std::fs::read_to_string(&verified).is_ok_and(|offset| offset == "9\n")
            });
        }
        assert_eq!(weir.ok(&["consume", "t", "-e"], ""), "a\nb\nc\nd\n");
        assert_eq!(weir.ok(&["consume", "t", "-e", "--offset", "4"], ""), "c\nd\n");
        weir.ok(&["produce", "t"], "e\n");
        assert_eq!(weir.stop(), Some(0));
        let checked = log(&["verify"], weir.data.path());
        assert_eq!(checked.code, Some(0), "{}{}", checked.out, checked.err);
        let weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
        assert_eq!(weir.ok(&["consume", "t", "-e"], ""), "a\nb\nc\nd\ne\n");
    }
}

#[test]
fn corruption_in_a_closed_segment_is_reported_and_never_served() {
    let mut kafka = Kafka::new(1, &single_replica_topic());
    kafka.write_log("t", 0, &[&[Plain("a")], &[Plain("b"), Plain("c")], &[Plain("d")]]);
    kafka.corrupt("t-0", 1);
    // The corruption is found either by the scrubber or by the first consumer.
    for scrubs in [true, false] {
        let data = tempfile::tempdir().unwrap();
        assert_refused(&adopt(&kafka, data.path(), &["--verify"]), "is corrupt");
        success_json(&adopt(&kafka, data.path(), &[]));
        assert_refused(&log(&["verify"], data.path()), "is damaged at byte");
        let weir = Weir::open(data, if scrubs { &[] } else { &NO_SCRUB });
        let is_reported = || weir.metrics().contains("\nweir_partitions_out_of_service 1\n");
        if scrubs {
            eventually("the scrubber reports it", is_reported);
        }
        let read = weir.cli(&["consume", "t", "-e"]);
        assert_eq!((read.out.as_str(), read.code), ("a\n", Some(1)), "{}", read.err);
        eventually("the corruption is reported", is_reported);
    }
}
