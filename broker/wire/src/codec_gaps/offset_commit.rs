//! OffsetCommit requests, versions 2 to 10.

use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest};

use crate::reader::{DecodeError, Reader};
use crate::{request, schema};

/// Decodes an OffsetCommit request. Version 10 names topics by id: `name` is empty, `topic_id` set.
pub fn decode(body: &Bytes, version: i16) -> Result<OffsetCommitRequest, DecodeError> {
    if version < 10 {
        return request::decode(body, version);
    }
    schema::check_request(ApiKey::OffsetCommit as i16, version, body, request::MAX_FIELDS)?;
    let mut body = body.clone();
    let mut reader = Reader::new(&mut body, true);
    let mut request = OffsetCommitRequest::default();
    request.group_id = reader.string()?.into();
    request.generation_id_or_member_epoch = reader.i32()?;
    request.member_id = reader.string()?;
    request.group_instance_id = reader.nullable_string()?;
    request.topics = reader.structures(18, decode_topic)?;
    reader.skip_tagged_fields()?;
    Ok(request)
}

pub(super) fn decode_topic(reader: &mut Reader<'_>) -> Result<OffsetCommitRequestTopic, DecodeError> {
    let mut topic = OffsetCommitRequestTopic::default();
    topic.topic_id = reader.uuid()?;
    topic.partitions = reader.structures(18, |reader| {
        Ok(OffsetCommitRequestPartition::default()
            .with_partition_index(reader.i32()?)
            .with_committed_offset(reader.i64()?)
            .with_committed_leader_epoch(reader.i32()?)
            .with_committed_metadata(reader.nullable_string()?))
    })?;
    Ok(topic)
}
