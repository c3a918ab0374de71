//! Replaces a partition's directory with a log received from another replica.
//!
//! Order: the files are durable beside the directory; the journal says so in one write with the whole state of the log, synced, which
//! decides; the old directory goes aside, and the new one gets its name, each name synced; the journal is told, synced, before
//! anybody writes beside the directory again. A start goes on from any point.

use std::path::Path;
use std::sync::Arc;

use consensus::Role;
use storage::disk::Disk;
use storage::journal::{
    Anchor, Caching, Checkpoint, CleanedSegment, GroupId, GroupState, HardState, Journal, JournalError, Record,
};
use storage::log::{LogError, LogPosition, install_dir};
use storage::planted::{Bug, is_planted};

use super::Partition;
use crate::data_dir::partition_dir::{is_there, move_aside};
use crate::transport::Manifest;

/// Closes a replica if these files may replace its log; returns whether it did. `closing` runs just before, under the replica's lock.
pub(crate) fn close_for(partition: &Partition, manifest: &Manifest, closing: impl FnOnce()) -> bool {
    // While the flusher has it, it is not left alone.
    !partition.is_queued()
        && partition.close_if(|replica| {
            // What it has beyond the offer may have been answered already.
            let is_backfill = partition.needs_files_from(manifest.start_offset)
                && replica.reach().is_some_and(|it| it.last_index == manifest.index);
            let may_go = manifest.is_for(partition.member)
                && !matches!(replica.role(), Role::Leader(_))
                && (is_backfill || !replica.has_entry(manifest.index, manifest.term));
            may_go.then(closing).is_some()
        })
}

/// Replaces the log of a closed replica with the received files. After an error, reopening the replica finds the old log or the new.
pub(crate) fn commit(
    partition: &Partition,
    journal: &Journal,
    manifest: &Manifest,
    segments: Vec<CleanedSegment>,
) -> Result<(), LogError> {
    let (group, dir) = (partition.id, &partition.reader().files().dir);
    let known = journal.group(group).unwrap_or_default();
    let records: Vec<_> = records(&known, manifest, segments).map(|it| (group, it)).collect();
    let decided = journal.append(&records).and_then(|_| journal.sync());
    decided.map_err(|error| LogError::plain_io("note", dir.clone(), std::io::Error::other(error.to_string())))?;
    put_in_place(&partition.dir().disk, journal, group, dir)
}

/// The journal's records of a log that consists of such files.
pub(crate) fn records(
    known: &GroupState,
    manifest: &Manifest,
    segments: Vec<CleanedSegment>,
) -> impl Iterator<Item = Record> + use<> {
    let Manifest { end, index, term, .. } = *manifest;
    // What this replica has promised counts on; and it never goes back behind the term of what it has.
    let hard_state = match known.hard_state.term >= term && !is_planted(Bug::InstallDropsVote) {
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

/// Gives the new log its place, as far as that was not done, and tells the journal.
pub(crate) fn put_in_place(
    disk: &Arc<dyn Disk>,
    journal: &Journal,
    group: GroupId,
    dir: &Path,
) -> Result<(), LogError> {
    let new = install_dir(dir);
    let io = |operation: &'static str, path: &Path| {
        let path = path.to_owned();
        move |source| LogError::plain_io(operation, path, source)
    };
    // Before the old log goes it is certain that the new one counts.
    journal.sync().map_err(|error| {
        let error = std::io::Error::other(error.to_string());
        io("replace", dir)(error)
    })?;
    let is_there = |path: &Path| is_there(&**disk, path).map_err(io("list", path));
    let parent = dir.parent().unwrap_or(Path::new("."));
    if is_there(&new)? {
        if is_there(dir)? {
            move_aside(&**disk, dir, Some(group.topic_id), true).map_err(io("rename", dir))?;
            disk.sync_dir(parent).map_err(io("sync", parent))?;
        }
        disk.rename(&new, dir).map_err(io("rename", &new))?;
        disk.sync_dir(parent).map_err(io("sync", parent))?;
    }
    let told = journal.append(&[(group, Record::Installed { is_in_place: true })]);
    told.and_then(|_| journal.sync()).map_err(|error: JournalError| {
        let error = std::io::Error::other(error.to_string());
        io("record the installation of", dir)(error)
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn what_a_replica_has_promised_outlives_its_log() {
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
        let promised = |hard_state: HardState| {
            let known = GroupState {
                hard_state,
                ..GroupState::default()
            };
            let mut all = records(&known, &manifest, Vec::new());
            all.find_map(|record| match record {
                Record::HardState(state) => Some(state),
                _ => None,
            })
        };
        let voted = HardState { term: 3, vote: 2 };
        assert_eq!(promised(voted), Some(voted));
        let older = HardState { term: 2, vote: 2 };
        assert_eq!(promised(older), Some(HardState { term: 3, vote: 0 }));
    }
}
