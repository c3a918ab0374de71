//! Executes an adoption plan: writes the new data directory.
//!
//! Order: mark the directory as incomplete; write the logs and sync them together with the shared files; write the
//! topic metadata; check that Kafka's directories are unchanged; and only then mark the directory as complete.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::{Clock, NewDir, NewDirError, Seed, SystemClock};
use serde::Serialize;
use storage::disk::Disk;

use crate::error::unusable;
use crate::kafka::unread::UnreadPrefix;
use crate::link_or_clone::SegmentLinker;
use crate::plan::Partition;
use crate::{Error, Plan, Result, workers};

/// The destination and options of an adoption.
pub struct Target<'a> {
    /// Must be empty or absent.
    pub data_dir: &'a Path,
    /// Copy all segments instead of sharing them with Kafka.
    pub copies: bool,
    /// Every batch is verified now. Otherwise the broker verifies the closed segments that are shared.
    pub verifies: bool,
    /// Opens the `Disk` for the new data directory.
    pub disk: &'a dyn Fn(&Path) -> io::Result<Arc<dyn Disk>>,
    /// Called with the number of records and bytes completed since its last call.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// How many segment bytes were shared, copied and left unverified.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Written {
    /// Bytes shared with Kafka through hard links or reflinks.
    pub shared_bytes: u64,
    pub copied_bytes: u64,
    /// Bytes that were not read. The broker verifies them in the background, and before it serves them.
    pub unverified_bytes: u64,
}

impl Plan {
    /// Fails if `data_dir` is not empty or lies inside one of Kafka's directories.
    pub fn check_target(&self, data_dir: &Path) -> Result<()> {
        let absolute = std::path::absolute(data_dir).map_err(write_error(data_dir))?;
        let existing = absolute.ancestors().find_map(|path| path.canonicalize().ok());
        let is_above = |kafka_dir: PathBuf| existing.as_ref().is_some_and(|it| it.starts_with(kafka_dir));
        match self.dirs.iter().any(|dir| dir.path.canonicalize().is_ok_and(is_above)) {
            true => Err(unusable(
                data_dir,
                "is inside Kafka's directory: choose a directory outside it",
            )),
            false => Ok(NewDir::check_empty(data_dir)?),
        }
    }

    /// Executes the plan. On error, the data directory is left unchanged.
    pub fn carry_out(self, target: &Target<'_>) -> Result<Written> {
        self.check_target(target.data_dir)?;
        let directory = NewDir::begin(target.data_dir)?;
        let inner = directory.inner();
        let disk = (target.disk)(&inner).map_err(write_error(&inner))?;
        let seed = Seed::begin(disk.clone(), inner.clone(), self.found.node_id, &self.found.cluster_id)?;
        let syncs_whole = match disk.sync_filesystem(&inner) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => false,
            synced => synced.map(|()| true).map_err(write_error(&inner))?,
        };
        let shares = !target.copies && !disk.is_encrypted();
        let sharing = shares.then(|| SegmentLinker::new(target.data_dir, syncs_whole));
        let sharing = sharing.transpose().map_err(write_error(&inner))?;
        let (sharing, progress) = (sharing.as_ref(), target.progress);
        let defers = sharing.filter(|_| !target.verifies);
        let unread = workers::parallel_map(&self.partitions, |it| match defers {
            Some(sharing) => it.find_unread_prefix(sharing, &inner),
            None => Ok(None),
        })?;
        let partitions: Vec<_> = self.partitions.iter().zip(unread).collect();
        let written = workers::parallel_map(&partitions, |(it, unread)| {
            it.write(&seed, sharing, unread.as_ref(), progress)
        })?;
        if syncs_whole {
            disk.sync_filesystem(&inner).map_err(write_error(&inner))?;
        }
        match &self.layout {
            Some(layout) => seed.finish_share(&self.topics, self.records, layout)?,
            None => seed.finish(&self.topics, self.records)?,
        }
        self.dirs.iter().try_for_each(|dir| dir.check_unchanged())?;
        directory.finish()?;
        let shared_bytes = written.iter().map(|it| it.shared_bytes).sum();
        Ok(Written {
            shared_bytes,
            copied_bytes: self.found.bytes - shared_bytes,
            unverified_bytes: written.iter().map(|it| it.unverified_bytes).sum(),
        })
    }
}

