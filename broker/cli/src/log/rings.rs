//! Verifies and repairs the write-ahead rings left by an unclean shutdown.

use std::path::Path;

use node::{StoppedRing, is_partition_name, read_rings};
use storage::disk::is_lost;
use storage::journal::GroupId;
use storage::log::StopKind;
use storage::ring::{RingBatches, RingName};

use super::file_name;
use super::target::LockedDataDir;
use super::verify::print_line;

/// The write-ahead rings that the next startup will replay.
#[derive(Debug, Default)]
pub(super) struct WriteAheadRings {
    found: Vec<StoppedRing>,
    /// The broker did not shut down cleanly, so the segments may lack batches that are in the rings.
    has_crashed: bool,
}

impl WriteAheadRings {
    pub(super) fn read(target: &LockedDataDir, stop: StopKind) -> Result<Self, String> {
        let found = read_rings(&*target.disk, &target.data_dir, |id| target.dir_by_id(id));
        Ok(WriteAheadRings {
            found: found.map_err(|error| format!("cannot look for write-ahead rings: {error}"))?,
            has_crashed: stop != StopKind::Clean,
        })
    }

    /// Returns a message for each ring that startup would reject.
    pub(super) fn errors(&self) -> Vec<String> {
        self.found.iter().filter_map(|ring| self.ring_error(ring)).collect()
    }

    fn ring_error(&self, ring: &StoppedRing) -> Option<String> {
        let problem = match &ring.contents {
            _ if ring.is_missing() => self.has_crashed.then(|| "is missing".to_owned())?,
            Err(error) => format!("cannot be read: {error}"),
            Ok(contents) => {
                let at = contents
                    .corrupt_at
                    .filter(|_| self.has_crashed && !ring.name.is_salvaged)?;
                format!("is corrupt at byte {at}")
            }
        };
        Some(format!("the write-ahead ring {} {problem}", ring.path().display()))
    }

    /// Returns a partition's batches from all rings.
    pub(super) fn batches(&self, group: GroupId) -> RingBatches {
        let contents = self.found.iter().filter_map(|ring| ring.contents.as_ref().ok());
        let mut all = RingBatches::default();
        contents
            .filter_map(|it| it.batches.get(&group))
            .for_each(|it| all.merge(it.clone()));
        all
    }

    /// Describes which records the rings restore or have lost, for a partition whose segments end at `end`.
    pub(super) fn describe_replay(&self, group: GroupId, end: i64) -> Vec<String> {
        let batches = self.batches(group);
        let restored = batches.continuation_of(end);
        let is_corrupt = |ring: &StoppedRing| ring.contents.as_ref().is_ok_and(|it| it.corrupt_at.is_some());
        let mut notes = Vec::new();
        if restored > end {
            let last = restored - 1;
            notes.push(format!(
                "the write-ahead ring has its records up to offset {last}; the next start restores them"
            ));
        }
        if batches.end_offset() > Some(restored) && self.found.iter().any(is_corrupt) {
            notes.push(format!(
                "its records from offset {restored} on were in a corrupt part of the write-ahead ring and are lost"
            ));
        }
        notes
    }

    /// Discards the corrupt parts of the rings, so that the broker can start. Returns whether any ring was corrupt or
    /// missing.
    pub(super) fn repair(&self, target: &LockedDataDir) -> Result<bool, String> {
        let damaged: Vec<_> = self
            .found
            .iter()
            .filter_map(|ring| Some((ring, self.ring_error(ring)?)))
            .collect();
        for (ring, reason) in &damaged {
            if target.meta.place.is_some() {
                return Err(format!("{reason}: {}", corrupt_ring_advice(target)));
            }
            // Other I/O errors do not prove that the data is lost.
            if !ring.is_missing() && ring.contents.as_ref().is_err_and(|error| !is_lost(error)) {
                return Err(reason.clone());
            }
        }
        for (ring, reason) in &damaged {
            let salvaged = ring.salvage(&*target.disk, &target.data_dir);
            salvaged.map_err(|error| format!("cannot repair the write-ahead ring: {error}"))?;
            print_line(&format!(
                "{reason}: any partition may have lost records from the last seconds before the broker stopped"
            ));
        }
        Ok(!damaged.is_empty())
    }
}

/// A note for a command that reads only the segments at `path`, if that is a partition or segment whose log directory has a ring.
pub(super) fn unread_ring_note(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    let is_segment = path.is_file() && path.extension().is_some_and(|it| it == "log");
    let partition = if is_segment { path.parent()? } else { &path };
    let dir = partition
        .parent()
        .filter(|_| is_partition_name(&file_name(partition)))?;
    let mut files = std::fs::read_dir(dir).ok()?.filter_map(|it| Some(it.ok()?.path()));
    let ring = files.find(|it| RingName::parse(&file_name(it)).is_some())?;
    Some(format!(
        "the newest records may be only in the write-ahead ring; `weir log dump {}` shows them",
        ring.display()
    ))
}

/// The advice for a ring that startup rejects.
pub(super) fn corrupt_ring_advice(target: &LockedDataDir) -> String {
    match target.meta.place {
        Some(_) => format!(
            "other nodes may depend on the lost records, so use `weir cluster replace {}` and an empty --data-dir, or `weir log \
             replace-dir` if this is not the first of log.dirs",
            target.meta.node_id
        ),
        None => format!(
            "restore the data directory from a copy, or discard the records from the last seconds before the broker stopped with `weir \
             log repair --accept-loss {}`",
            target.data_dir.display()
        ),
    }
}
