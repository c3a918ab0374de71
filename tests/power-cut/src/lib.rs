//! Simulates power loss for any program, with the real page cache and ext4, by recording block writes and replaying a
//! subset.
//!
//! ```text
//! program under test → ext4 → loop device → one file served by FUSE (this crate) → log of writes and flushes
//! ```
//!
//! The loop device hands every write to the file, and turns every flush of the block layer (`fdatasync`, ext4's commits,
//! FUA) into an `fsync` of it. Both are logged in the order in which they arrive. From the log, [`PowerCutDisk::image`]
//! builds what a power cut at any [`CutPoint`] could have left: all writes before the last flush, and of those after it
//! any part, some of them torn between 512-byte sectors. The image is mounted (ext4 replays its journal there) and the
//! program is started on it.
//!
//! Invariant: a write that arrived before a flush is in every image cut after that flush.
//!
//! To verify an image, call [`PowerCutDisk::now`] right after each acknowledgement. Data acknowledged at `p` must be in
//! every image cut at `p` or later.
//!
//! Requires root, `/dev/fuse`, loop devices, `mkfs.ext4`, `mount` and `umount`. Everything is unmounted on drop, also
//! after a panic. Mounts left by a killed process are cleaned up by the next run.

#![forbid(unsafe_code)]

mod block_file;
mod circuit;
mod image;
mod mount;
mod sparse;
mod tools;
mod workspace;
mod write_log;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

pub use circuit::Circuit;
pub use image::{Loss, MountedImage};
pub use tools::PowerCutError;
pub use write_log::{CutPoint, Totals};

use block_file::{BLOCK, BLOCK_FILE, BadBlocks, BlockFile, FuseMount};
use mount::LoopMount;
use tools::{IoContext, Tool};
use workspace::Workspace;
use write_log::WriteLog;

/// A mounted ext4 filesystem whose block writes and flushes are logged.
#[derive(Debug)]
pub struct PowerCutDisk {
    // Dropped in this order: the filesystem on the loop device, the file below it, the directories.
    mount: LoopMount,
    _file: FuseMount,
    log: Arc<Mutex<WriteLog>>,
    bad_blocks: BadBlocks,
    /// The disk as it was formatted, before the first logged write.
    formatted: PathBuf,
    parent: PathBuf,
    options: String,
    marks: Mutex<Vec<(String, CutPoint)>>,
    _workspace: Workspace,
}

impl PowerCutDisk {
    /// Creates, formats and mounts a sparse disk of `size` bytes (use at least 64 MiB) in the temporary directory.
    pub fn new(size: u64) -> Result<Self, PowerCutError> {
        Self::with_options(size, &std::env::temp_dir(), "")
    }

    /// Like [`PowerCutDisk::new`], with its files in `parent` and extra ext4 mount options (`data=writeback`,
    /// `commit=60`), which also apply to its images.
    pub fn with_options(size: u64, parent: &Path, options: &str) -> Result<Self, PowerCutError> {
        for tool in [Tool::MkfsExt4, Tool::Mount, Tool::Umount] {
            tool.check_installed()?;
        }
        workspace::sweep_leftovers(parent);
        let workspace = Workspace::new(parent)?;
        let formatted = workspace.path().join("formatted");
        let file = File::create_new(&formatted).during("creating the disk's file")?;
        file.set_len(size).during("sizing the disk's file")?;
        drop(file);
        let lazy = "nodiscard,lazy_itable_init=1,lazy_journal_init=1"; // the file is already zeroed
        // On a small disk, mkfs would choose smaller blocks that are not aligned with `BLOCK`.
        let block = BLOCK.to_string();
        let format = ["-q", "-F", "-m", "0", "-b", &block, "-E", lazy];
        Tool::MkfsExt4.run(format.map(AsRef::as_ref), &[&formatted])?;

        let current = workspace.path().join("current");
        sparse::copy(&formatted, &current)?;
        let current = File::options()
            .read(true)
            .write(true)
            .open(&current)
            .during("opening the disk's file")?;
        let log = Arc::new(Mutex::new(WriteLog::create(&workspace.path().join("log"))?));
        let bad_blocks = BadBlocks::default();
        let served = workspace.make_dir("fuse")?;
        let file = FuseMount::new(BlockFile::new(current, size, log.clone(), bad_blocks.clone()), &served)?;
        let mount = LoopMount::new(&served.join(BLOCK_FILE), &workspace.make_dir("disk")?, options)?;
        Ok(PowerCutDisk {
            mount,
            _file: file,
            log,
            bad_blocks,
            formatted,
            parent: parent.to_path_buf(),
            options: options.to_owned(),
            marks: Mutex::default(),
            _workspace: workspace,
        })
    }

