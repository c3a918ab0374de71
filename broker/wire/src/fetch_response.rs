//! Encodes Fetch responses, versions 4 to 18, without copying the records.
//!
//! Invariant: a partition's records are never null (librdkafka fails on length −1). The frame alternates between slices
//! of one header buffer and the parts that hold records.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::Writer;
use super::header::RequestHeader;
use super::response::{EncodeError, Part, Response, set_size};

/// A Fetch response. Fields that the request's version lacks are not encoded.
#[derive(Debug, Default)]
pub struct FetchResponse {
    pub throttle_time_ms: i32,
    /// The top-level error, used for fetch sessions; version 7+.
    pub error_code: i16,
    /// 0 if there is no fetch session; version 7+.
    pub session_id: i32,
    /// Topics in the order of the response.
    pub topics: Vec<FetchTopic>,
    /// Endpoints of the leaders in `current_leader`; version 16+ (KIP-951).
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One topic of a Fetch response.
#[derive(Debug, Default)]
pub struct FetchTopic {
    /// Sent up to version 12.
    pub name: StrBytes,
    /// Sent from version 13 on.
    pub id: Uuid,
    /// Partitions in the order of the response.
    pub partitions: Vec<FetchPartition>,
}

/// One partition of a Fetch response.
#[derive(Debug)]
pub struct FetchPartition {
    pub index: i32,
    pub error_code: i16,
    /// −1 with an error.
    pub high_watermark: i64,
    /// −1 with an error.
    pub last_stable_offset: i64,
    /// −1 with an error; version 5 on.
    pub log_start_offset: i64,
    /// The largest epoch, and its end offset, before the fetcher's log diverges from ours; version 12 on.
    pub diverging_epoch: Option<EpochEndOffset>,
    /// The leader, for a client that asked the wrong broker; version 12 on.
    pub current_leader: Option<LeaderIdAndEpoch>,
    /// `None` for read_uncommitted or if nothing was read. A partition that does not exist has an empty list.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// −1 for none; version 11 on.
    pub preferred_read_replica: i32,
    /// Whole batches; may be empty.
    pub records: Vec<Part>,
}

impl FetchPartition {
    /// A partition response with only an error code.
    pub fn error(index: i32, error_code: i16) -> Self {
        Self {
            index,
            error_code,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: None,
            current_leader: None,
            aborted_transactions: Some(Vec::new()),
            preferred_read_replica: -1,
            records: Vec::new(),
        }
    }
}

/// A leader epoch and its end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEndOffset {
    pub epoch: i32,
    /// The offset after the epoch's last record.
    pub end_offset: i64,
}

/// A leader and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderIdAndEpoch {
    pub leader_id: i32,
    pub leader_epoch: i32,
}

/// A transaction that was aborted within the records sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    /// The transaction's first offset in the partition.
    pub first_offset: i64,
}

/// A broker's advertised endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub node_id: i32,
    pub host: StrBytes,
    pub port: i32,
    /// `broker.rack`.
    pub rack: Option<StrBytes>,
}

impl FetchResponse {
    /// Encodes the response in the request's version.
    pub fn into_response(self, header: &RequestHeader) -> Result<Response, EncodeError> {
        let version = header.api_version;
        let failed = self.error_code != 0
            || self
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|partition| partition.error_code != 0);
        let mut frame = Frame {
            writer: Writer::new(Response::begin(header), version >= 12),
            splices: Vec::new(),
            len: 0,
        };
        frame.writer.i32(self.throttle_time_ms);
        if version >= 7 {
            frame.writer.i16(self.error_code);
            frame.writer.i32(self.session_id);
        }
        frame.writer.length(self.topics.len());
        for topic in self.topics {
            if version >= 13 {
                frame.writer.uuid(topic.id);
            } else {
                frame.writer.string(&topic.name);
            }
            frame.writer.length(topic.partitions.len());
            for partition in topic.partitions {
                frame.write_partition(partition, version)?;
            }
            frame.writer.no_tagged_fields();
        }
        if version >= 16 && !self.node_endpoints.is_empty() {
            let endpoints = |field: &mut Writer| write_endpoints(field, &self.node_endpoints);
            frame.writer.single_tagged_field(0, endpoints);
        } else {
            frame.writer.no_tagged_fields();
        }
        Ok(frame.finish()?.failed(failed))
    }
}

/// Writes the node endpoints of a Fetch, ShareFetch or ShareAcknowledge response.
pub fn write_endpoints(out: &mut Writer, endpoints: &[NodeEndpoint]) {
    out.structures(endpoints, |out, endpoint| {
        out.i32(endpoint.node_id);
        out.string(&endpoint.host);
        out.i32(endpoint.port);
        out.nullable_string(endpoint.rack.as_deref());
    });
}

/// The encoded header bytes, and the positions at which records are inserted.
struct Frame {
    writer: Writer,
    splices: Vec<(usize, Vec<Part>)>,
    len: u64,
}

impl Frame {
    fn write_partition(&mut self, partition: FetchPartition, version: i16) -> Result<(), EncodeError> {
        let writer = &mut self.writer;
        writer.i32(partition.index);
        writer.i16(partition.error_code);
        writer.i64(partition.high_watermark);
        writer.i64(partition.last_stable_offset);
        if version >= 5 {
            writer.i64(partition.log_start_offset);
        }
        match &partition.aborted_transactions {
            None => writer.null_array(),
            Some(aborted) => {
                writer.structures(aborted, |writer, transaction| {
                    writer.i64(transaction.producer_id);
                    writer.i64(transaction.first_offset);
                });
            }
        }
        if version >= 11 {
            writer.i32(partition.preferred_read_replica);
        }
        let len: u64 = partition.records.iter().map(Part::len).sum();
        self.len += len;
        if self.len >= i32::MAX as u64 {
            return Err(EncodeError::TooLarge { len: self.len });
        }
        writer.length(len as usize);
        if len > 0 {
            self.splices.push((writer.bytes.len(), partition.records));
        }
        if version >= 12 {
            writer.unsigned_varint(
                u32::from(partition.diverging_epoch.is_some()) + u32::from(partition.current_leader.is_some()),
            );
            // Tag, size, fields, no further tags.
            if let Some(diverging) = partition.diverging_epoch {
                writer.unsigned_varint(0);
                writer.unsigned_varint(13);
                writer.i32(diverging.epoch);
                writer.i64(diverging.end_offset);
                writer.no_tagged_fields();
            }
            if let Some(leader) = partition.current_leader {
                writer.unsigned_varint(1);
                writer.unsigned_varint(9);
                writer.i32(leader.leader_id);
                writer.i32(leader.leader_epoch);
                writer.no_tagged_fields();
            }
        }
        Ok(())
    }

    fn finish(self) -> Result<Response, EncodeError> {
        let mut bytes = self.writer.bytes;
        set_size(&mut bytes, self.len)?;
        let bytes = bytes.freeze();
        let mut from = self.splices.first().map_or(bytes.len(), |(cut, _)| *cut);
        let head = bytes.slice(..from);
        let mut rest = Vec::with_capacity(self.splices.len() * 2);
        for (cut, records) in self.splices {
            if cut > from {
                rest.push(Part::Bytes(bytes.slice(from..cut)));
            }
            rest.extend(records.into_iter().filter(|part| !part.is_empty()));
            from = cut;
        }
        if from < bytes.len() {
            rest.push(Part::Bytes(bytes.slice(from..)));
        }
        Ok(Response {
            head,
            rest,
            failed: false,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
