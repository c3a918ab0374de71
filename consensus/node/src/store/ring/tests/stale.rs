//! Replay must not restore batches that are still in the ring but were removed from their log.

use storage::log::install_dir;

use super::*;
use crate::CleanerSettings;
use crate::store::partition::finish_install;
use crate::transport::Manifest;

impl Fixture {
    /// Starts a new segment with one batch, and syncs both. The ring is not drained.
    pub(super) fn roll(&self) {
        let partition = self.partition(0);
        let rolled = partition.with_replica(|replica| replica.with_log(|log| log.roll(0)));
        rolled.unwrap().unwrap();
        self.produce(0, 100);
        self.node.flusher().sync_segments(&partition);
        self.run_until_idle();
    }

    /// The base offsets of the batches in the segments of `t-0`.
    pub(super) fn stored_offsets(&self) -> Vec<i64> {
        let mut offsets = Vec::new();
        for segment in self.partition(0).reader().segments().iter() {
            let mut walk = storage::log::HeaderWalk::new(segment.file().clone(), 0, segment.size());
            while let storage::log::Step::Batch { header, .. } = walk.step().unwrap() {
                offsets.push(header.base_offset);
            }
        }
        offsets
    }
}

#[test]
fn replay_skips_batches_of_deleted_and_recreated_topic() {
    assert_detects(Bug::RingReplayIgnoresTopicId, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        let topic_id = fixture.partition(0).id.topic_id;
        fixture.commit_metadata(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
        fixture.create_topic();
        let fixture = fixture.after_power_cut();
        (fixture.ends(), ring_files(&fixture.disk).len()) == ([0, 0], 1)
    });
}

#[test]
fn deleted_records_stay_deleted() {
    assert_detects(Bug::RingReplayIgnoresLogEnd, || {
        let fixture = Fixture::new();
        (0..2).for_each(|_| fixture.produce(0, 100));
        fixture.roll();
        let deleted = fixture.node.delete_records(&[(fixture.partition(0), 2)]);
        assert_eq!(deleted[0].as_ref().unwrap(), &2);
        fixture.node.run_retention();
        fixture.run_until_idle();
        fixture.housekeep();
        fixture.produce(0, 100);
        assert_eq!(fixture.stored_offsets(), [2, 3]);
        fixture.after_power_cut().stored_offsets() == [2, 3]
    });
}

#[test]
fn compacted_records_stay_removed() {
    const CLEANER: CleanerSettings = CleanerSettings {
        map_bytes: 1 << 16,
        load_factor: 0.9,
        io_bytes: 4_000,
        max_decompressed: 1 << 20,
        secret: (1, 2),
    };
    assert_detects(Bug::RingReplayIgnoresLogEnd, || {
        let fixture = Fixture::new();
        fixture.configure("cleanup.policy", "compact");
        (0..3).for_each(|_| fixture.produce(0, 100));
        fixture.roll();
        let cleaner = fixture.node.cleaner();
        let mut round = None;
        for _ in 0..20 {
            round = round.or_else(|| cleaner.begin(&CLEANER));
            round = round.and_then(|round| cleaner.step(round, 10_000).0);
            fixture.run_until_idle();
        }
        fixture.produce(0, 100);
        assert_eq!(fixture.stored_offsets(), [2, 3, 4]);
        fixture.after_power_cut().stored_offsets() == [2, 3, 4]
    });
}

#[test]
fn replay_skips_batches_from_before_a_snapshot_install() {
    assert_detects(Bug::RingReplayIgnoresLogEnd, || {
        let fixture = Fixture::new();
        (0..3).for_each(|_| fixture.produce(0, 100));
        let (group, journal) = (fixture.partition(0).id, fixture.node.journal());
        let files = install_dir("/data/t-0".as_ref());
        fixture.disk.create_dir_all(&files).unwrap();
        let segment = fixture.disk.create(&files.join("00000000000000000010.log"));
        segment.unwrap().sync_data().unwrap();
        for dir in [&*files, DATA.as_ref()] {
            fixture.disk.sync_dir(dir).unwrap();
        }
        let known = journal.group(group).unwrap();
        let members = known.checkpoint.as_ref().map(|it| it.membership.clone());
        let manifest = Manifest {
            needed: (11, 1),
            end: 10,
            index: 11,
            term: 1,
            members: members.unwrap_or_default(),
            members_index: 0,
            epochs: Vec::new(),
            start_offset: 10,
            segments: Vec::new(),
            producers: bytes::Bytes::new(),
            producers_from: 10,
        };
        let records = finish_install::journal_records(&known, &manifest, Vec::new()).map(|it| (group, it));
        journal.append(&Vec::from_iter(records)).unwrap();
        journal.sync().unwrap();
        let fixture = fixture.after_power_cut();
        fixture.ends() == [10, 0] && fixture.stored_offsets().is_empty()
    });
}
