//! TxnOffsetCommit, versions 0 to 6. It reuses OffsetCommit's structures, which can hold the topic ids of version 6
//! (KIP-1319).

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::offset_commit;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;
use crate::{EncodeError, Part, RequestHeader, Response, request, schema};

/// From this version on, topics are named by id.
pub const TOPIC_ID_VERSION: i16 = 6;

/// A TxnOffsetCommit request.
#[derive(Debug, Clone, PartialEq)]
pub struct TxnOffsetCommit {
    pub transactional_id: StrBytes,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The group, the member and the offsets.
    pub commit: OffsetCommitRequest,
}

/// Decodes a request.
pub fn decode(body: &Bytes, version: i16) -> Result<TxnOffsetCommit, DecodeError> {
    if version < TOPIC_ID_VERSION {
        return request::decode(body, version).map(from_codec);
    }
    schema::check_request(ApiKey::TxnOffsetCommit as i16, version, body, request::MAX_FIELDS)?;
    let mut body = body.clone();
    let mut reader = Reader::new(&mut body, true);
    let transactional_id = reader.string()?;
    let mut commit = OffsetCommitRequest::default().with_group_id(reader.string()?.into());
    let (producer_id, producer_epoch) = (reader.i64()?, reader.i16()?);
    commit.generation_id_or_member_epoch = reader.i32()?;
    commit.member_id = reader.string()?;
    commit.group_instance_id = reader.nullable_string()?;
    commit.topics = reader.structures(18, offset_commit::decode_topic)?;
    Ok(TxnOffsetCommit {
        transactional_id,
        producer_id,
        producer_epoch,
        commit,
    })
}

fn from_codec(request: TxnOffsetCommitRequest) -> TxnOffsetCommit {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata)
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommit {
        transactional_id: request.transactional_id.0,
        producer_id: request.producer_id.0,
        producer_epoch: request.producer_epoch,
        commit: OffsetCommitRequest::default()
            .with_group_id(request.group_id)
            .with_generation_id_or_member_epoch(request.generation_id_or_member_epoch)
            .with_member_id(request.member_id)
            .with_group_instance_id(request.group_instance_id)
            .with_topics(topics.collect()),
    }
}

/// Encodes a response.
pub fn encode(header: &RequestHeader, body: &OffsetCommitResponse) -> Result<Response, EncodeError> {
    if header.api_version < TOPIC_ID_VERSION {
        return Response::encode(header, &to_codec(body));
    }
    let mut out = Writer::new(BytesMut::new(), true);
    out.i32(body.throttle_time_ms);
    out.structures(&body.topics, |out, topic| {
        out.uuid(topic.topic_id);
        out.structures(&topic.partitions, |out, partition| {
            out.i32(partition.partition_index);
            out.i16(partition.error_code);
        });
    });
    out.no_tagged_fields();
    Response::from_parts(header, vec![Part::Bytes(out.bytes.freeze())])
}

fn to_codec(response: &OffsetCommitResponse) -> TxnOffsetCommitResponse {
    let topics = response.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(partition.error_code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
