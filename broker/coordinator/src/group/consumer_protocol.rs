//! The subscription and assignment formats embedded in classic consumers' requests. Classic groups need only the
//! subscribed topics, so that other topics' offsets can expire. Consumer groups with classic members need all fields.
//!
//! ```text
//! subscription  version i16 · topics [string] · user data bytes? · [v1+ owned partitions] · [v2+ generation i32] · [v3+ rack string?]
//! assignment    version i16 · partitions · user data bytes?
//! partitions    [topic string · [i32]]
//! ```

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use uuid::Uuid;
use weir_wire::{Reader, Writer};

use super::classic::member::Protocol;

/// The newest known version of both formats. Later versions only append fields.
const NEWEST_VERSION: i16 = 3;

/// The protocol type of consumers (Kafka: `ConsumerProtocol.PROTOCOL_TYPE`).
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// Adds a subscription's topics to `topics`; returns `None` if it is malformed. Works for all versions, because version
/// 0 is a prefix of the others.
pub(crate) fn add_subscribed_topics(subscription: &[u8], topics: &mut BTreeSet<String>) -> Option<()> {
    let mut reader = Reader::new(subscription, false);
    read_version(&mut reader)?;
    let count = reader.i32().ok()?;
    for _ in 0..u32::try_from(count).ok()? {
        let topic = reader.string().ok()?;
        topics.insert(topic.to_owned());
    }
    Some(())
}

/// The subscription in a consumer's JoinGroup request.
pub(crate) struct Subscription<'a> {
    pub(crate) topics: Vec<&'a str>,
    /// The partitions that the consumer currently owns.
    pub(crate) owned: Vec<(&'a str, Vec<i32>)>,
    pub(crate) rack: Option<&'a str>,
}

/// The assignment that a group leader computed for a consumer.
pub(crate) struct Assignment<'a> {
    pub(crate) partitions: Vec<(&'a str, Vec<i32>)>,
    pub(crate) has_user_data: bool,
}

/// Returns `None` if the subscription is malformed.
pub(crate) fn read_subscription(bytes: &[u8]) -> Option<Subscription<'_>> {
    let reader = &mut Reader::new(bytes, false);
    let version = read_version(reader)?;
    let topics = read_array(reader, |reader| reader.string().ok())?;
    read_user_data(reader)?;
    let owned = if version >= 1 {
        read_partitions(reader)?
    } else {
        Vec::new()
    };
    if version >= 2 {
        reader.i32().ok()?;
    }
    let rack = if version >= 3 {
        reader.nullable_string().ok()?
    } else {
        None
    };
    let rack = rack.filter(|rack| !rack.is_empty());
    Some(Subscription { topics, owned, rack })
}

/// Returns `None` if the assignment is malformed.
pub(crate) fn read_assignment(bytes: &[u8]) -> Option<Assignment<'_>> {
    let reader = &mut Reader::new(bytes, false);
    read_version(reader)?;
    Some(Assignment {
        partitions: read_partitions(reader)?,
        has_user_data: !read_user_data(reader)?.is_empty(),
    })
}

/// Encodes an assignment in the same version as the subscription in `protocols`.
pub(crate) fn encode_assignment<'a>(
    protocols: &[Protocol],
    topics: impl Iterator<Item = (Uuid, &'a str, Vec<i32>)>,
) -> Bytes {
    let version = protocols
        .first()
        .and_then(|first| read_version(&mut Reader::new(&first.metadata, false)));
    let topics: Vec<_> = topics.collect();
    let mut out = Writer::new(BytesMut::new(), false);
    out.i16(version.unwrap_or(0).min(NEWEST_VERSION));
    out.array(topics, |out, (_, name, partitions)| {
        out.string(name);
        out.array(partitions, Writer::i32);
    });
    // No user data.
    out.i32(-1);
    out.bytes.freeze()
}

fn read_version(reader: &mut Reader<'_>) -> Option<i16> {
    reader.i16().ok().filter(|version| *version >= 0)
}

fn read_array<'a, T>(reader: &mut Reader<'a>, item: impl Fn(&mut Reader<'a>) -> Option<T>) -> Option<Vec<T>> {
    let count = u32::try_from(reader.i32().ok()?).ok()?;
    (0..count).map(|_| item(reader)).collect()
}

fn read_partitions<'a>(reader: &mut Reader<'a>) -> Option<Vec<(&'a str, Vec<i32>)>> {
    read_array(reader, |reader| {
        let topic = reader.string().ok()?;
        Some((topic, read_array(reader, |reader| reader.i32().ok())?))
    })
}

/// Treats null as empty.
fn read_user_data<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let length = reader.i32().ok()?;
    reader.take(usize::try_from(length).unwrap_or(0)).ok()
}
