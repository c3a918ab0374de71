//! The manifest, which lists a backup's files and cluster state.
//!
//! The file has two lines of JSON: `{"format":1,"crc32c":N}`, and the [`Manifest`], whose bytes have that checksum.

use std::collections::BTreeMap;

use jiff::Timestamp;
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Error;

/// Format version of the manifests and the directory layout.
const FORMAT_VERSION: u32 = 1;
/// The time format in backup ids. It sorts chronologically.
const TIMESTAMP_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
const TIMESTAMP_LEN: usize = 20;
const ID_LEN: usize = TIMESTAMP_LEN + 7;

/// Prefix of the note about encrypted users.
pub(crate) const SEALED_USERS_NOTE: &str = "users are encrypted in this backup";

pub(crate) type Settings = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    crc32c: u32,
}

/// The contents of one backup.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The start time and a random suffix.
    pub(crate) id: String,
    pub(crate) cluster_id: String,
    /// The backup's point in time: none of its records was written later.
    pub(crate) taken_ms: i64,
    pub(crate) topics: Vec<Topic>,
    /// Only decisions in `__table_commits` below this offset are restored.
    pub(crate) decided: i64,
    /// The highest producer id in the copied batches.
    pub(crate) producer_id: i64,
    pub(crate) others: ClusterState,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) replicas: usize,
    pub(crate) is_compacted: bool,
    pub(crate) settings: Settings,
    /// Defaults inherited from the broker's configuration, which a restore turns into topic settings. A stored manifest may
    /// lack them.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub(crate) inherited: Settings,
    pub(crate) partitions: Vec<PartitionBackup>,
}

/// The backup of one partition: its offset range and segment files.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct PartitionBackup {
    /// The id of the backup since which the source log was never truncated. In backups with equal `history`, equal
    /// offsets are the same record.
    pub(crate) history: String,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) pieces: Vec<SegmentFile>,
    /// The size of the last full copy.
    pub(crate) whole_bytes: u64,
    /// The next backup compares this batch with the source to detect truncation.
    pub(crate) last: Option<LastBatch>,
    /// Offsets of commit markers that are restored as aborts, because other partitions may lack the transaction's
    /// marker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) undone: Vec<i64>,
    /// The records from this offset on were committed while the backup ran, so a restore may leave them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) optional_from: Option<i64>,
    /// The replica assignment, the preferred leader first. A stored manifest may lack it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) replicas: Vec<i32>,
}

/// A segment file in the backup store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentFile {
    /// The id of the backup that wrote the file.
    pub(crate) by: String,
    pub(crate) base: i64,
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    pub(crate) crc32c: u32,
    pub(crate) records: u64,
    /// The largest timestamp in the file.
    pub(crate) newest_ms: i64,
    /// The earliest timestamp of a transaction marker in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) marker_ms: Option<i64>,
}

/// The fingerprint of a partition's last copied batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) base: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) crc32c: u32,
}

/// A cluster's state other than its topics.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClusterState {
    /// Configs of broker defaults, groups and client metrics subscriptions, as (resource type, name, settings).
    pub(crate) settings: Vec<(i8, String, Settings)>,
    pub(crate) rules: Vec<Acl>,
    pub(crate) quotas: Vec<Quota>,
    #[serde(default)]
    pub(crate) shares: ShareGroupOffsets,
    /// The users' credentials, encrypted by a broker and hex-encoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) users: Option<String>,
    /// Notes for the user about state that could not be backed up.
    pub(crate) left_out: Vec<String>,
}

/// The start offsets of share groups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ShareGroupOffsets {
    /// The number of partitions of `__share_group_state`.
    pub(crate) state_partitions: i32,
    pub(crate) groups: BTreeMap<String, Vec<ShareStartOffset>>,
}

/// A share group has finished all records of a partition below `offset`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShareStartOffset {
    pub(crate) topic: String,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// An ACL, with Kafka's numeric codes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Acl {
    pub(crate) resource_type: i8,
    pub(crate) resource_name: String,
    pub(crate) pattern_type: i8,
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: i8,
    pub(crate) permission_type: i8,
}

/// The quotas of one entity.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) entity: BTreeMap<String, Option<String>>,
    pub(crate) values: BTreeMap<String, f64>,
}

/// An entry in the list of backups.
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    pub id: String,
    /// The backup's point in time, in Unix ms.
    pub taken_ms: i64,
    /// The source cluster's id.
    pub cluster_id: String,
    /// Number of non-internal topics.
    pub topics: usize,
    /// Number of partitions in non-internal topics.
    pub partitions: usize,
    /// Bytes that a restore reads.
    pub bytes: u64,
    /// Bytes that are not shared with earlier backups.
    pub new_bytes: u64,
}

