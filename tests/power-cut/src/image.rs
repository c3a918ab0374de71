//! Disk images after a power cut: selects the surviving writes and mounts the result.

use std::ops::Range;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::mount::LoopMount;
use crate::tools::{PowerCutError, Tool};
use crate::workspace::Workspace;
use crate::write_log::{Entry, LoggedWrite};

/// The device's atomic write unit.
const SECTOR: u64 = 512;
/// The start of the disk is written atomically. ext4 relies on that for its superblock, which is 1024 bytes with a
/// checksum and no copy in the journal. A torn superblock would make the image useless for testing the program.
const SUPERBLOCK_END: u64 = 4096;
/// Probability that a surviving unflushed write is torn.
const TEAR_PROBABILITY: f64 = 0.2;

/// How many of the writes before the cut were kept, torn or lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Loss {
    /// Writes before the last flush, which always survive.
    pub flushed: usize,
    /// Unflushed writes that survived completely.
    pub kept: usize,
    /// Unflushed writes of which only some sectors survived.
    pub torn: usize,
    /// Unflushed writes that were dropped.
    pub lost: usize,
}

/// Calls `apply` with each write, or part of a write, that is in the image, in order.
pub(crate) fn select_writes(
    entries: &[Entry],
    seed: u64,
    mut apply: impl FnMut(&LoggedWrite, Range<usize>) -> Result<(), PowerCutError>,
) -> Result<Loss, PowerCutError> {
    let mut random = StdRng::seed_from_u64(seed);
    // Make losing all or none of the unflushed writes as likely as each rate in between.
    let survival = [0.0, 0.1, 0.5, 0.9, 1.0][random.random_range(0..5)];
    let flushed = entries
        .iter()
        .rposition(|entry| matches!(entry, Entry::Flush))
        .unwrap_or(0);
    let mut loss = Loss::default();
    for (index, entry) in entries.iter().enumerate() {
        let Entry::Write(write) = entry else { continue };
        if index < flushed {
            loss.flushed += 1;
            apply(write, 0..write.len)?;
        } else if !random.random_bool(survival) {
            loss.lost += 1;
        } else if survival < 1.0 && random.random_bool(TEAR_PROBABILITY) {
            let mut whole = true;
            for sector in sectors(write) {
                if random.random_bool(0.5) {
                    apply(write, sector)?;
                } else {
                    whole = false;
                }
            }
            *(if whole { &mut loss.kept } else { &mut loss.torn }) += 1;
        } else {
            loss.kept += 1;
            apply(write, 0..write.len)?;
        }
    }
    Ok(loss)
}

/// Splits a write at sector boundaries.
fn sectors(write: &LoggedWrite) -> impl Iterator<Item = Range<usize>> {
    let (position, len) = (write.position, write.len);
    let mut start = 0;
    std::iter::from_fn(move || {
        let at = position + start as u64;
        let end = if at < SUPERBLOCK_END {
            SUPERBLOCK_END
        } else {
            at - at % SECTOR + SECTOR
        };
        let part = start..len.min((end - position) as usize);
        start = part.end;
        (!part.is_empty()).then_some(part)
    })
}

/// A mounted disk image, unmounted on drop.
#[derive(Debug)]
pub struct MountedImage {
    // Dropped in this order.
    mount: LoopMount,
    file: std::path::PathBuf,
    loss: Loss,
    _workspace: Workspace,
}

impl MountedImage {
    pub(crate) fn new(workspace: Workspace, file: &Path, options: &str, loss: Loss) -> Result<Self, PowerCutError> {
        let mount = LoopMount::new(file, &workspace.make_dir("disk")?, options)?;
        Ok(MountedImage {
            mount,
            file: file.to_path_buf(),
            loss,
            _workspace: workspace,
        })
    }

    /// The writable filesystem after the power cut, with ext4's journal replayed.
    pub fn mount_point(&self) -> &Path {
        self.mount.path()
    }

    pub fn loss(&self) -> Loss {
        self.loss
    }

    /// Returns an error if the image is still in use.
    pub fn unmount(mut self) -> Result<(), PowerCutError> {
        self.mount.unmount()
    }

    /// Unmounts the image and runs `e2fsck`. An inconsistent filesystem after journal replay means that this crate
    /// dropped a write that it had to keep.
    pub fn unmount_and_check(mut self) -> Result<(), PowerCutError> {
        Tool::E2fsck.check_installed()?;
        self.mount.unmount()?;
        Tool::E2fsck
            .run(["-f", "-n"].map(AsRef::as_ref), &[&self.file])
            .map(drop)
    }
}
