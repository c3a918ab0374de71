//! OffsetFetch requests, versions 1 to 10.

use bytes::Bytes;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest};

use crate::reader::{DecodeError, Reader};
use crate::{request, schema};

/// Decodes an OffsetFetch request. Version 10 names topics by id: `name` is empty, `topic_id` set.
pub fn decode(body: &Bytes, version: i16) -> Result<OffsetFetchRequest, DecodeError> {
    if version < 10 {
        return request::decode(body, version);
    }
    schema::check_request(ApiKey::OffsetFetch as i16, version, body, request::MAX_FIELDS)?;
    let mut body = body.clone();
    let mut reader = Reader::new(&mut body, true);
    let mut request = OffsetFetchRequest::default();
    request.groups = reader.structures(8, decode_group)?;
    request.require_stable = reader.bool()?;
    reader.skip_tagged_fields()?;
    Ok(request)
}

fn decode_group(reader: &mut Reader<'_>) -> Result<OffsetFetchRequestGroup, DecodeError> {
    let mut group = OffsetFetchRequestGroup::default();
    group.group_id = reader.string()?.into();
    group.member_id = reader.nullable_string()?;
    group.member_epoch = reader.i32()?;
    group.topics = match reader.nullable_count(18)? {
        None => None,
        Some(count) => Some((0..count).map(|_| decode_topic(reader)).collect::<Result<_, _>>()?),
    };
    Ok(group)
}

fn decode_topic(reader: &mut Reader<'_>) -> Result<OffsetFetchRequestTopics, DecodeError> {
    let mut topic = OffsetFetchRequestTopics::default();
    topic.topic_id = reader.uuid()?;
    for _ in 0..reader.count(4)? {
        topic.partition_indexes.push(reader.i32()?);
    }
    reader.skip_tagged_fields()?;
    Ok(topic)
}
