//! What `weir log verify` and `repair` make of the write-ahead rings that an unclean stop has left.

use node::{StoppedRing, read_rings};
use storage::disk::is_lost;
use storage::journal::GroupId;
use storage::log::StopKind;
use storage::ring::RingBatches;

use super::target::Target;
use super::verify::say;

/// The rings that the next start reads.
#[derive(Debug, Default)]
pub(super) struct Rings {
    found: Vec<StoppedRing>,
    /// The page cache is gone, so the segments may lack what the rings have.
    is_rebooted: bool,
}

impl Rings {
    pub(super) fn read(target: &Target, stop: StopKind) -> Result<Self, String> {
        let found = read_rings(&*target.disk, &target.data_dir, |id| target.further_dir(id));
        Ok(Rings {
            found: found.map_err(|error| format!("cannot look for write-ahead rings: {error}"))?,
            is_rebooted: stop == StopKind::Rebooted,
        })
    }

    /// A sentence for each ring that a start would refuse.
    pub(super) fn damage(&self) -> Vec<String> {
        self.found.iter().filter_map(|ring| self.damage_of(ring)).collect()
    }

    fn damage_of(&self, ring: &StoppedRing) -> Option<String> {
        let problem = match &ring.contents {
            _ if ring.is_missing() => self.is_rebooted.then(|| "is missing".to_owned())?,
            Err(error) => format!("cannot be read: {error}"),
            Ok(contents) => {
                let at = contents
                    .corrupt_at
                    .filter(|_| self.is_rebooted && !ring.name.is_salvaged)?;
                format!("is corrupt at byte {at}")
            }
        };
        Some(format!("the write-ahead ring {} {problem}", ring.path().display()))
    }

    /// What they have of a partition.
    pub(super) fn batches(&self, group: GroupId) -> RingBatches {
        let contents = self.found.iter().filter_map(|ring| ring.contents.as_ref().ok());
        let mut all = RingBatches::default();
        contents
            .filter_map(|it| it.batches.get(&group))
            .for_each(|it| all.merge(it.clone()));
        all
    }

    /// What they mean for a partition whose segments end at `end`.
    pub(super) fn notes(&self, group: GroupId, end: i64) -> Vec<String> {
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

    /// Gives up what the rings have lost, so that the broker starts. Whether there was anything to give up.
    pub(super) fn repair(&self, target: &Target) -> Result<bool, String> {
        let damaged: Vec<_> = self
            .found
            .iter()
            .filter_map(|ring| Some((ring, self.damage_of(ring)?)))
            .collect();
        for (ring, reason) in &damaged {
            if target.meta.place.is_some() {
                return Err(format!("{reason}: {}", remedy(target)));
            }
            // Any other error says nothing about the ring's content.
            if !ring.is_missing() && ring.contents.as_ref().is_err_and(|error| !is_lost(error)) {
                return Err(reason.clone());
            }
        }
        for (ring, reason) in &damaged {
            let salvaged = ring.salvage(&*target.disk, &target.data_dir);
            salvaged.map_err(|error| format!("cannot repair the write-ahead ring: {error}"))?;
            say(&format!(
                "{reason}: any partition may have lost records from the last seconds before the broker stopped"
            ));
        }
        Ok(!damaged.is_empty())
    }
}

/// What to do about a ring that a start refuses.
pub(super) fn remedy(target: &Target) -> String {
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
