//! What the files of a table are called. Pure.
//!
//! A file that is written for a commit bears the version that this is to make, and is committed as that version or never. So once the
//! table has that version, a file that it does not lead to is of no use to anybody.

use uuid::Uuid;

pub(super) const METADATA: &str = "metadata";
pub(super) const DATA: &str = "data";
/// It has the newest version, for readers without a catalog.
pub(super) const HINT: &str = "version-hint.text";
/// Hadoop's checksum of a hint that it has written.
pub(super) const HINT_CHECKSUM: &str = ".version-hint.text.crc";
pub(super) const METADATA_END: &str = ".metadata.json";
/// The endings of the files of an attempt.
pub(super) const ROWS: &str = "parquet";
pub(super) const MANIFEST: &str = "manifest.avro";
pub(super) const LIST: &str = "list.avro";

/// One try to make a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) version: u64,
    pub(super) id: Uuid,
}

impl Attempt {
    /// The one that has written a file; nothing for the files of other programs.
    pub(super) fn of(address: &str) -> Option<Self> {
        let (version, rest) = last_part(address).strip_prefix("weir-")?.split_once('-')?;
        let (id, ending) = rest.split_once('.')?;
        let attempt = Attempt {
            version: version.parse().ok()?,
            id: id.parse().ok()?,
        };
        [ROWS, MANIFEST, LIST].contains(&ending).then_some(attempt)
    }

    /// Names are in the order of their versions.
    pub(super) fn file(&self, ending: &str) -> String {
        format!("weir-{:010}-{}.{ending}", self.version, self.id.simple())
    }

    pub(super) fn snapshot_id(&self) -> i64 {
        let (high, low) = self.id.as_u64_pair();
        ((high ^ low) >> 1) as i64
    }
}

/// As Hadoop's catalog has it.
pub(super) fn of_version(version: u64) -> String {
    format!("v{version}{METADATA_END}")
}

pub(super) fn version_of(name: &str) -> Option<u64> {
    let version: u32 = name.strip_prefix('v')?.strip_suffix(METADATA_END)?.parse().ok()?;
    Some(version.into())
}

pub(super) fn last_part(address: &str) -> &str {
    address.rsplit('/').next().unwrap_or(address)
}

/// Whether two addresses are of one place, however their schemes are spelled.
pub(super) fn is_same_place(one: &str, other: &str) -> bool {
    fn bare(address: &str) -> &str {
        let rest = ["file:", "s3:", "s3a:"].iter().find_map(|it| address.strip_prefix(it));
        rest.unwrap_or(address).trim_matches('/')
    }
    bare(one) == bare(other)
}
