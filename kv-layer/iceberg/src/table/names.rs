//! The naming scheme of a table's files.
//!
//! A file's name contains the version that its commit tries to create, and the file is committed in that version or
//! never. So after that version exists, any such file that it does not reference is an orphan.

use uuid::Uuid;

pub(super) const METADATA: &str = "metadata";
pub(super) const DATA: &str = "data";
/// Holds the latest version number, for readers without a catalog.
pub(super) const VERSION_HINT_FILE: &str = "version-hint.text";
/// The checksum file that Hadoop writes next to the hint.
pub(super) const VERSION_HINT_CRC_FILE: &str = ".version-hint.text.crc";
pub(super) const METADATA_SUFFIX: &str = ".metadata.json";
/// Extensions of the files that a commit attempt writes.
pub(super) const DATA_EXT: &str = "parquet";
pub(super) const MANIFEST_EXT: &str = "manifest.avro";
pub(super) const LIST_EXT: &str = "list.avro";

/// One attempt to commit a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CommitAttempt {
    pub(super) version: u64,
    pub(super) id: Uuid,
}

impl CommitAttempt {
    /// Identifies the attempt that wrote a file. Returns `None` for files of other programs.
    pub(super) fn from_path(address: &str) -> Option<Self> {
        let (version, rest) = file_name(address).strip_prefix("weir-")?.split_once('-')?;
        let (id, extension) = rest.split_once('.')?;
        let attempt = CommitAttempt {
            version: version.parse().ok()?,
            id: id.parse().ok()?,
        };
        [DATA_EXT, MANIFEST_EXT, LIST_EXT]
            .contains(&extension)
            .then_some(attempt)
    }

    /// The version is zero-padded, so that names sort by version.
    pub(super) fn file(&self, extension: &str) -> String {
        format!("weir-{:010}-{}.{extension}", self.version, self.id.simple())
    }

    pub(super) fn snapshot_id(&self) -> i64 {
        let (high, low) = self.id.as_u64_pair();
        ((high ^ low) >> 1) as i64
    }
}

/// Follows the naming of the Hadoop catalog.
pub(super) fn metadata_file(version: u64) -> String {
    format!("v{version}{METADATA_SUFFIX}")
}

pub(super) fn version_of(name: &str) -> Option<u64> {
    let version: u32 = name.strip_prefix('v')?.strip_suffix(METADATA_SUFFIX)?.parse().ok()?;
    Some(version.into())
}

pub(super) fn file_name(address: &str) -> &str {
    address.rsplit('/').next().unwrap_or(address)
}

/// Whether two URIs refer to the same location, ignoring the schemes `file:`, `s3:` and `s3a:`.
pub(super) fn is_same_location(one: &str, other: &str) -> bool {
    fn strip_scheme(address: &str) -> &str {
        let rest = ["file:", "s3:", "s3a:"].iter().find_map(|it| address.strip_prefix(it));
        rest.unwrap_or(address).trim_matches('/')
    }
    strip_scheme(one) == strip_scheme(other)
}
