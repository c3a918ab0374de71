//! What members of a group tell each other through the coordinator: `ConsumerProtocolSubscription` and
//! `ConsumerProtocolAssignment`, each behind its version. Of both the beginning is read, which is the same in every version:
//! by a reader that reserves nothing for what a member only claims.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_protocol::protocol::Encodable;

use crate::admin::TopicPartition;
use crate::reader::Reader;
use crate::{DecodeError, text, topic_name};

/// The version that is written: it has all that is said here.
const WRITTEN: i16 = 0;

/// The topics that a member wants.
pub(super) fn subscription(topics: &[String]) -> Bytes {
    let subscription = ConsumerProtocolSubscription::default().with_topics(topics.iter().map(|it| text(it)).collect());
    versioned(&subscription)
}

/// The topics that another member wants; none where it does not read.
pub(super) fn topics(subscription: &Bytes) -> Vec<String> {
    let mut bytes = subscription.clone();
    let mut reader = Reader::new(&mut bytes, false);
    let mut read = || {
        let _version = reader.i16()?;
        (0..reader.count(2)?)
            .map(|_| Ok(reader.string()?.to_string()))
            .collect::<Result<_, DecodeError>>()
    };
    read().unwrap_or_default()
}

/// The partitions that a member is to read.
pub(super) fn assignment(partitions: &[TopicPartition]) -> Bytes {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topic = |(name, partitions)| {
        Assigned::default()
            .with_topic(topic_name(name))
            .with_partitions(partitions)
    };
    versioned(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics.into_iter().map(topic).collect()))
}

/// What an assignment says; `None` where it is no consumer's.
pub(crate) fn partitions(assignment: &Bytes) -> Option<Vec<TopicPartition>> {
    let mut bytes = assignment.clone();
    let mut reader = Reader::new(&mut bytes, false);
    let _version = reader.i16().ok()?;
    let mut partitions = Vec::new();
    for _ in 0..reader.count(6).ok()? {
        let topic = reader.string().ok()?.to_string();
        for _ in 0..reader.count(4).ok()? {
            partitions.push((topic.clone(), reader.i32().ok()?));
        }
    }
    Some(partitions)
}

fn versioned(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(WRITTEN);
    message
        .encode(&mut bytes, WRITTEN)
        .expect("names are shorter than 32 KiB, and nothing of a later version is set");
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let wanted = ["a".to_owned(), "b".to_owned()];
        assert_eq!(topics(&subscription(&wanted)), wanted);
        let mine = [("a".to_owned(), 0), ("a".to_owned(), 2), ("b".to_owned(), 1)];
        assert_eq!(partitions(&assignment(&mine)).as_deref(), Some(&mine[..]));
        assert_eq!(partitions(&Bytes::from_static(&[0])), None);
        assert_eq!(topics(&Bytes::new()), Vec::<String>::new());
        let claim = Bytes::from_static(&[0, 0, 0x7f, 0xff, 0xff, 0xff]);
        assert_eq!((topics(&claim), partitions(&claim)), (Vec::new(), None));
    }
}