impl Manifest {
    pub fn summary(&self) -> Summary {
        let user_topics = || self.topics.iter().filter(|topic| !is_internal_topic(&topic.name));
        let segments = || self.files().map(|(_, segment)| segment);
        Summary {
            id: self.id.clone(),
            taken_ms: self.taken_ms,
            cluster_id: self.cluster_id.clone(),
            topics: user_topics().count(),
            partitions: user_topics().map(|topic| topic.partitions.len()).sum(),
            bytes: segments().map(|segment| segment.bytes).sum(),
            new_bytes: segments().filter(|it| it.by == self.id).map(|it| it.bytes).sum(),
        }
    }

    /// All segment files, with their paths relative to the store's root.
    pub(crate) fn files(&self) -> impl Iterator<Item = (String, &SegmentFile)> {
        self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().zip(0..).flat_map(move |(backup, index)| {
                let pieces = backup.pieces.iter();
                pieces.map(move |segment| (segment.path(&topic.name, index), segment))
            })
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let body = serde_json::to_vec(self).expect("all map keys are strings");
        let head = Header {
            format: FORMAT_VERSION,
            crc32c: crc32c::crc32c(&body),
        };
        let head = serde_json::to_vec(&head).expect("a header always serializes");
        [&head[..], &body].join(&b'\n')
    }

    /// Parses and validates a manifest. `file` is used in error messages.
    pub(crate) fn decode(bytes: &[u8], file: &str) -> Result<Self, Error> {
        let corrupt = |reason: &dyn ToString| Error::Damaged {
            file: file.to_owned(),
            reason: reason.to_string(),
        };
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let (head, body) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        let head: Header = serde_json::from_slice(head).map_err(|error| corrupt(&error))?;
        if head.format > FORMAT_VERSION {
            return Err(Error::Future(file.to_owned()));
        }
        if head.crc32c != crc32c::crc32c(body) {
            return Err(corrupt(&"checksum mismatch"));
        }
        let manifest: Manifest = serde_json::from_slice(body).map_err(|error| corrupt(&error))?;
        match manifest.topics.iter().find(|topic| !topic.is_valid()) {
            Some(topic) => Err(corrupt(&format!("its entry for {:?} is invalid", topic.name))),
            None => Ok(manifest),
        }
    }
}

impl Topic {
    /// Validates names and offsets, which are later used in paths and arithmetic.
    pub(crate) fn is_valid(&self) -> bool {
        let is_valid = |backup: &PartitionBackup| {
            (0..=backup.end).contains(&backup.start)
                && backup.leader_epoch < i32::MAX / 2
                && (backup.pieces.iter())
                    .all(|segment| is_backup_id(&segment.by) && (0..segment.end).contains(&segment.base))
        };
        validate_topic_name(&self.name).is_ok() && !self.partitions.is_empty() && self.partitions.iter().all(is_valid)
    }
}

impl PartitionBackup {
    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().map(|segment| segment.bytes).sum()
    }

    /// Drops all segments, so that the partition is copied again from `start`.
    pub(crate) fn reset(&mut self, start: i64) {
        (self.start, self.end, self.last) = (start, start, None);
        self.pieces.clear();
    }
}

impl SegmentFile {
    /// The path relative to the store's root.
    pub(crate) fn path(&self, topic: &str, partition: i32) -> String {
        format!("segments/{}/{topic}-{partition}/{:020}.log", self.by, self.base)
    }

    /// Whether every offset in the segment has a record.
    pub(crate) fn has_no_offset_gaps(&self) -> bool {
        self.records == self.end.abs_diff(self.base)
    }
}

/// The timestamp prefix of the id of a backup started at `ms`.
pub(crate) fn id_prefix(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms.max(0)).unwrap_or(Timestamp::MAX);
    time.strftime(TIMESTAMP_FORMAT).to_string()
}

pub(crate) fn new_backup_id(now_ms: i64) -> String {
    format!("{}-{:06x}", id_prefix(now_ms), Uuid::new_v4().as_u128() & 0xff_ffff)
}

/// Whether backup `id` started after `ms`.
pub(crate) fn began_after(id: &str, ms: i64) -> bool {
    id.get(..TIMESTAMP_LEN).is_some_and(|began| *began > *id_prefix(ms))
}

/// Whether `text` has the format of a backup id. Files with any other name were not written by Weir.
pub(crate) fn is_backup_id(text: &str) -> bool {
    let pattern = b"00000000T000000.000Z-xxxxxx";
    let fits = |(byte, kind): (u8, &u8)| match kind {
        b'0' => byte.is_ascii_digit(),
        b'x' => byte.is_ascii_hexdigit(),
        _ => byte == *kind,
    };
    text.len() == ID_LEN && text.bytes().zip(pattern).all(fits)
}
