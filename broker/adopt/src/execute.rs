//! Executes an adoption plan: writes the new data directory.
//!
//! Order: the directory is one that nothing starts on; the logs are written, and synced with the files that are shared; the metadata
//! gets the topics; Kafka's directories are seen to be as they were; only then the directory becomes one that starts.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::{Clock, NewDir, NewDirError, Seed, SystemClock};
use serde::Serialize;
use storage::disk::Disk;

use crate::error::unfit;
use crate::link_or_clone::Sharing;
use crate::plan::Partition;
use crate::{Error, Plan, Result, workers};

/// Where a plan is carried out, and how.
pub struct Target<'a> {
    /// A directory that is empty, or not there.
    pub data_dir: &'a Path,
    /// No file is shared with Kafka.
    pub copies: bool,
    /// The disk for a new data directory at a path.
    pub disk: &'a dyn Fn(&Path) -> io::Result<Arc<dyn Disk>>,
    /// Is told of so many more records and bytes.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// What became of the segments.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Written {
    /// Bytes that are stored once for both sides.
    pub shared_bytes: u64,
    /// The others.
    pub copied_bytes: u64,
}

impl Plan {
    /// An error if this cannot become the data directory.
    pub fn check_target(&self, data_dir: &Path) -> Result<()> {
        let absolute = std::path::absolute(data_dir).map_err(writing(data_dir))?;
        let there = absolute.ancestors().find_map(|path| path.canonicalize().ok());
        let is_above = |kafkas: PathBuf| there.as_ref().is_some_and(|there| there.starts_with(kafkas));
        match self.dirs.iter().any(|dir| dir.path.canonicalize().is_ok_and(is_above)) {
            true => Err(unfit(
                data_dir,
                "is inside Kafka's directory: choose a directory outside it",
            )),
            false => Ok(NewDir::check_empty(data_dir)?),
        }
    }

    /// Makes the data directory. After an error it is as it was.
    pub fn carry_out(self, target: &Target<'_>) -> Result<Written> {
        self.check_target(target.data_dir)?;
        let directory = NewDir::begin(target.data_dir)?;
        let inner = directory.inner();
        let disk = (target.disk)(&inner).map_err(writing(&inner))?;
        let seed = Seed::begin(disk.clone(), inner.clone(), self.found.node_id, &self.found.cluster_id)?;
        let syncs_whole = match disk.sync_filesystem(&inner) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => false,
            synced => synced.map(|()| true).map_err(writing(&inner))?,
        };
        let shares = !target.copies && !disk.is_encrypted();
        let sharing = shares.then(|| Sharing::into_dir(target.data_dir, syncs_whole));
        let sharing = sharing.transpose().map_err(writing(&inner))?;
        let progress = target.progress;
        let shared = workers::each(&self.partitions, |it| it.write(&seed, sharing.as_ref(), progress))?;
        if syncs_whole {
            disk.sync_filesystem(&inner).map_err(writing(&inner))?;
        }
        seed.finish(&self.topics, self.others)?;
        self.dirs.iter().try_for_each(|dir| dir.check_unchanged())?;
        directory.finish()?;
        let shared_bytes = shared.into_iter().sum();
        Ok(Written {
            shared_bytes,
            copied_bytes: self.found.bytes - shared_bytes,
        })
    }
}

impl Partition {
    /// Writes its log, and says how many bytes of it are shared.
    fn write(&self, seed: &Seed, sharing: Option<&Sharing>, progress: &(dyn Fn(u64, u64) + Sync)) -> Result<u64> {
        let Some(replica) = &self.replica else {
            seed.log(&self.topic, self.group, 0).finish(self.leader_epoch)?;
            return Ok(0);
        };
        let mut log = seed.log(&self.topic, self.group, replica.start());
        let (snapshot, offset) = replica.producers()?;
        log.remember(snapshot, offset, SystemClock::default().wall_ms());
        let (mut shared_bytes, mut epoch) = (0, 0);
        for segment in &replica.segments {
            let mut shared = Ok(false);
            log.roll(segment.base, |to| {
                shared = sharing.map_or(Ok(false), |it| it.share(segment, to).map_err(writing(to)));
                matches!(shared, Ok(true))
            })?;
            let (is_shared, mut batches, mut records) = (shared?, segment.batches()?, 0);
            while let Some((header, batch)) = batches.next()? {
                if is_shared && header.leader_epoch < epoch {
                    return Err(unfit(
                        &segment.path,
                        "has a decreasing leader epoch: add --copy to repair it",
                    ));
                }
                epoch = epoch.max(header.leader_epoch);
                records += u64::from(header.record_count.unsigned_abs());
                log.append(&header, batch)?;
            }
            shared_bytes += if is_shared { segment.size } else { 0 };
            progress(records, segment.size);
        }
        log.skip_to(replica.end);
        log.finish(self.leader_epoch)?;
        Ok(shared_bytes)
    }
}

fn writing(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| {
        let path = path.to_owned();
        NewDirError::Io { path, source }.into()
    }
}
