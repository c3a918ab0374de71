use super::*;

const WRITTEN: LastCheckpoint = LastCheckpoint {
    applied: 50_000,
    bytes: 1 << 20,
    log_bytes: 500 << 20,
    is_outdated: false,
};

fn is_due(written: LastCheckpoint, applied: i64, log_bytes: u64, first_uncleaned: i64) -> bool {
    let mut written = written;
    written.heed(log_bytes, first_uncleaned);
    written.is_due(applied, log_bytes)
}

#[test]
fn a_checkpoint_that_the_cleaner_has_passed_is_replaced() {
    assert!(!is_due(WRITTEN, 50_100, 500 << 20, 0));
    assert!(
        !is_due(WRITTEN, 50_100, 500 << 20, 50_000),
        "what was cleaned lies below"
    );
    assert!(is_due(WRITTEN, 50_100, 10 << 20, 50_001));
    assert!(
        !is_due(LastCheckpoint::default(), 60, 31 << 20, 50),
        "there is too little for one"
    );
    assert!(is_due(LastCheckpoint::default(), 20_000, 31 << 20, 50), "by records");
    assert!(is_due(LastCheckpoint::default(), 60, 32 << 20, 50), "by bytes");
}

#[test]
fn bytes_count_from_the_least_that_the_cleaner_has_left() {
    let mut written = WRITTEN;
    written.heed(10 << 20, 40_000);
    assert!(!written.is_due(50_100, 10 << 20));
    written.heed(41 << 20, 40_000);
    assert!(!written.is_due(50_100, 41 << 20));
    written.heed(42 << 20, 40_000);
    assert!(written.is_due(50_100, 42 << 20));
}

#[test]
fn groups_whose_times_have_changed_are_written_anew() {
    let mut written = WRITTEN;
    written.is_outdated = true;
    assert!(written.is_due(50_000, 500 << 20));
}
