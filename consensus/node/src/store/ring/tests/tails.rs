//! Batches that are acknowledged from the ring while their segment lacks them.

use consensus::Durability;

use super::*;
use crate::PartitionSettings;

#[test]
fn acknowledged_batches_in_tails_survive_a_kill() {
    let fixture = Fixture::new();
    [0, 1, 0, 1, 0]
        .into_iter()
        .for_each(|index| fixture.produce(index, 100));
    assert_eq!(fixture.tails(), [true; 2]);
    let batches = fixture.batches();
    assert_eq!(fixture.disk.peek_cached(&SEGMENT).unwrap().len(), batches.len() / 3);
    let fixture = fixture.after_kill();
    assert_eq!((fixture.ends(), fixture.batches()), ([3, 2], batches));
}

#[test]
fn batch_with_acks_1_survives_a_kill_before_its_flush() {
    assert_detects(Bug::TailAckedByLeader, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture.append(0, 100).unwrap();
        fixture.node.append(&fixture.partition(0), &fixture.batch(100)).unwrap();
        fixture.after_kill().ends() == [3, 0]
    });
}

#[test]
fn switch_to_write_caching_acknowledges_no_batch_in_the_tail() {
    assert_detects(Bug::TailAckedWhenCaching, || {
        [false, true].into_iter().all(|is_flushed| {
            let fixture = Fixture::new();
            fixture.produce(0, 100);
            let (end, partition) = (fixture.append(0, 100).unwrap(), fixture.partition(0));
            partition.set_settings(Arc::new(PartitionSettings {
                durability: Durability::Written,
                ..PartitionSettings::clone(&partition.settings())
            }));
            if is_flushed {
                fixture.run_until_idle();
            }
            let is_acknowledged = partition.commit_status(end) == CommitStatus::Committed;
            is_acknowledged == is_flushed && fixture.after_kill().ends() == [1 + i64::from(is_flushed), 0]
        })
    });
}

#[test]
fn writing_a_tail_in_pieces_frees_its_memory_but_not_the_ring() {
    let fixture = Fixture::open_with(SimulatedDisk::new(1), 4 << 20).unwrap();
    fixture.create_topic();
    (0..12).for_each(|_| fixture.produce(0, 64 << 10));
    let (dir, batch_len) = (&fixture.node.log_dirs()[0], fixture.batches().len() / 12);
    let written = || fixture.disk.peek_cached(&SEGMENT).unwrap().len();
    assert_eq!(written(), batch_len);
    fixture.node.flusher().maintain_rings();
    // A piece is half of the memory for tails, and ends at an aligned position.
    assert_eq!((written(), dir.ring.tails.used() / batch_len), (512 << 10, 4));
    assert!(fixture.ring_used() > 12 * batch_len as u64);
    assert_eq!(fixture.after_power_cut().ends(), [12, 0]);
}

#[test]
fn reopened_partition_restores_a_tail_that_could_not_be_written() {
    assert_detects(Bug::RingSkippedAtReopen, || {
        let fixture = Fixture::new();
        (0..3).for_each(|_| fixture.produce(0, 100));
        fixture.break_replica();
        fixture.disk.fail_next(Fault::NoSpace, &SEGMENT, 1);
        fixture.advance_seconds(100);
        fixture.housekeep();
        fixture.produce(0, 100);
        fixture.drain();
        fixture.after_kill().ends() == [4, 0]
    });
}

/// A piece ends inside a batch, whose value looks like the next batch here.
#[test]
fn batch_that_a_piece_ends_in_survives_a_crash() {
    for crash in [Fixture::after_kill, Fixture::after_power_cut] {
        let fixture = Fixture::open_with(SimulatedDisk::new(1), 4 << 20).unwrap();
        fixture.create_topic();
        let partition = fixture.partition(0);
        for offset in 0..11i64 {
            let next = fixture.batch(100).bytes;
            let value = [&(offset + 1).to_be_bytes(), &next[8..], &[7; 60_000]].concat();
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(fixture.clock.wall_ms(), None, Some(&value), &[]);
            let bytes = batch.build();
            let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
            fixture.node.append_awaited(&partition, &batch).unwrap();
            fixture.run_until_idle();
        }
        let batches = fixture.batches();
        fixture.node.flusher().maintain_rings();
        assert_eq!(fixture.disk.peek_cached(&SEGMENT).unwrap().len(), 512 << 10);
        let fixture = crash(fixture);
        assert!(fixture.ends() == [11, 0] && fixture.batches() == batches);
        fixture.produce(0, 100);
    }
}
