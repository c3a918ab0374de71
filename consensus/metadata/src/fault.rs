//! Why a partition is out of service, and the remedy.
//!
//! Weir's tools read the fault from a tagged field in DescribeLogDirs, which other clients ignore.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use bytes::Bytes;
use consensus::ReplicaError;
use storage::disk::NoSpace;

/// The tag of the fault field in DescribeLogDirs.
pub const TAG: i32 = 10_001;
/// The tag of the stray directory count in DescribeLogDirs.
const STRAY_COUNT_TAG: i32 = 10_002;

/// The suffix of an EMFILE error message.
const TOO_MANY_OPEN_FILES: &str = "(os error 24)";

/// The suffix of an EROFS error message. A disk error can make a filesystem read-only.
const READ_ONLY: &str = "(os error 30)";

/// The kind of a partition fault. Each has its own remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// Data is corrupt or missing.
    Damaged,
    /// A transient disk or OS error without known corruption. The broker retries.
    Unavailable,
    /// A sync failed. Only a restart can determine what is on disk.
    Failed,
}

/// Why a partition is wholly or partly out of service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFault {
    pub kind: FaultKind,
    /// The location and kind of the corruption, or the OS error.
    pub reason: String,
}

const KIND_NAMES: [(FaultKind, &str); 3] = [
    (FaultKind::Damaged, "damaged"),
    (FaultKind::Unavailable, "unavailable"),
    (FaultKind::Failed, "failed"),
];

impl FaultKind {
    /// The name used in messages and in the tagged field.
    pub fn word(self) -> &'static str {
        let known = KIND_NAMES.iter().find(|(kind, _)| *kind == self);
        known.map_or("", |(_, word)| word)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

impl From<&ReplicaError> for PartitionFault {
    fn from(error: &ReplicaError) -> Self {
        let (kind, reason) = match error {
            ReplicaError::Damaged(reason) => (FaultKind::Damaged, reason),
            ReplicaError::Poisoned(reason) => (FaultKind::Failed, reason),
            ReplicaError::Unavailable(reason) | ReplicaError::Panicked(reason) => (FaultKind::Unavailable, reason),
        };
        let reason = reason.clone();
        PartitionFault { kind, reason }
    }
}

impl PartitionFault {
    /// The remedy to show to the operator.
    pub fn step(&self) -> String {
        let text = match self.kind {
            FaultKind::Damaged => {
                let dir = self.directory().unwrap_or("PARTITION");
                return format!(
                    "stop the broker and run `weir log verify {dir}`; then restore the partition from a backup, or discard the \
                     records from the corruption onward with `weir log repair --accept-loss {dir}`"
                );
            }
            FaultKind::Unavailable if self.reason.contains(TOO_MANY_OPEN_FILES) => {
                "raise the open file limit: `prlimit --nofile=1048576 --pid PID` applies immediately, and `LimitNOFILE=1048576` \
                 in the systemd unit from the next start"
            }
            FaultKind::Unavailable if self.reason.contains(READ_ONLY) => {
                "check the kernel log (`dmesg`) for why the filesystem is read-only, then remount it read-write; if it must be \
                 unmounted, stop the broker first"
            }
            FaultKind::Unavailable => {
                "fix the reported error; the broker retries every few seconds and resumes automatically"
            }
            FaultKind::Failed => "check the disk and the kernel log, then restart the broker",
        };
        text.to_owned()
    }

