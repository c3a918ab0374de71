use super::*;

const LAST_CHECKPOINT: LastCheckpoint = LastCheckpoint {
    applied: 50_000,
    bytes: 1 << 20,
    log_bytes: 500 << 20,
    is_outdated: false,
};

fn is_due(last: LastCheckpoint, applied: i64, log_bytes: u64, first_uncleaned: i64) -> bool {
    let mut last = last;
    last.adjust_for_compaction(log_bytes, first_uncleaned);
    last.is_due(applied, log_bytes)
}

#[test]
fn checkpoint_is_rewritten_after_compaction_passes_it() {
    assert!(!is_due(LAST_CHECKPOINT, 50_100, 500 << 20, 0));
    assert!(
        !is_due(LAST_CHECKPOINT, 50_100, 500 << 20, 50_000),
        "compaction has not passed the checkpoint"
    );
    assert!(is_due(LAST_CHECKPOINT, 50_100, 10 << 20, 50_001));
    assert!(
        !is_due(LastCheckpoint::default(), 60, 31 << 20, 50),
        "the log is too small for a checkpoint"
    );
    assert!(is_due(LastCheckpoint::default(), 20_000, 31 << 20, 50), "by records");
    assert!(is_due(LastCheckpoint::default(), 60, 32 << 20, 50), "by bytes");
}

#[test]
fn log_growth_is_measured_from_size_after_compaction() {
    let mut last = LAST_CHECKPOINT;
    last.adjust_for_compaction(10 << 20, 40_000);
    assert!(!last.is_due(50_100, 10 << 20));
    last.adjust_for_compaction(41 << 20, 40_000);
    assert!(!last.is_due(50_100, 41 << 20));
    last.adjust_for_compaction(42 << 20, 40_000);
    assert!(last.is_due(50_100, 42 << 20));
}

#[test]
fn outdated_checkpoint_is_due_without_new_records() {
    let mut last = LAST_CHECKPOINT;
    last.is_outdated = true;
    assert!(last.is_due(50_000, 500 << 20));
}
