//! DescribeShareGroupOffsets 0 and 1: their requests are the same, and the response of version 1 has each partition's lag.

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, GroupId, TopicName};
use uuid::Uuid;

use crate::reader::DecodeError;
use crate::writer::Writer;
use crate::{EncodeError, Part, RequestHeader, Response, request};

/// The newest version that the codec has.
const NEWEST_OF_CODEC: i16 = 0;

/// One group of a response.
#[derive(Debug)]
pub struct Group {
    /// Its id.
    pub id: GroupId,
    /// Its topics, or why they are not told.
    pub topics: Result<Vec<Topic>, ResponseError>,
}

/// One topic of a group.
#[derive(Debug)]
pub struct Topic {
    /// Its name.
    pub name: TopicName,
    /// Its id; nil where there is no such topic.
    pub id: Uuid,
    /// Its partitions.
    pub partitions: Vec<Partition>,
}

/// One partition of a topic.
#[derive(Debug)]
pub struct Partition {
    /// Its index.
    pub index: i32,
    /// All records below are done with; −1 where delivery has not begun.
    pub start_offset: i64,
    /// Of the leader that last wrote its state.
    pub leader_epoch: i32,
    /// Records that are not done with; −1 where that is not known.
    pub lag: i64,
    /// What went wrong, and words for it.
    pub error: Option<(ResponseError, String)>,
}

impl Group {
    /// Whether it carries an error code at some level.
    pub fn has_failed(&self) -> bool {
        let Ok(topics) = &self.topics else { return true };
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.error.is_some())
    }
}

impl Partition {
    /// One of which nothing is known.
    pub fn unknown(index: i32) -> Self {
        Self {
            index,
            start_offset: -1,
            leader_epoch: 0,
            lag: -1,
            error: None,
        }
    }
}

/// Decodes a request of either version.
pub fn decode(body: &Bytes) -> Result<DescribeShareGroupOffsetsRequest, DecodeError> {
    request::decode(body, NEWEST_OF_CODEC)
}

/// Encodes a response of either version.
pub fn encode(header: &RequestHeader, groups: &[Group]) -> Result<Response, EncodeError> {
    let mut out = Writer::new(BytesMut::new(), true);
    let throttle_time_ms = 0;
    out.i32(throttle_time_ms);
    out.length(groups.len());
    for group in groups {
        out.string(&group.id);
        let topics = group.topics.as_deref().unwrap_or_default();
        out.length(topics.len());
        for topic in topics {
            out.string(&topic.name);
            out.uuid(topic.id);
            out.length(topic.partitions.len());
            for partition in &topic.partitions {
                out.i32(partition.index);
                out.i64(partition.start_offset);
                out.i32(partition.leader_epoch);
                if header.api_version > NEWEST_OF_CODEC {
                    out.i64(partition.lag);
                }
                end_with(&mut out, partition.error.as_ref());
            }
            out.no_tagged_fields();
        }
        let error = group.topics.as_ref().err().map(|error| (*error, error.to_string()));
        end_with(&mut out, error.as_ref());
    }
    out.no_tagged_fields();
    Response::from_parts(header, vec![Part::Bytes(out.bytes.freeze())])
}

fn end_with(out: &mut Writer, error: Option<&(ResponseError, String)>) {
    out.i16(error.map_or(0, |(error, _)| error.code()));
    // Kafka has no words for a group that is refused.
    let error = error.filter(|(error, _)| *error != ResponseError::GroupAuthorizationFailed);
    out.nullable_string(error.map(|(_, message)| message.as_str()));
    out.no_tagged_fields();
}
