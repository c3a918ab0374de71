//! A disk that fills up while batches are in a tail.

use storage::log::LogError;

use super::full_disk::leave_free;
use super::*;

/// Less than the tail needs, and enough for the journal and the metadata log.
const FREE_BYTES: u64 = 4_000;

/// Three acknowledged batches, of which a drain could not write the last two.
fn with_unwritable_tail() -> Fixture {
    let fixture = Fixture::new();
    (0..3).for_each(|_| fixture.produce(0, 3_000));
    leave_free(&fixture.disk, FREE_BYTES);
    fixture.drain();
    fixture.run_until_idle();
    assert!(fixture.partition(0).reader().refuses_writes());
    fixture
}

#[test]
fn ring_keeps_the_batches_of_an_unwritable_tail() {
    assert_detects(Bug::RingFreedWithUnwrittenTail, || {
        let fixture = with_unwritable_tail();
        fixture.node.stop();
        fixture.disk.set_capacity(None);
        fixture.after_kill().ends() == [3, 0]
    });
}

#[test]
fn producers_are_refused_until_the_tail_is_written() {
    let fixture = with_unwritable_tail();
    let batches = fixture.batches();
    assert!(fixture.node.flusher().begin_drain().is_none(), "the drain loops");
    assert!(matches!(
        fixture.append(0, 100),
        Err(AppendError::Log(LogError::Full { .. }))
    ));
    fixture.produce(1, 100);
    fixture.node.retry_refused();
    fixture.run_until_idle();
    assert_eq!(fixture.node.faults().len(), 1);

    fixture.disk.set_capacity(None);
    fixture.node.retry_refused();
    fixture.run_until_idle();
    assert!(fixture.node.faults().is_empty());
    assert_eq!(fixture.disk.peek_cached(&SEGMENT).unwrap(), batches);
    fixture.produce(0, 100);
    assert_eq!(fixture.after_power_cut().ends(), [4, 1]);
}

#[test]
fn batch_that_is_too_large_for_the_ring_waits_for_disk_space() {
    let fixture = Fixture::new();
    fixture.produce(0, 100);
    leave_free(&fixture.disk, FREE_BYTES);
    let end = fixture.append(0, 5 * BLOCK).unwrap();
    for (capacity, status) in [(Some(0), CommitStatus::Open), (None, CommitStatus::Committed)] {
        fixture.run_until_idle();
        fixture.disk.set_capacity(capacity);
        fixture.node.retry_refused();
        fixture.run_until_idle();
        assert_eq!(fixture.partition(0).commit_status(end), status);
    }
    assert_eq!(fixture.after_power_cut().ends(), [2, 0]);
}

#[test]
fn producer_does_not_wait_for_a_batch_that_the_disk_refuses() {
    let fixture = Fixture::new();
    fixture.produce(0, 100);
    leave_free(&fixture.disk, FREE_BYTES);
    let end = fixture.append(0, 5 * BLOCK).unwrap();
    let early = fixture.partition(0).committed(end);
    fixture.run_until_idle();
    for mut waiter in [early, fixture.partition(0).committed(end)] {
        assert_eq!(waiter.try_recv(), Ok(crate::Committed::Unknown));
    }
}

#[test]
fn topic_with_an_unwritable_tail_can_be_deleted() {
    let fixture = with_unwritable_tail();
    let topic_id = fixture.partition(0).id.topic_id;
    fixture.commit_metadata(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    (0..3).for_each(|_| fixture.housekeep());
    let entries = fixture.disk.list(DATA.as_ref()).unwrap();
    assert!(entries.iter().all(|it| !it.name.starts_with("t-")), "{entries:?}");
    assert!(fixture.node.flusher().close_ring());
}

#[test]
fn retention_removes_the_segments_before_an_unwritable_tail() {
    let fixture = Fixture::new();
    fixture.configure("retention.ms", "1");
    fixture.produce(0, 100);
    fixture.roll();
    (0..2).for_each(|_| fixture.produce(0, 3_000));
    leave_free(&fixture.disk, FREE_BYTES);
    fixture.advance_seconds(1);
    fixture.node.run_retention();
    fixture.run_until_idle();
    fixture.housekeep();
    assert_eq!(
        (fixture.stored_offsets(), fixture.tails()),
        (vec![1, 2, 3], [true, false])
    );
    fixture.disk.set_capacity(None);
    assert_eq!(fixture.after_power_cut().stored_offsets(), [1, 2, 3]);
}
