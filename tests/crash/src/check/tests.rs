use super::{FoundRecord, Guarantee, Verdict, verify_partition};
use crate::client::{Acks, ProducerIdentity};
use crate::ledger::{ConsumedRecord, Outcome, PartitionLedger, SentBatch};

fn sent_batch(writer: u32, session: u32, first_seq: u64, count: u32, base_offset: Option<i64>) -> SentBatch {
    let outcome = base_offset.map_or(Outcome::Unknown, |base_offset| Outcome::Acknowledged {
        base_offset,
        at: None,
    });
    SentBatch {
        writer,
        session,
        first_seq,
        count,
        acks: Acks::All,
        producer: (writer == 1).then_some((ProducerIdentity { id: 7, epoch: 0 }, first_seq as i32)),
        outcome,
    }
}

/// `"1:0-2 2:0-0"`: records 0 to 2 of writer 1, then record 0 of writer 2.
fn parse_records(text: &str) -> Vec<FoundRecord> {
    let run = |run: &str| {
        let (writer, range) = run.split_once(':').unwrap();
        let (first, last) = range.split_once('-').unwrap();
        let writer = writer.parse().unwrap();
        let (first, last): (u64, u64) = (first.parse().unwrap(), last.parse().unwrap());
        (first..=last).map(move |sequence| FoundRecord { writer, sequence })
    };
    text.split_whitespace().flat_map(run).collect()
}

/// Verifies against this ledger: writer 1 sent 0–2 (acknowledged at offset 0), 3–4 (at 4), then 5 and 6
/// (unacknowledged). Writer 2 sent 0 (at 3), 1 (unacknowledged), and 2 on a new connection.
fn verdict(text: &str) -> Verdict {
    let sent = vec![
        sent_batch(1, 1, 0, 3, Some(0)),
        sent_batch(2, 1, 0, 1, Some(3)),
        sent_batch(1, 1, 3, 2, Some(4)),
        sent_batch(1, 1, 5, 1, None),
        sent_batch(1, 1, 6, 1, None),
        sent_batch(2, 1, 1, 1, None),
        sent_batch(2, 2, 2, 1, None),
    ];
    let consumed = vec![ConsumedRecord {
        offset: 3,
        writer: 2,
        sequence: 0,
        at: None,
    }];
    verify_partition(
        &PartitionLedger { sent, consumed },
        &parse_records(text),
        Guarantee::AllAcknowledged,
    )
}

fn only_violation(text: &str) -> String {
    let verdict = verdict(text);
    assert!(verdict.lost.is_empty(), "{:?}", verdict.lost);
    assert_eq!(verdict.violations.len(), 1, "{:?}", verdict.violations);
    verdict.violations[0].clone()
}

#[test]
fn unacknowledged_batches_may_be_present_or_absent() {
    for (text, lucky) in [
        ("1:0-2 2:0-0 1:3-4", 0),
        ("1:0-2 2:0-0 1:3-4 1:5-6", 2),
        ("1:0-2 2:0-0 1:3-4 1:5-5 2:1-1", 2),
        ("1:0-2 2:0-0 1:3-4 2:2-2 1:5-5", 2),
        ("1:0-2 2:0-0 1:3-4 2:1-2", 2),
    ] {
        let verdict = verdict(text);
        assert!(
            verdict.violations.is_empty() && verdict.lost.is_empty(),
            "{text}: {verdict:?}"
        );
        assert_eq!((verdict.kept_records, verdict.optional_records), (6, lucky), "{text}");
    }
}

#[test]
fn missing_tail_is_reported_as_loss() {
    let verdict = verdict("1:0-2 2:0-0");
    assert_eq!((verdict.lost.len(), verdict.lost_records), (1, 2));
    assert!(verdict.violations.is_empty());
    // A missing record that a consumer has read counts as another loss.
    assert_eq!(super::tests::verdict("1:0-2").lost.len(), 3);
}

#[test]
fn detects_duplicate_torn_and_unsent_batches() {
    assert!(only_violation("1:0-2 2:0-0 1:3-4 1:5-5 1:5-5").contains("duplicates offset 6"));
    assert!(only_violation("1:0-2 2:0-0 1:3-4 2:1-1 2:1-1").contains("duplicates offset 6"));
    let torn = verdict("1:0-2 2:0-0 1:3-3");
    assert!(torn.violations[0].contains("records 3 to 3 of batch 3..=4"), "{torn:?}");
    assert!(only_violation("1:0-2 2:0-0 1:3-4 3:0-0").contains("was never sent"));
    assert!(only_violation("1:0-2 2:0-0 1:3-4 1:7-7").contains("was never sent"));
}

#[test]
fn detects_wrong_offsets_gaps_and_reordering() {
    let moved = verdict("1:0-2 1:3-4 2:0-0");
    assert!(
        moved.violations.iter().any(|text| text.contains("acknowledged at 4")),
        "{moved:?}"
    );
    assert!(
        moved
            .violations
            .iter()
            .any(|text| text.contains("a consumer read record 0 of writer 2")),
        "{moved:?}"
    );
    assert!(only_violation("1:0-2 2:0-0 1:3-4 1:6-6").contains("follows a gap at sequence 5"));
    assert!(only_violation("1:0-2 2:0-0 1:3-4 2:2-2 2:1-1").contains("is reordered after sequence 2"));
}
