//! Drives log compaction as a replica's owner would.

use std::collections::BTreeMap;

use storage::compaction::{Clean, CleanOptions, CompactionConfig, Progress, SegmentFacts, choose};
use storage::disk::{Disk, SimulatedDisk};
use storage::journal::{Journal, Record};

use crate::{Readiness, Replica};

/// Runs one compaction pass below `stable_end`. Returns `None` if there was nothing to compact, or if it stopped after
/// `steps` steps.
pub(super) fn clean(
    replica: &mut Replica,
    journal: &Journal,
    disk: &SimulatedDisk,
    stable_end: i64,
    steps: usize,
) -> Option<()> {
    let (reader, group) = (replica.reader().clone(), replica.group());
    journal.sync().expect("the journal is healthy");
    let segments = reader.segments();
    let facts = segments.iter().map(|segment| SegmentFacts {
        base_offset: segment.base_offset(),
        size: segment.size(),
    });
    let facts: Vec<_> = facts.collect();
    let config = CompactionConfig::default();
    let choice = choose::<()>(&facts, None, stable_end, &config, 0, |_| Ok(-1), |_| Ok(-1));
    let choice = choice.expect("nothing is asked of the disk")?;
    if choice.cleanable_bytes == 0 || replica.may_clean_below(choice.first_uncleanable).ok()? != Readiness::Ready {
        return None;
    }
    let options = CleanOptions {
        now_ms: 0,
        delete_retention_ms: 0,
        segment_bytes: 600,
        segment_index_bytes: 1 << 20,
        index_interval_bytes: 200,
        map_bytes: 1 << 16,
        load_factor: 0.9,
        io_bytes: 1_000,
        sync_bytes: 900,
        max_decompressed: 1 << 20,
        secret: (5, 6),
    };
    let mut round = Clean::new(reader.clone(), choice, options);
    let mut left = steps;
    loop {
        let replacement = match round
            .step(10_000, || Some(BTreeMap::new()))
            .expect("the disk is healthy")
        {
            Progress::More => continue,
            Progress::Replace(replacement) => replacement,
            Progress::Done { .. } => return Some(()),
        };
        let mut step = || {
            left = left.checked_sub(1)?;
            Some(())
        };
        step()?;
        let noted = replica
            .note_replacement(&replacement)
            .expect("the replica is in service");
        assert_eq!(noted, Readiness::Ready);
        step()?;
        journal.sync().expect("the journal is healthy");
        step()?;
        let obsolete = replica.replace(&replacement).expect("the replica is in service");
        step()?;
        disk.sync_dir(&reader.files().dir).expect("the disk is healthy");
        let in_place = [(group, Record::CleanedInPlace)];
        journal.append(&in_place).and_then(|_| journal.sync()).expect("room");
        for path in obsolete {
            disk.remove_file(&path).expect("it is there");
        }
    }
}
