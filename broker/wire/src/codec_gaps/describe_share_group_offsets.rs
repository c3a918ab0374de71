//! DescribeShareGroupOffsets 0 and 1: their requests are the same, and the response of version 1 has each partition's lag.

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, GroupId, TopicName};
use uuid::Uuid;

use crate::reader::DecodeError;
use crate::writer::Writer;
use crate::{EncodeError, Part, RequestHeader, Response, request};

/// The newest version that `kafka-protocol` supports.
const MAX_CODEC_VERSION: i16 = 0;

/// One group of a response.
#[derive(Debug)]
pub struct Group {
    pub id: GroupId,
    /// The topics, or a group-level error.
    pub topics: Result<Vec<Topic>, ResponseError>,
}

/// One topic of a group.
#[derive(Debug)]
pub struct Topic {
    pub name: TopicName,
    /// Nil if the topic does not exist.
    pub id: Uuid,
    pub partitions: Vec<Partition>,
}

/// One partition of a topic.
#[derive(Debug)]
pub struct Partition {
    pub index: i32,
    /// The share-partition start offset; −1 if delivery has not begun.
    pub start_offset: i64,
    /// The epoch of the leader that last wrote the share state.
    pub leader_epoch: i32,
    /// Records not yet acknowledged or archived; −1 if unknown.
    pub lag: i64,
    /// The error code and message.
    pub error: Option<(ResponseError, String)>,
}

impl Group {
    /// Whether the group or any of its partitions has an error.
    pub fn has_failed(&self) -> bool {
        let Ok(topics) = &self.topics else { return true };
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.error.is_some())
    }
}

impl Partition {
    /// A partition without share state.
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
    request::decode(body, MAX_CODEC_VERSION)
}

/// Encodes a response of either version.
pub fn encode(header: &RequestHeader, groups: &[Group]) -> Result<Response, EncodeError> {
    let mut out = Writer::new(BytesMut::new(), true);
    let throttle_time_ms = 0;
    out.i32(throttle_time_ms);
    out.structures(groups, |out, group| {
        out.string(&group.id);
        let topics = group.topics.as_deref().unwrap_or_default();
        out.structures(topics, |out, topic| {
            out.string(&topic.name);
            out.uuid(topic.id);
            out.structures(&topic.partitions, |out, partition| {
                out.i32(partition.index);
                out.i64(partition.start_offset);
                out.i32(partition.leader_epoch);
                if header.api_version > MAX_CODEC_VERSION {
                    out.i64(partition.lag);
                }
                write_error(out, partition.error.as_ref());
            });
        });
        let error = group.topics.as_ref().err().map(|error| (*error, error.to_string()));
        write_error(out, error.as_ref());
    });
    out.no_tagged_fields();
    Response::from_parts(header, vec![Part::Bytes(out.bytes.freeze())])
}

fn write_error(out: &mut Writer, error: Option<&(ResponseError, String)>) {
    out.i16(error.map_or(0, |(error, _)| error.code()));
    // Kafka sends a null message with GROUP_AUTHORIZATION_FAILED.
    let error = error.filter(|(error, _)| *error != ResponseError::GroupAuthorizationFailed);
    out.nullable_string(error.map(|(_, message)| message.as_str()));
}
