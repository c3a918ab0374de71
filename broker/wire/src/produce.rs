//! Decodes Produce requests, versions 3 to 13, and encodes their responses.
//!
//! The decoder is our own, because this is the hottest request and the one whose frames may be as large as
//! `socket.request.max.bytes`: records stay slices of the frame, and the number of partitions is bounded, so that a
//! frame of many tiny elements cannot become many times its size in memory.

use bytes::Bytes;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::protocol::StrBytes;
use storage::record_batch::HEADER_LEN;
use uuid::Uuid;

use super::header::RequestHeader;
use super::request::read_shared_string;
use super::response::{EncodeError, Response};
use crate::{DecodeError, Reader};

/// Maximum partitions (and topics) in one Produce request. A client sends at most one batch per partition that the
/// broker leads. At this limit the decoded request takes about 10 MB in addition to its frame.
pub const MAX_PARTITIONS: usize = 100_000;

/// Maximum partitions without a batch. Real clients send none, and their responses are larger than the request entries.
pub const MAX_WITHOUT_BATCH: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceRequest {
    /// Set by transactional producers.
    pub transactional_id: Option<StrBytes>,
    /// 0, 1 or −1 (all); not checked here.
    pub acks: i16,
    /// How long to wait for replication.
    pub timeout_ms: i32,
    /// In the order of the request.
    pub topics: Vec<ProduceTopic>,
}

/// The batches for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceTopic {
    /// Empty from version 13 on.
    pub name: StrBytes,
    /// Nil before version 13.
    pub id: Uuid,
    /// In the order of the request.
    pub partitions: Vec<ProducePartition>,
}

/// The batch for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducePartition {
    pub index: i32,
    /// Unchecked; a slice of the frame.
    pub records: Option<Bytes>,
}

/// Decodes the body of a Produce request.
pub fn decode(body: &Bytes, version: i16) -> Result<ProduceRequest, DecodeError> {
    let flexible = version >= 9;
    let mut reader = Reader::new(body, flexible);
    let transactional_id = read_shared_string(&mut reader, body)?;
    let acks = reader.i16()?;
    let timeout_ms = reader.i32()?;
    // Minimum encoded sizes. A topic has a name or id, a count and tags; a partition has an index, a length and tags.
    let min_topic_len = match version {
        13.. => 18,
        _ if flexible => 3,
        _ => 6,
    };
    let min_partition_len = if flexible { 6 } else { 8 };
    let count = check_element_count(reader.count(min_topic_len)?, MAX_PARTITIONS)?;
    let (mut left, mut without_batch) = (MAX_PARTITIONS, 0);
    let mut topics = Vec::with_capacity(count);
    for _ in 0..count {
        let (name, id) = if version >= 13 {
            (StrBytes::new(), reader.uuid()?)
        } else {
            let name = read_shared_string(&mut reader, body)?;
            (name.ok_or(DecodeError::NegativeLength(-1))?, Uuid::nil())
        };
        let count = check_element_count(reader.count(min_partition_len)?, left)?;
        left -= count;
        let mut partitions = Vec::with_capacity(count);
        for _ in 0..count {
            let index = reader.i32()?;
            let records = reader.nullable_bytes()?.map(|records| body.slice_ref(records));
            if records.as_ref().is_none_or(|records| records.len() < HEADER_LEN) {
                without_batch = check_element_count(without_batch + 1, MAX_WITHOUT_BATCH)?;
            }
            reader.skip_tagged_fields()?;
            partitions.push(ProducePartition { index, records });
        }
        reader.skip_tagged_fields()?;
        topics.push(ProduceTopic { name, id, partitions });
    }
    reader.skip_tagged_fields()?;
    Ok(ProduceRequest {
        transactional_id,
        acks,
        timeout_ms,
        topics,
    })
}

/// [`Response::encode`] for a Produce response. Generic code is compiled in the crate that calls it: release builds optimize this
/// crate for speed, and the request handlers for size.
pub fn encode_response(header: &RequestHeader, response: ProduceResponse) -> Result<Response, EncodeError> {
    Response::encode(header, &response)
}

fn check_element_count(count: usize, limit: usize) -> Result<usize, DecodeError> {
    if count > limit {
        Err(DecodeError::TooManyElements { count, limit })
    } else {
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