    /// Extracts the partition's directory from a corruption message, if the path needs no shell quoting.
    pub fn directory(&self) -> Option<&str> {
        let (path, _) = self.reason.split_once(" is damaged at byte ")?;
        let dir = match path.strip_suffix(".log") {
            Some(_) => Path::new(path).parent()?.to_str()?,
            None => path,
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+@%:,=".contains(&byte);
        (dir.starts_with('/') && dir.bytes().all(is_plain)).then_some(dir)
    }

    /// The underlying OS error, if any, for grouping partitions that failed for the same cause.
    pub fn cause(&self) -> &str {
        if let Some(room) = NoSpace::ALL.iter().find(|room| self.reason.contains(room.text())) {
            return room.text();
        }
        let is_errno = self.reason.ends_with(')') && self.reason.contains(" (os error ");
        let cause = self.reason.rsplit(": ").next().filter(|_| is_errno);
        cause.unwrap_or(&self.reason)
    }

    /// Encodes the fault for the tagged field.
    pub fn tagged(&self) -> Bytes {
        format!("{}: {}", self.kind.word(), self.reason).into()
    }

    /// Decodes the fault from a partition's tagged fields. An unknown kind becomes `Failed`.
    pub fn from_tagged(fields: &BTreeMap<i32, Bytes>) -> Option<PartitionFault> {
        let text = String::from_utf8_lossy(fields.get(&TAG)?).into_owned();
        let known = KIND_NAMES.iter().find_map(|(kind, word)| {
            let reason = text.strip_prefix(word)?.strip_prefix(": ")?;
            Some((*kind, reason.to_owned()))
        });
        let (kind, reason) = known.unwrap_or((FaultKind::Failed, text));
        Some(PartitionFault { kind, reason })
    }
}

/// Encodes the stray directory count as a tagged field of DescribeLogDirs; `None` if it is 0.
pub fn tagged_strays(count: u32) -> Option<(i32, Bytes)> {
    (count > 0).then(|| (STRAY_COUNT_TAG, Bytes::copy_from_slice(&count.to_be_bytes())))
}

/// Decodes the field written by [`tagged_strays`].
pub fn strays_of(fields: &BTreeMap<i32, Bytes>) -> u32 {
    let field = fields
        .get(&STRAY_COUNT_TAG)
        .and_then(|field| field.as_ref().try_into().ok());
    field.map_or(0, u32::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_names_directory_if_known() {
        let step = |reason: &str| {
            let reason = reason.to_owned();
            let kind = FaultKind::Damaged;
            PartitionFault { kind, reason }.step()
        };
        let known = step("/var/lib/weir/t-0/00000000000000000000.log is damaged at byte 7 (offset 1): CRC");
        assert!(known.contains("`weir log verify /var/lib/weir/t-0`"), "{known}");
        assert!(
            known.contains("`weir log repair --accept-loss /var/lib/weir/t-0`"),
            "{known}"
        );
        for unknown in ["it is gone", "/my data/t-0/1.log is damaged at byte 7 (offset 1): CRC"] {
            assert!(step(unknown).contains("--accept-loss PARTITION`"));
        }
    }

    #[test]
    fn remedy_asks_for_restart_only_after_failed_sync() {
        let of = |error: ReplicaError| PartitionFault::from(&error);
        let poisoned = of(ReplicaError::Poisoned("the journal is poisoned".to_owned()));
        assert!(poisoned.kind == FaultKind::Failed && poisoned.step().contains("restart"));
        let refused = of(ReplicaError::Unavailable("no answer".to_owned()));
        assert!(refused.kind == FaultKind::Unavailable && refused.step().contains("automatically"));
    }

    #[test]
    fn cause_extracts_underlying_os_error() {
        let of = |reason: &str| PartitionFault {
            kind: FaultKind::Unavailable,
            reason: reason.to_owned(),
        };
        let one = of("open /data/t-0/0.log: Too many open files (os error 24)");
        assert_eq!(one.cause(), "Too many open files (os error 24)");
        assert!(one.step().contains("LimitNOFILE"));
        let full =
            of("writes are failing: disk quota exceeded for /data/t-0/0.log: free disk space or raise the quota");
        assert_eq!(full.cause(), "disk quota exceeded");
        let other = of("partition.metadata says: restore that file");
        assert_eq!(other.cause(), other.reason);
    }

    #[test]
    fn tagged_field_round_trips_kind_and_reason() {
        for (kind, _) in KIND_NAMES {
            let fault = PartitionFault {
                kind,
                reason: "open x: Too many open files".to_owned(),
            };
            let fields = BTreeMap::from([(TAG, fault.tagged())]);
            assert_eq!(PartitionFault::from_tagged(&fields), Some(fault));
        }
        assert_eq!(PartitionFault::from_tagged(&BTreeMap::new()), None);
        let newer = BTreeMap::from([(TAG, Bytes::from_static(b"melted: too hot"))]);
        assert_eq!(
            PartitionFault::from_tagged(&newer).map(|it| (it.kind, it.reason)),
            Some((FaultKind::Failed, "melted: too hot".to_owned()))
        );
    }
}
