//! Replaces a partition's directory with a log received from another replica.
//!
//! Order, each step synced: the files are written to a staging directory; one journal write records the install and the
//! log's whole state (the commit point); the old directory is removed; the new one is renamed; the journal records
//! completion before the staging directory is reused. Recovery resumes from any step.

use std::path::Path;
use std::sync::Arc;

use consensus::Role;
use storage::disk::Disk;
use storage::journal::{
    Anchor, Caching, Checkpoint, CleanedSegment, GroupId, GroupState, HardState, Journal, JournalError, Record,
};
use storage::log::{LogError, LogPosition, install_dir};
use storage::planted::Bug;

use super::Partition;
use crate::data_dir::partition_dir::{dir_exists, remove_or_mark_stray};
use crate::store::journal::JournalExt;
use crate::transport::Manifest;

/// Closes a replica if these files may replace its log; returns whether it did. `closing` runs just before, under the replica's lock.
pub(crate) fn close_for_install(partition: &Partition, manifest: &Manifest, closing: impl FnOnce()) -> bool {
    // The flusher may still touch the files while the partition is queued.
    !partition.is_queued()
        && partition.close_if(|replica| {
            // Entries beyond the snapshot may already have been acknowledged.
            let is_backfill = partition.needs_backfill_from(manifest.start_offset)
                && replica.reach().is_some_and(|it| it.last_index == manifest.index);
            let is_replaceable = manifest.has_member(partition.member)
                && !matches!(replica.role(), Role::Leader(_))
                && (is_backfill || !replica.has_entry(manifest.index, manifest.term));
            is_replaceable.then(closing).is_some()
        })
}

/// Replaces the log of a closed replica with the received files. After an error, reopening the replica finds the old log or the new.
pub(crate) fn commit(
    partition: &Partition,
    journal: &Journal,
    manifest: &Manifest,
    segments: Vec<CleanedSegment>,
) -> Result<(), LogError> {
    assert!(
        partition.is_closed(),
        "the log of {partition} is being replaced while it is open"
    );
    let (group, dir) = (partition.id, &partition.reader().files().dir);
    let known = journal.group(group).unwrap_or_default();
    let committed = journal.commit(group, journal_records(&known, manifest, segments));
    committed.map_err(journal_error("note", dir))?;
    swap_in_log(&partition.dir().disk, journal, group, dir)
}

/// The journal records that describe an installed log.
pub(crate) fn journal_records(
    known: &GroupState,
    manifest: &Manifest,
    segments: Vec<CleanedSegment>,
) -> impl Iterator<Item = Record> + use<> {
    let Manifest { end, index, term, .. } = *manifest;
    // Keep the replica's term and vote, but the term must be at least that of the installed log.
    let hard_state = match known.hard_state.term >= term && !Bug::InstallDropsVote.is_planted() {
        true => known.hard_state,
        false => HardState { term, vote: 0 },
    };
    let anchor = Anchor {
        segment_base: end,
        index,
        term_before: term,
        commit: index,
        applied: index,
    };
    let checkpoint = Checkpoint {
        commit: index,
        applied: index,
        membership: manifest.members.clone(),
        membership_index: manifest.members_index,
    };
    let mark = LogPosition::segment_start(end).synced_mark(index);
    let start = Record::StartOffset {
        offset: manifest.start_offset,
    };
    let epochs: Vec<_> = manifest.epochs.iter().copied().map(Record::Epoch).collect();
    let has_segments = !segments.is_empty();
    [Record::GroupRemoved, Record::HardState(hard_state)]
        .into_iter()
        .chain(known.member.map(Record::Member))
        .chain(known.home_record())
        .chain(known.caching.map(|it| Record::Caching(Caching { is_on: false, ..it })))
        .chain(epochs)
        .chain(segments.into_iter().map(Record::Cleaned))
        .chain(has_segments.then_some(Record::CleanedInPlace))
        .chain([
            Record::Anchor(anchor),
            Record::Checkpoint(checkpoint),
            Record::SyncedMark(mark),
            start,
        ])
        .chain([Record::Installed { is_in_place: false }])
}

/// Moves the installed log into place, unless that is already done, and records completion in the journal.
pub(crate) fn swap_in_log(disk: &Arc<dyn Disk>, journal: &Journal, group: GroupId, dir: &Path) -> Result<(), LogError> {
    let new = install_dir(dir);
    let io = |operation: &'static str, path: &Path| {
        let path = path.to_owned();
        move |source| LogError::plain_io(operation, path, source)
    };
    // The commit record must be durable before the old log is removed.
    journal.sync().map_err(journal_error("replace", dir))?;
    let exists = |path: &Path| dir_exists(&**disk, path).map_err(io("list", path));
    let parent = dir.parent().unwrap_or(Path::new("."));
    if exists(&new)? {
        if exists(dir)? {
            remove_or_mark_stray(&**disk, dir, Some(group.topic_id), true).map_err(io("rename", dir))?;
            disk.sync_dir(parent).map_err(io("sync", parent))?;
        }
        disk.rename(&new, dir).map_err(io("rename", &new))?;
    }
    // An earlier attempt may have ended between the rename and this sync.
    disk.sync_dir(parent).map_err(io("sync", parent))?;
    let committed = journal.commit(group, [Record::Installed { is_in_place: true }]);
    committed.map_err(journal_error("record the installation of", dir))
}

fn journal_error(operation: &'static str, dir: &Path) -> impl FnOnce(JournalError) -> LogError {
    move |error| LogError::plain_io(operation, dir.to_owned(), std::io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use storage::disk::simulated::{CrashOptions, Keep, SimulatedDisk};

    use super::*;

    #[test]
    fn resumed_install_syncs_an_earlier_rename() {
        let simulated = SimulatedDisk::new(1);
        let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
        let (root, dir) = (Path::new("/"), Path::new("/orders-0"));
        let (journal, _) = Journal::open(disk.clone(), root).unwrap();
        disk.create_dir_all(&install_dir(dir)).unwrap();
        disk.sync_dir(root).unwrap();
        disk.rename(&install_dir(dir), dir).unwrap();
        swap_in_log(&disk, &journal, GroupId::new(uuid::Uuid::from_u128(7), 0), dir).unwrap();
        let (data, names) = (Keep::Nothing, Keep::Nothing);
        simulated.crash(CrashOptions { data, names });
        assert!(dir_exists(&simulated, dir).unwrap());
    }

    #[test]
    fn install_keeps_vote_unless_term_advances() {
        let manifest = Manifest {
            needed: (7, 3),
            end: 30,
            index: 7,
            term: 3,
            members: Bytes::new(),
            members_index: 7,
            epochs: Vec::new(),
            start_offset: 0,
            segments: Vec::new(),
            producers: Bytes::new(),
            producers_from: 0,
        };
        let after_install = |hard_state: HardState| {
            let known = GroupState {
                hard_state,
                ..GroupState::default()
            };
            let mut all = journal_records(&known, &manifest, Vec::new());
            all.find_map(|record| match record {
                Record::HardState(state) => Some(state),
                _ => None,
            })
        };
        let voted = HardState { term: 3, vote: 2 };
        assert_eq!(after_install(voted), Some(voted));
        let older = HardState { term: 2, vote: 2 };
        assert_eq!(after_install(older), Some(HardState { term: 3, vote: 0 }));
    }
}
