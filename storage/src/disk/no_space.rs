//! The limits that can leave a write without disk space, and the remedy for each.

use std::fmt;
use std::io;

/// The limit that left a write without disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoSpace {
    /// The filesystem is full.
    Device,
    /// The user's disk quota is exhausted.
    Quota,
    /// The file reached the process's file size limit.
    FileSize,
}

impl NoSpace {
    pub const ALL: [NoSpace; 3] = [NoSpace::Device, NoSpace::Quota, NoSpace::FileSize];

    /// Classifies an I/O error. Returns `None` if it is unrelated to disk space.
    pub fn of(error: &io::Error) -> Option<NoSpace> {
        match error.kind() {
            io::ErrorKind::StorageFull => Some(NoSpace::Device),
            io::ErrorKind::QuotaExceeded => Some(NoSpace::Quota),
            io::ErrorKind::FileTooLarge => Some(NoSpace::FileSize),
            _ => None,
        }
    }

    /// A description for error messages.
    pub fn text(self) -> &'static str {
        match self {
            NoSpace::Device => "no space left on the device",
            NoSpace::Quota => "disk quota exceeded",
            NoSpace::FileSize => "the limit of file sizes is reached",
        }
    }

    /// The remedy to suggest to the operator.
    pub fn step(self) -> &'static str {
        match self {
            NoSpace::Device => "free disk space",
            NoSpace::Quota => "free disk space or raise the quota",
            NoSpace::FileSize => "raise the file size limit (LimitFSIZE in the systemd unit, `prlimit --fsize`)",
        }
    }
}

impl fmt::Display for NoSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}
