//! One test for each rule that keeps a view equal to its definition.

use super::rules::Fixture;
use crate::progress::Progress;
use crate::stamp::Stamp;
use crate::{Checkpoint, MappedBatch, Position, Share, ShareBuilder, SourceBounds};

/// Reads as much as a view may from a source that has ten batches of one record each.
fn read_source(last_stable: i64, high_watermark: i64) -> Share {
    let bounds = SourceBounds {
        start: 0,
        last_stable,
        high_watermark,
        end: 10,
        epoch_end: None,
    };
    let mut share = ShareBuilder::new(0, Position::EARLIEST, bounds, 0, usize::MAX);
    while let Some(offset) = share.wanted() {
        share.push(&MappedBatch::new(offset..offset + 1, 0, false));
    }
    share.finish()
}

fn stamp(timestamp: i64, partition: i32) -> Stamp {
    Stamp { timestamp, partition }
}

#[test]
fn reads_only_below_last_stable_offset() {
    assert_eq!(read_source(7, 7).next.next, 7);
    assert_eq!(read_source(4, 7).next.next, 4);
}

#[test]
fn open_transaction_holds_back_caught_up_time() {
    let mut progress = Progress::default();
    progress.advance(&read_source(4, 7), 100);
    assert_eq!(progress.caught_up_ms, None);
    progress.advance(&read_source(7, 9), 200);
    assert_eq!(progress.caught_up_ms, Some(100));
}

#[test]
fn highest_timestamp_wins_across_partitions() {
    let current = Some(stamp(20, 1));
    assert_eq!(stamp(19, 2).supersede(current), None);
    assert_eq!(stamp(20, 0).supersede(current), None);
    assert_eq!(stamp(20, 2).supersede(current), Some(stamp(20, 2)));
    assert_eq!(stamp(21, 0).supersede(current), Some(stamp(21, 0)));
}

#[test]
fn later_offset_wins_within_partition_and_keeps_highest_timestamp() {
    let current = Some(stamp(20, 1));
    assert_eq!(stamp(19, 1).supersede(current), current);
    assert_eq!(stamp(21, 1).supersede(current), Some(stamp(21, 1)));
}

#[test]
fn delete_of_absent_row_writes_tombstone() {
    let mut view = Fixture::new(r#""format":"bytes""#);
    assert!(view.feed(&["a="]).is_empty());
    assert_eq!(view.state.stamp(b"a"), Some(stamp(0, 0)));
}

#[test]
fn row_that_stops_matching_filter_is_deleted() {
    let mut view = Fixture::new(r#""where":"n > 1""#);
    assert_eq!(view.feed(&[r#"a={"n":2}"#]).len(), 1);
    assert!(view.feed(&[r#"a={"n":1}"#]).is_empty());
}

#[test]
fn tombstone_clock_is_capped_by_caught_up_time_and_checkpoint_arrival() {
    let mut checkpoint = Checkpoint::initial(1, 0);
    checkpoint.caught_up_ms = 100;
    assert_eq!(checkpoint.tombstone_clock_ms(500), 100);
    assert_eq!(checkpoint.tombstone_clock_ms(50), 49);
}

#[test]
fn stops_if_compaction_may_have_removed_unread_deletes() {
    let mut view = Fixture::new(r#""format":"bytes""#);
    view.feed(&["a=1"]);
    (view.source_tombstone_ms, view.now_ms) = (Some(100), 100);
    assert_eq!(view.feed(&["b=2"]), ["a=1", "b=2"]);
    view.now_ms = 101;
    assert_eq!(view.feed(&["c=3"]), ["a=1", "b=2"]);
    assert!(
        view.checkpoint()
            .stop_reason(0)
            .unwrap()
            .contains("delete.retention.ms")
    );
}

#[test]
fn changes_that_do_not_fit_wait_for_next_batch() {
    let mut view = Fixture::new(r#""format":"bytes""#);
    view.max_bytes = 1;
    assert_eq!(view.feed(&["a=1", "b=2", "c=3", "d=4"]), ["a=1", "b=2", "c=3"]);
    assert_eq!(view.checkpoint().next_offset(0), 3);
    assert_eq!(view.feed(&[]).len(), 4);
}
