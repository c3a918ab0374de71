//! The names of objects.

use storage::journal::GroupId;
use storage::planted::Bug;
use uuid::Uuid;

use crate::codec::{Encodable, Input, encode_fields};

/// One attempt of a leader to change the remote log. Later rounds are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round {
    /// The leader epoch.
    pub epoch: i32,
    /// The number of the attempt in that epoch.
    pub counter: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A [`Manifest`](crate::Manifest).
    Manifest,
    /// The segments of a [`Page`](crate::Page).
    Page,
    /// Batches and their [`Footer`](crate::Footer).
    Segment,
}

/// Identifies one of a partition's objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// The round that wrote the object.
    pub round: Round,
    pub kind: Kind,
    /// Its first offset; 0 for a manifest.
    pub offset: i64,
    /// Random, because a node started from an old copy of its data directory would repeat rounds.
    pub nonce: u64,
}

/// The directory of a topic's objects.
pub fn topic_prefix(topic_id: Uuid) -> String {
    topic_id.simple().to_string()
}

/// The directory of a partition's objects.
pub fn partition_prefix(group: GroupId) -> String {
    format!("{}/{}", topic_prefix(group.topic_id), group.partition)
}

impl ObjectId {
    /// The object's full name in the store.
    pub fn name(&self, group: GroupId) -> String {
        let (prefix, ObjectId { offset, nonce, .. }) = (partition_prefix(group), self);
        let round = format!("{:010}-{:012}", self.round.epoch, self.round.counter);
        match self.kind {
            Kind::Manifest => format!("{prefix}/manifest/{round}-{nonce:016x}"),
            Kind::Page => format!("{prefix}/data/{round}-{offset:020}-{nonce:016x}.page"),
            Kind::Segment if Bug::RemoteNameWithoutRound.is_planted() => format!("{prefix}/data/{offset}"),
            Kind::Segment => format!("{prefix}/data/{round}-{offset:020}-{nonce:016x}.segment"),
        }
    }

    /// The inverse of [`ObjectId::name`]. Returns `None` if `name` is not a valid object name for this partition.
    pub fn parse(group: GroupId, name: &str) -> Option<Self> {
        let (_, file) = name.rsplit_once('/')?;
        let (stem, kind) = match file.split_once('.') {
            None => (file, Kind::Manifest),
            Some((stem, "page")) => (stem, Kind::Page),
            Some((stem, _)) => (stem, Kind::Segment),
        };
        let mut fields = stem.split('-');
        let id = ObjectId {
            round: Round {
                epoch: fields.next()?.parse().ok()?,
                counter: fields.next()?.parse().ok()?,
            },
            kind,
            offset: match kind {
                Kind::Manifest => 0,
                _ => fields.next()?.parse().ok()?,
            },
            nonce: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (id.name(group) == name).then_some(id)
    }
}

encode_fields!(Round: epoch, counter);
encode_fields!(ObjectId: round, kind, offset, nonce);

impl Encodable for Kind {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let kinds = [Kind::Manifest, Kind::Page, Kind::Segment];
        kinds.get(usize::from(u8::get(input)?)).copied()
    }
}
