//! The upload lag that a leader reports.

use super::*;

#[test]
fn segments_blocked_by_open_transaction_count_as_upload_lag() {
    let fixture = Fixture::with(
        STREAM,
        &[Entry::Record(0), Entry::InTxn(7), Entry::Record(2), Entry::Record(3)],
    );
    let status = || fixture.node.remote_status(&fixture.partition()).unwrap();
    fixture.run_for(5_000);
    let held = status();
    assert_eq!(held.pointer.unwrap().end(), 1);
    assert!(held.lag_bytes > 600 && held.lag_ms >= 5_000, "{held:?}");
    fixture.append(Entry::Abort(7));
    let caught_up = status();
    assert_eq!(
        (caught_up.pointer.unwrap().end(), caught_up.lag_bytes, caught_up.lag_ms),
        (4, 0, 0)
    );
}
