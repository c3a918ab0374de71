//! An ext4 filesystem on a loop device.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crate::tools::{PowerCutError, Tool};

/// How long to retry unmounting a busy filesystem.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Unmounted on drop, which also frees the loop device (`mount -o loop`).
#[derive(Debug)]
pub(crate) struct LoopMount {
    path: PathBuf,
    mounted: bool,
}

impl LoopMount {
    pub(crate) fn new(file: &Path, at: &Path, options: &str) -> Result<Self, PowerCutError> {
        // noinit_itable prevents background writes other than the program's and the journal's.
        let mut all = "loop,noinit_itable,noatime".to_owned();
        if !options.is_empty() {
            all = format!("{all},{options}");
        }
        Tool::Mount.run(["-t", "ext4", "-o", &all].map(AsRef::as_ref), &[file, at])?;
        Ok(LoopMount {
            path: at.to_path_buf(),
            mounted: true,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Unmounts, retrying while the filesystem is busy.
    pub(crate) fn unmount(&mut self) -> Result<(), PowerCutError> {
        let started = Instant::now();
        while self.mounted {
            match Tool::Umount.run([], &[&self.path]) {
                Ok(_) => self.mounted = false,
                Err(error) if started.elapsed() > UNMOUNT_TIMEOUT => return Err(error),
                Err(_) => thread::sleep(Duration::from_millis(100)),
            }
        }
        Ok(())
    }
}

impl Drop for LoopMount {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            eprintln!("weir-power-cut: {error}; unmounting lazily");
            // A lazy unmount detaches the mount now, and frees the device after its last user exits.
            if let Err(error) = Tool::Umount.run(["-l"].map(AsRef::as_ref), &[&self.path]) {
                eprintln!("weir-power-cut: {error}");
            }
        }
    }
}
