//! Tests of how a partition's files are adopted.

use std::fs;
use std::os::unix::fs::MetadataExt;

use proptest::collection::vec;
use proptest::prelude::*;
use storage::producer_state::ProducerStates;

use super::kafka::{Kafka, batch, topic};
use super::{adopt, files, log, plan, plan_error};

/// Per batch: the offset gap before it, its record count, and its leader epoch increment.
type Segments = Vec<Vec<(i64, i64, i32)>>;

fn single_node() -> Kafka {
    Kafka::new(1, &topic(&[1], &[1]))
}

fn segments() -> impl Strategy<Value = Segments> {
    vec(vec((0..3_i64, 1..4_i64, 0..2), 0..4), 1..6)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Covers offset gaps, empty segments, deleted records, and a torn last batch after a crash.
    #[test]
    fn adopted_log_matches_kafka_log(segments in segments(), first in 0..3_i64, shares in [0..=100_i64, 0..=100_i64], torn in 0..70_usize, copies: bool) {
        let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
        let (mut end, mut epoch, mut written) = (first, 0, Vec::new());
        for (place, batches) in segments.iter().enumerate() {
            let (base, mut bytes, is_last) = (end, Vec::new(), place + 1 == segments.len());
            for (gap, records, rise) in batches {
                epoch += rise;
                bytes.extend(batch(end + gap, *records, epoch));
                end += gap + records;
            }
            end += i64::from(batches.is_empty() && !is_last);
            let beginning = batch(end, 2, epoch).slice(..if is_last { torn } else { 0 });
            written.push((kafka.segment("t-0", base, &[&bytes[..], &beginning].concat()), end, is_last, bytes));
        }
        let [start, committed] = shares.map(|share| end * share / 100);
        kafka.write_checkpoints(start, end, committed);
        if torn > 0 {
            kafka.crash();
        }
        let (before, data) = (files(kafka.path()), home.path().join("data"));
        let plan = plan(&[kafka.path()]).unwrap();
        let replica = plan.partitions[0].replica.as_ref().unwrap();
        prop_assert_eq!((replica.log_start_offset(), replica.end), (start.max(first), end));
        prop_assert!(plan.found.losses.is_empty());
        adopt(plan, &data, copies).unwrap();
        let kept = written.iter().filter(|(_, end, is_last, _)| *end > start || *is_last);
        prop_assert_eq!(log(&data.join("t-0")), kept.flat_map(|it| it.3.clone()).collect::<Vec<_>>());
        prop_assert_eq!(end == 0 || data.join(format!("t-0/{end:020}.log")).exists(), true);
        prop_assert_eq!(files(kafka.path()), before);
        for (path, end, is_last, _) in &written {
            let may_be_written = *is_last || *end > committed || copies;
            prop_assert!(!may_be_written || fs::metadata(path).unwrap().nlink() == 1, "{path:?} is linked");
        }
    }
}

#[test]
fn immutable_segments_are_shared_instead_of_copied() {
    let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
    for base in 0..3 {
        kafka.segment("t-0", base, &batch(base, 1, 0));
    }
    kafka.write_checkpoints(0, 3, 3);
    let written = adopt(plan(&[kafka.path()]).unwrap(), home.path(), false).unwrap();
    assert!(written.shared_bytes >= 2 * batch(0, 1, 0).len() as u64, "{written:?}");
}