    /// The directory for the data of the program under test. It must not be in use when the disk is dropped.
    pub fn mount_point(&self) -> &Path {
        self.mount.path()
    }

    /// Simulates bad sectors: reading a block that starts with `content` returns `EIO` until the block is overwritten.
    /// `content` is at most one block long. Returns the number of blocks affected.
    pub fn lose(&self, content: &[u8]) -> Result<usize, PowerCutError> {
        let path = self._workspace.path().join("current");
        let disk = File::open(path).during("opening the disk's file")?;
        let size = disk.metadata().during("measuring the disk's file")?.len();
        let mut chunk = vec![0; 1 << 20];
        let mut found = 0;
        for start in (0..size).step_by(chunk.len()) {
            let len = chunk.len().min((size - start) as usize);
            disk.read_exact_at(&mut chunk[..len], start)
                .during("reading the disk's file")?;
            for (number, block) in chunk[..len].chunks(BLOCK as usize).enumerate() {
                if block.starts_with(content) {
                    self.bad_blocks.lock().insert(start / BLOCK + number as u64);
                    found += 1;
                }
            }
        }
        Ok(found)
    }

    /// The cut point after all writes and flushes logged so far.
    pub fn now(&self) -> CutPoint {
        self.log.lock().end()
    }

    /// Like [`PowerCutDisk::now`], and stores the cut point under `label`.
    pub fn mark(&self, label: impl Into<String>) -> CutPoint {
        let cut = self.now();
        self.marks.lock().push((label.into(), cut));
        cut
    }

    /// All marks, in order.
    pub fn marks(&self) -> Vec<(String, CutPoint)> {
        self.marks.lock().clone()
    }

    /// All possible cut points: the start of the log, and after each write or flush.
    pub fn cut_points(&self) -> Vec<CutPoint> {
        self.log.lock().cut_points()
    }

    pub fn totals(&self) -> Totals {
        self.log.lock().totals()
    }

    /// Builds and mounts a possible disk state after a power cut at `cut`. `seed` selects the unflushed writes that
    /// survive.
    pub fn image(&self, cut: CutPoint, seed: u64) -> Result<MountedImage, PowerCutError> {
        let workspace = Workspace::new(&self.parent)?;
        let path = workspace.path().join("image");
        sparse::copy(&self.formatted, &path)?;
        let image = File::options().write(true).open(&path).during("opening an image")?;
        // The data is read without the lock, because the log is append-only.
        let (writes, log) = self.log.lock().before(cut)?;
        let mut data = Vec::new();
        let loss = image::select_writes(&writes, seed, |write, part| {
            // `resize` fills byte by byte in a build without optimization.
            if data.len() < part.len() {
                data = vec![0; part.len()];
            }
            let data = &mut data[..part.len()];
            log.read_exact_at(data, write.log_position + part.start as u64)
                .during("reading the write log")?;
            image
                .write_all_at(data, write.position + part.start as u64)
                .during("writing an image")
        })?;
        drop(image);
        MountedImage::new(workspace, &path, &self.options, loss)
    }

    /// Builds and mounts an image, calls `check` with its mount point, and unmounts it.
    pub fn with_image<T>(&self, cut: CutPoint, seed: u64, check: impl FnOnce(&Path) -> T) -> Result<T, PowerCutError> {
        let image = self.image(cut, seed)?;
        let result = check(image.mount_point());
        image.unmount()?;
        Ok(result)
    }
}
