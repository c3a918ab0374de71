//! How the work is divided: frames of a limited size, drains in steps, and laps that end early.

use super::super::policy::SEGMENTS_PER_STEP;
use super::*;

#[test]
fn partition_that_does_not_fit_into_a_frame_comes_first_in_the_next() {
    let fixture = Fixture::new();
    let committed_after_pass = || {
        assert!(fixture.node.flusher().pass());
        [0, 1].map(|index| fixture.partition(index).reader().committed())
    };
    // A frame has room for one of these.
    [0, 1]
        .into_iter()
        .for_each(|index| _ = fixture.append(index, 10_000).unwrap());
    assert_eq!(committed_after_pass(), [1, 0]);
    fixture.append(0, 10_000).unwrap();
    assert_eq!(committed_after_pass(), [1, 1]);
    assert_eq!(committed_after_pass(), [2, 1]);
    assert_eq!(fixture.ring_writes(), 3);
    assert_eq!(fixture.after_power_cut().ends(), [2, 1]);
}

#[test]
fn drain_frees_the_ring_only_in_its_last_step() {
    const PARTITIONS: i32 = SEGMENTS_PER_STEP as i32 + 4;
    for (steps, wanted_synced) in [(1, SEGMENTS_PER_STEP), (2, PARTITIONS as usize)] {
        let fixture = Fixture::open_with(SimulatedDisk::new(1), 8 * MIN_BYTES).unwrap();
        fixture.create_topic_with(PARTITIONS);
        let produce_to_all = || {
            (0..PARTITIONS).for_each(|index| _ = fixture.append(index, 100).unwrap());
            fixture.run_until_idle();
        };
        (0..2).for_each(|_| produce_to_all());
        fixture.advance_seconds(2);
        for step in 1..=steps {
            let (flusher, used) = (fixture.node.flusher(), fixture.ring_used());
            flusher.finish_pass(flusher.begin_drain().unwrap());
            assert_eq!(fixture.ring_used() < used, step == 2);
            produce_to_all();
        }
        let segment = |index| PathBuf::from(format!("{DATA}/t-{index}")).join(SEGMENT.file_name().unwrap());
        let synced = (0..PARTITIONS).filter(|index| !fixture.disk.peek_device(&segment(*index)).unwrap().is_empty());
        assert_eq!(synced.count(), wanted_synced);
        let fixture = fixture.after_power_cut();
        assert!((0..PARTITIONS).all(|index| fixture.partition(index).reader().end_offset() == 2 + steps));
    }
}

#[test]
fn light_load_stays_at_the_start_of_the_ring() {
    let fixture = Fixture::open_with(SimulatedDisk::new(1), 8 * MIN_BYTES).unwrap();
    fixture.create_topic();
    for _ in 0..20 {
        fixture.drain();
        fixture.produce(0, 100);
    }
    let ring = fixture.disk.peek_device(&ring_files(&fixture.disk)[0]).unwrap();
    assert!(ring[ring.len() / 4..].iter().all(|byte| *byte == 0));
    assert_eq!(fixture.ring_writes(), 20);
    assert_eq!(fixture.after_power_cut().ends(), [20, 0]);
}
