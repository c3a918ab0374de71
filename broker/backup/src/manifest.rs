//! What a backup consists of.
//!
//! The file has two lines of JSON: `{"format":1,"crc32c":N}`, and the [`Manifest`], whose bytes have that checksum.

use std::collections::BTreeMap;

use jiff::Timestamp;
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Error;

/// The layout of a place, and of its manifests.
const FORMAT: u32 = 1;
/// How ids tell the time, so that their order is that of their texts.
const STAMP: &str = "%Y%m%dT%H%M%S%.3fZ";
/// The characters of that, and of a whole id.
const STAMP_LEN: usize = 20;
const ID_LEN: usize = STAMP_LEN + 7;

/// How the note about encrypted users begins.
pub(crate) const SEALED_USERS: &str = "users are encrypted in this backup";

/// Settings by their names.
pub(crate) type Settings = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct Head {
    format: u32,
    crc32c: u32,
}

/// One backup.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// When it began, and something random.
    pub(crate) id: String,
    pub(crate) cluster_id: String,
    /// The moment that it shows: no record of it was written later.
    pub(crate) taken_ms: i64,
    pub(crate) topics: Vec<Topic>,
    /// The decisions in `__table_commits` below this offset count.
    pub(crate) decided: i64,
    /// The highest id of a producer that was met.
    pub(crate) producer_id: i64,
    pub(crate) others: ClusterState,
}

/// A topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) replicas: usize,
    pub(crate) is_compacted: bool,
    pub(crate) settings: Settings,
    /// Defaults that it took from its broker's own configuration. A restore sets them on the topic. Earlier releases recorded none.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub(crate) inherited: Settings,
    pub(crate) partitions: Vec<Chain>,
}

/// A partition: the files that have its batches.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// The backup since which the source's log was only added to. Where two have the same, an offset means the same record in both.
    pub(crate) history: String,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) pieces: Vec<Piece>,
    /// Their bytes when they were all copied at once.
    pub(crate) whole_bytes: u64,
    /// The last batch, by which the next backup knows the log again.
    pub(crate) last: Option<LastBatch>,
    /// The offsets of commit markers that do not count: other partitions may lack theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) undone: Vec<i64>,
    /// The records from this offset on were committed while the backup ran, so a restore may leave them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) optional_from: Option<i64>,
    /// The brokers that had it, the preferred leader first. Earlier releases recorded none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) replicas: Vec<i32>,
}

/// A file of batches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// The backup that has written it.
    pub(crate) by: String,
    pub(crate) base: i64,
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    pub(crate) crc32c: u32,
    pub(crate) records: u64,
    /// The latest timestamp in it.
    pub(crate) newest_ms: i64,
    /// The earliest timestamp of a marker in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) marker_ms: Option<i64>,
}

/// What tells one batch from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) base: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) crc32c: u32,
}

/// A cluster's state other than its topics.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClusterState {
    /// Of all brokers, of groups and of subscriptions to clients' metrics: Kafka's code for the kind, the name, and what is set.
    pub(crate) settings: Vec<(i8, String, Settings)>,
    pub(crate) rules: Vec<Rule>,
    pub(crate) quotas: Vec<Quota>,
    /// Earlier releases recorded none.
    #[serde(default)]
    pub(crate) shares: Shares,
    /// The users' credentials as a broker has encrypted them, in hex. Earlier releases ignore this, and show its note in `left_out`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) users: Option<String>,
    /// What no client can read, in sentences.
    pub(crate) left_out: Vec<String>,
}

/// The start offsets of share groups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Shares {
    /// The number of partitions of `__share_group_state`.
    pub(crate) state_partitions: i32,
    pub(crate) groups: BTreeMap<String, Vec<ShareStart>>,
}

/// A share group has finished all records of a partition below `offset`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShareStart {
    pub(crate) topic: String,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// An access rule, in Kafka's codes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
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

/// A backup in a list.
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    /// Its id.
    pub id: String,
    /// The moment that it shows, ms since the epoch.
    pub taken_ms: i64,
    /// The id of its source.
    pub cluster_id: String,
    /// Topics, without the brokers' own.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Bytes that a restore reads.
    pub bytes: u64,
    /// Those of them that no earlier backup has.
    pub new_bytes: u64,
}

