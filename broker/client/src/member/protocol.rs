//! The consumer protocol's `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`, each prefixed with its
//! version. Only the leading fields, which all versions share, are decoded, and nothing is preallocated for an
//! untrusted count.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_protocol::protocol::Encodable;
use storage::kafka_encoding::{DecodeError, Reader};

use crate::admin::TopicPartition;
use crate::{str_bytes, topic_name};

/// Version 0 has all fields that this client needs.
const VERSION: i16 = 0;

pub(super) fn encode_subscription(topics: &[String]) -> Bytes {
    let subscription =
        ConsumerProtocolSubscription::default().with_topics(topics.iter().map(|it| str_bytes(it)).collect());
    encode_versioned(&subscription)
}

/// Returns the subscribed topics, or an empty list if the bytes are malformed.
pub(super) fn decode_subscription(subscription: &Bytes) -> Vec<String> {
    let mut reader = Reader::new(subscription, false);
    let mut read = || {
        let _version = reader.i16()?;
        (0..reader.count(2)?)
            .map(|_| Ok(reader.string()?.to_owned()))
            .collect::<Result<_, DecodeError>>()
    };
    read().unwrap_or_default()
}

pub(super) fn encode_assignment(partitions: &[TopicPartition]) -> Bytes {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topic = |(name, partitions)| {
        Assigned::default()
            .with_topic(topic_name(name))
            .with_partitions(partitions)
    };
    encode_versioned(
        &ConsumerProtocolAssignment::default().with_assigned_partitions(topics.into_iter().map(topic).collect()),
    )
}

/// Returns `None` if the bytes are not a consumer assignment.
pub(crate) fn decode_assignment(assignment: &Bytes) -> Option<Vec<TopicPartition>> {
    let mut reader = Reader::new(assignment, false);
    let _version = reader.i16().ok()?;
    let mut partitions = Vec::new();
    for _ in 0..reader.count(6).ok()? {
        let topic = reader.string().ok()?.to_owned();
        for _ in 0..reader.count(4).ok()? {
            partitions.push((topic.clone(), reader.i32().ok()?));
        }
    }
    Some(partitions)
}

fn encode_versioned(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    message
        .encode(&mut bytes, VERSION)
        .expect("names are shorter than 32 KiB, and no field of a later version is set");
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_malformed_input() {
        let wanted = ["a".to_owned(), "b".to_owned()];
        assert_eq!(decode_subscription(&encode_subscription(&wanted)), wanted);
        let mine = [("a".to_owned(), 0), ("a".to_owned(), 2), ("b".to_owned(), 1)];
        assert_eq!(decode_assignment(&encode_assignment(&mine)).as_deref(), Some(&mine[..]));
        assert_eq!(decode_assignment(&Bytes::from_static(&[0])), None);
        assert_eq!(decode_subscription(&Bytes::new()), Vec::<String>::new());
        let claim = Bytes::from_static(&[0, 0, 0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(
            (decode_subscription(&claim), decode_assignment(&claim)),
            (Vec::new(), None)
        );
    }
}