impl Partition {
    /// Finds the leading segments that can be adopted without reading them. Returns `None` if they cannot be
    /// hard-linked or reflinked into `dir`, because copying reads them anyway.
    fn find_unread_prefix(&self, sharing: &SegmentLinker, dir: &Path) -> Result<Option<UnreadPrefix>> {
        let Some(replica) = &self.replica else { return Ok(None) };
        let Some(unread) = UnreadPrefix::find(replica)? else {
            return Ok(None);
        };
        let probe = dir.join(format!("{}-{}.probe", self.group.topic_id, self.group.partition));
        let can_share = sharing
            .can_share(&replica.segments[0], &probe)
            .map_err(write_error(&probe))?;
        Ok(can_share.then_some(unread))
    }

    /// Writes the partition's log. Does not set `copied_bytes` in the result.
    fn write(
        &self,
        seed: &Seed,
        sharing: Option<&SegmentLinker>,
        unread: Option<&UnreadPrefix>,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<Written> {
        let mut written = Written::default();
        let Some(replica) = &self.replica else {
            seed.log(&self.topic, self.group, 0).finish(self.leader_epoch)?;
            return Ok(written);
        };
        let mut log = seed.log(&self.topic, self.group, replica.log_start_offset());
        let (snapshot, offset) = unread.map_or_else(
            || replica.latest_producer_snapshot(),
            |it| Ok((it.producers.clone(), it.end)),
        )?;
        log.remember(snapshot, offset, SystemClock::default().wall_ms());
        let (mut rest, mut epoch) = (&replica.segments[..], 0);
        if let Some((unread, sharing)) = unread.zip(sharing) {
            for (segment, aborted_from) in rest.iter().zip(&unread.aborted_from) {
                assert!(
                    segment.is_immutable && !segment.is_torn,
                    "{} would be shared unread, although Kafka may write it again",
                    segment.path.display()
                );
                let extent = (segment.base..segment.end, segment.size);
                log.add_unread(extent, &unread.epochs, *aborted_from, |to| {
                    let is_shared = sharing.share_or_copy(segment, to)?;
                    written.shared_bytes += if is_shared { segment.size } else { 0 };
                    Ok(())
                })?;
                written.unverified_bytes += segment.size;
                progress(0, segment.size);
            }
            rest = &rest[unread.aborted_from.len()..];
            epoch = unread.epochs.epoch_for_offset(unread.end - 1).unwrap_or(0);
        }
        for segment in rest {
            let mut shared = Ok(false);
            log.roll(segment.base, |to| {
                shared = sharing.map_or(Ok(false), |it| {
                    it.reflink_or_hard_link(segment, to).map_err(write_error(to))
                });
                matches!(shared, Ok(true))
            })?;
            let (is_shared, mut batches, mut records) = (shared?, segment.batches()?, 0);
            while let Some((header, batch)) = batches.next()? {
                if is_shared && header.leader_epoch < epoch {
                    return Err(unusable(
                        &segment.path,
                        "has a decreasing leader epoch: add --copy to repair it",
                    ));
                }
                epoch = epoch.max(header.leader_epoch);
                records += u64::from(header.record_count.unsigned_abs());
                log.append(&header, batch)?;
            }
            written.shared_bytes += if is_shared { segment.size } else { 0 };
            progress(records, segment.size);
        }
        log.skip_to(replica.end);
        log.finish(self.leader_epoch)?;
        Ok(written)
    }
}

fn write_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| {
        let path = path.to_owned();
        NewDirError::Io { path, source }.into()
    }
}
