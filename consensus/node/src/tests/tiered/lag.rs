//! The upload lag that a leader reports.

use super::*;

#[test]
fn segments_that_an_open_transaction_holds_back_are_lag() {
    let rig = Rig::with(
        STREAM,
        &[Entry::Record(0), Entry::Of(7), Entry::Record(2), Entry::Record(3)],
    );
    let status = || rig.node.remote_status(&rig.partition()).unwrap();
    rig.run_for(5_000);
    let held = status();
    assert_eq!(held.pointer.unwrap().end(), 1);
    assert!(held.lag_bytes > 600 && held.lag_ms >= 5_000, "{held:?}");
    rig.append(Entry::Abort(7));
    let caught_up = status();
    assert_eq!(
        (caught_up.pointer.unwrap().end(), caught_up.lag_bytes, caught_up.lag_ms),
        (4, 0, 0)
    );
}