#[test]
fn closed_segments_are_verified_if_auxiliary_files_are_invalid() {
    let size = batch(0, 1, 4).len() as u64;
    let unverified = |spoil: &dyn Fn(&Kafka), copies| {
        let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
        for base in 0..3 {
            kafka.segment("t-0", base, &batch(base, 1, 4));
            kafka.write(
                &format!("t-0/{base:020}.snapshot"),
                ProducerStates::new(0).encode_snapshot(),
            );
        }
        kafka.write("t-0/leader-epoch-checkpoint", "0\n1\n4 0\n");
        kafka.write_checkpoints(0, 3, 3);
        spoil(&kafka);
        let written = adopt(plan(&[kafka.path()]).unwrap(), home.path(), copies).unwrap();
        assert_eq!(log(&home.path().join("t-0")), log(&kafka.path().join("t-0")));
        written.unverified_bytes / size
    };
    assert_eq!((unverified(&|_| (), false), unverified(&|_| (), true)), (2, 0));
    assert_eq!(unverified(&|kafka| kafka.write_checkpoints(0, 3, 1), false), 1);
    for base in 0..2_u64 {
        let delete = |kafka: &Kafka| fs::remove_file(kafka.path().join(format!("t-0/{base:020}.index"))).unwrap();
        assert_eq!(unverified(&delete, false), base);
    }
    for (name, content, segments) in [
        ("00000000000000000002.snapshot", "torn", 1),
        ("00000000000000000001.txnindex", "torn", 1),
        ("leader-epoch-checkpoint", "0\n2\n4 0\n5 1\n", 1),
        ("leader-epoch-checkpoint", "0\n1\n4 1\n", 0),
        ("leader-epoch-checkpoint", "", 0),
    ] {
        let spoil = |kafka: &Kafka| _ = kafka.write(&format!("t-0/{name}"), content);
        assert_eq!(unverified(&spoil, false), segments, "{name}: {content}");
    }
}

#[test]
fn corrupt_segment_fails_and_leaves_no_directory() {
    let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
    let mut damaged = batch(0, 2, 0).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    kafka.segment("t-0", 0, &damaged);
    kafka.write_checkpoints(0, 2, 2);
    let data = home.path().join("data");
    let refused = adopt(plan(&[kafka.path()]).unwrap(), &data, false).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("00000000000000000000.log is corrupt at byte 0"),
        "{refused}"
    );
    assert!(!data.exists());
    // After a crash, corruption is only tolerated beyond the recovery point, where it is reported as a loss.
    kafka.crash();
    assert!(plan_error(&[kafka.path()]).contains("is corrupt"));
    kafka.write_checkpoints(0, 0, 2);
    assert_eq!(
        plan(&[kafka.path()]).unwrap().found.losses,
        ["committed records are missing: t-0 from offset 0 to 2"]
    );
}

#[test]
fn decreasing_leader_epoch_is_rejected_unless_segments_are_copied() {
    let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
    kafka.segment("t-0", 0, &[batch(0, 1, 3), batch(1, 1, 2)].concat());
    kafka.segment("t-0", 2, &[]);
    kafka.write_checkpoints(0, 2, 2);
    let refused = adopt(plan(&[kafka.path()]).unwrap(), home.path(), false).unwrap_err();
    assert!(refused.to_string().contains("--copy"), "{refused}");
    adopt(plan(&[kafka.path()]).unwrap(), home.path(), true).unwrap();
    assert_eq!(log(&home.path().join("t-0")), [batch(0, 1, 3), batch(1, 1, 3)].concat());
}

#[test]
fn plan_rejects_unsupported_directories() {
    let kafka = single_node();
    // A message of format 1, without key and value.
    kafka.segment(
        "t-0",
        0,
        &[&[0; 11][..], &[22, 0, 0, 0, 0, 1], &[0; 9], &[255; 8]].concat(),
    );
    kafka.segment("t-0", 1, &batch(1, 1, 0));
    assert!(plan_error(&[kafka.path()]).contains("older than Kafka 0.11"));
    kafka.write("t-0/00000000000000000000.log.swap", "");
    assert!(plan_error(&[kafka.path()]).contains("being compacted"));
    kafka.write("log-start-offset-checkpoint", "0\n2\nt 0 1\n");
    assert!(plan_error(&[kafka.path()]).contains("checkpoint is corrupt"));
    kafka.write("meta.properties", "version=0\nbroker.id=1\n");
    assert!(plan_error(&[kafka.path()]).contains("ZooKeeper"));
}

#[test]
fn rejects_target_inside_source_and_modified_source() {
    let (kafka, home) = (single_node(), tempfile::tempdir().unwrap());
    let within = adopt(plan(&[kafka.path()]).unwrap(), &kafka.path().join("a/b"), false).unwrap_err();
    assert!(within.to_string().contains("is inside Kafka's directory"), "{within}");
    let plan = plan(&[kafka.path()]).unwrap();
    fs::File::open(kafka.path())
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    assert!(
        adopt(plan, home.path(), false)
            .unwrap_err()
            .to_string()
            .contains("changed while it was being read")
    );
    assert!(files(home.path()).is_empty());
}