impl Manifest {
    /// What a list says of it.
    pub fn summary(&self) -> Summary {
        let of_users = || self.topics.iter().filter(|topic| !is_internal_topic(&topic.name));
        let pieces = || self.files().map(|(_, piece)| piece);
        Summary {
            id: self.id.clone(),
            taken_ms: self.taken_ms,
            cluster_id: self.cluster_id.clone(),
            topics: of_users().count(),
            partitions: of_users().map(|topic| topic.partitions.len()).sum(),
            bytes: pieces().map(|piece| piece.bytes).sum(),
            new_bytes: pieces().filter(|it| it.by == self.id).map(|it| it.bytes).sum(),
        }
    }

    /// All that it names, each with its path below the place.
    pub(crate) fn files(&self) -> impl Iterator<Item = (String, &Piece)> {
        self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().zip(0..).flat_map(move |(chain, index)| {
                let pieces = chain.pieces.iter();
                pieces.map(move |piece| (piece.path(&topic.name, index), piece))
            })
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let body = serde_json::to_vec(self).expect("its keys are texts");
        let head = Head {
            format: FORMAT,
            crc32c: crc32c::crc32c(&body),
        };
        let head = serde_json::to_vec(&head).expect("it has two numbers");
        [&head[..], &body].join(&b'\n')
    }

    /// Reads the file of this name.
    pub(crate) fn decode(bytes: &[u8], file: &str) -> Result<Self, Error> {
        let damaged = |reason: &dyn ToString| Error::Damaged {
            file: file.to_owned(),
            reason: reason.to_string(),
        };
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let (head, body) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        let head: Head = serde_json::from_slice(head).map_err(|error| damaged(&error))?;
        if head.format > FORMAT {
            return Err(Error::Future(file.to_owned()));
        }
        if head.crc32c != crc32c::crc32c(body) {
            return Err(damaged(&"checksum mismatch"));
        }
        let manifest: Manifest = serde_json::from_slice(body).map_err(|error| damaged(&error))?;
        match manifest.topics.iter().find(|topic| !topic.is_sound()) {
            Some(topic) => Err(damaged(&format!("its entry for {:?} is invalid", topic.name))),
            None => Ok(manifest),
        }
    }
}

impl Topic {
    /// Names become paths, and offsets are counted with.
    pub(crate) fn is_sound(&self) -> bool {
        let is_sound = |chain: &Chain| {
            (0..=chain.end).contains(&chain.start)
                && chain.leader_epoch < i32::MAX / 2
                && (chain.pieces.iter()).all(|piece| is_id(&piece.by) && (0..piece.end).contains(&piece.base))
        };
        validate_topic_name(&self.name).is_ok() && !self.partitions.is_empty() && self.partitions.iter().all(is_sound)
    }
}

impl Chain {
    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.bytes).sum()
    }

    /// Forgets its files: all from `start` on is to be copied.
    pub(crate) fn begin_anew(&mut self, start: i64) {
        (self.start, self.end, self.last) = (start, start, None);
        self.pieces.clear();
    }
}

impl Piece {
    /// Below the place.
    pub(crate) fn path(&self, topic: &str, partition: i32) -> String {
        format!("segments/{}/{topic}-{partition}/{:020}.log", self.by, self.base)
    }

    /// Whether each of its offsets has a record.
    pub(crate) fn is_dense(&self) -> bool {
        self.records == self.end.abs_diff(self.base)
    }
}

/// What the ids of backups begin with that begin at this time.
pub(crate) fn stamp(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms.max(0)).unwrap_or(Timestamp::MAX);
    time.strftime(STAMP).to_string()
}

/// The id of a backup that begins now.
pub(crate) fn new_id(now_ms: i64) -> String {
    format!("{}-{:06x}", stamp(now_ms), Uuid::new_v4().as_u128() & 0xff_ffff)
}

/// Whether the backup of this id began after that time.
pub(crate) fn began_after(id: &str, ms: i64) -> bool {
    id.get(..STAMP_LEN).is_some_and(|began| *began > *stamp(ms))
}

/// Whether a text can be an id. Files with other names are not ours.
pub(crate) fn is_id(text: &str) -> bool {
    let pattern = b"00000000T000000.000Z-xxxxxx";
    let fits = |(byte, kind): (u8, &u8)| match kind {
        b'0' => byte.is_ascii_digit(),
        b'x' => byte.is_ascii_hexdigit(),
        _ => byte == *kind,
    };
    text.len() == ID_LEN && text.bytes().zip(pattern).all(fits)
}
