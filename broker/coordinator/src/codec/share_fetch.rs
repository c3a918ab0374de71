//! ShareFetch and ShareAcknowledge, versions 1 and 2. ShareAcknowledge is ShareFetch without the fetch fields.
//! Responses refer to records as file ranges.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::share_state::read_by_topic;
use crate::share::Refused;
use crate::share::queue::{AcknowledgeType, Acknowledgement, Acquired};
use crate::share::sessions::Place;
use weir_wire::fetch_response::{NodeEndpoint, write_endpoints};
use weir_wire::request::MAX_FIELDS;
use weir_wire::{DecodeError, EncodeError, Part, Reader, RequestHeader, Response, Writer, validation};

/// The first version with lock renewal and with an acquire mode for an exact number of records.
const LOCK_RENEWAL_VERSION: i16 = 2;
/// Indexed by wire value.
const ACKNOWLEDGE_TYPES: [AcknowledgeType; 5] = [
    AcknowledgeType::Gap,
    AcknowledgeType::Accept,
    AcknowledgeType::Release,
    AcknowledgeType::Reject,
    AcknowledgeType::Renew,
];

/// A ShareFetch or ShareAcknowledge request. Holds no reference to the request frame.
#[derive(Debug, Default)]
pub struct ShareRequest {
    pub group: Option<Arc<str>>,
    pub member: Option<Arc<str>>,
    /// The share session epoch.
    pub epoch: i32,
    /// The size and wait limits of the fetch; all 0 in a ShareAcknowledge.
    pub limits: Limits,
    /// `IsRenewAck`: the request may renew locks, and fetches no records.
    pub renews: bool,
    /// The requested partitions, each with its acknowledgements or their validation error.
    pub places: Vec<(Place, Result<Vec<Acknowledgement>, Refused>)>,
    /// Partitions to remove from the share session.
    pub forgotten: Vec<Place>,
}

/// The size and wait limits of a ShareFetch.
#[derive(Debug, Default, Clone, Copy)]
pub struct Limits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    pub batch_size: i32,
    pub acquire_mode: i8,
}

pub fn decode(header: &RequestHeader, body: &Bytes) -> Result<ShareRequest, DecodeError> {
    let (is_fetch, version) = (header.api.is(ApiKey::ShareFetch), header.api_version);
    validation::check_request(header.api.key, version, body, MAX_FIELDS)?;
    let reader = &mut Reader::new(body, true);
    let mut request = ShareRequest {
        group: reader.nullable_string()?.map(Arc::from),
        member: reader.nullable_string()?.map(Arc::from),
        epoch: reader.i32()?,
        ..ShareRequest::default()
    };
    if is_fetch {
        request.limits = Limits {
            max_wait_ms: reader.i32()?,
            min_bytes: reader.i32()?,
            max_bytes: reader.i32()?,
            max_records: reader.i32()?,
            batch_size: reader.i32()?,
            acquire_mode: if version >= LOCK_RENEWAL_VERSION {
                reader.i8()?
            } else {
                0
            },
        };
    }
    request.renews = version >= LOCK_RENEWAL_VERSION && reader.bool()?;
    let mut budget = MAX_FIELDS;
    for (topic_id, partitions) in read_by_topic(reader, |reader| {
        read_acknowledgements(reader, request.renews, &mut budget)
    })? {
        let places = partitions.into_iter().map(|(index, all)| ((topic_id, index), all));
        request.places.extend(places);
    }
    if is_fetch {
        reader.structures(|reader| {
            let topic_id = reader.uuid()?;
            (0..reader.count(4)?).try_for_each(|_| reader.i32().map(|index| request.forgotten.push((topic_id, index))))
        })?;
    }
    Ok(request)
}

/// Reads a partition's acknowledgement batches. A batch has one acknowledge type for all its offsets, or one per
/// offset. `budget` is the number of type entries that the rest of the request may contain.
fn read_acknowledgements(
    reader: &mut Reader<'_>,
    renews: bool,
    budget: &mut usize,
) -> Result<Result<Vec<Acknowledgement>, Refused>, DecodeError> {
    let (mut acks, mut problem) = (Vec::<Acknowledgement>::new(), None);
    let mut previous = -1;
    reader.structures(|reader| {
        let (first, last, count) = (reader.i64()?, reader.i64()?, reader.count(1)?);
        *budget = budget
            .checked_sub(count)
            .ok_or(DecodeError::TooManyFields { limit: MAX_FIELDS })?;
        if first > last || first < std::mem::replace(&mut previous, last) || last == i64::MAX {
            problem = Some("Acknowledgement batches must be in ascending offset order.");
        } else if count == 0 || (count > 1 && last.checked_sub(first) != Some(count as i64 - 1)) {
            problem = Some("An acknowledgement batch must have one type, or one per offset.");
        }
        for index in 0..count as i64 {
            match ACKNOWLEDGE_TYPES.get(reader.i8()?.cast_unsigned() as usize) {
                None => problem = Some("Unknown acknowledge type."),
                Some(AcknowledgeType::Renew) if !renews => problem = Some("Renewing a lock requires IsRenewAck."),
                Some(_) if problem.is_some() => {}
                Some(&verdict) => {
                    let offsets = first + index..if count == 1 { last } else { first + index } + 1;
                    match acks.last_mut().filter(|it| index > 0 && it.verdict == verdict) {
                        Some(same) => same.offsets.end = offsets.end,
                        None => acks.push(Acknowledgement { offsets, verdict }),
                    }
                }
            }
        }
        Ok(())
    })?;
    Ok(problem.map_or(Ok(acks), |message| {
        Err(Refused::new(ResponseError::InvalidRequest, message))
    }))
}

/// A ShareFetch or ShareAcknowledge response.
#[derive(Debug, Default)]
pub struct ShareResponse {
    /// The top-level error.
    pub refused: Option<Refused>,
    /// The acquisition lock timeout.
    pub lock_ms: i32,
    /// Sorted by topic id and partition.
    pub places: Vec<(Place, PartitionResponse)>,
    /// Endpoints of the leaders named in the partition responses.
    pub endpoints: Vec<NodeEndpoint>,
}

#[derive(Debug, Default)]
pub struct PartitionResponse {
    /// The fetch error.
    pub not_fetched: Option<Refused>,
    /// The acknowledge error: the acknowledgements were rejected, or their outcome is unknown.
    pub not_acknowledged: Option<Refused>,
    /// The current leader's id and epoch, if the client should go to another broker.
    pub leader: Option<(i32, i32)>,
    /// The fetched records, in whole batches.
    pub records: Vec<Part>,
    /// The offset ranges in `records` that the member acquired.
    pub acquired: Vec<Acquired>,
}

impl ShareResponse {
    /// Encodes the response to the request with this header.
    pub fn into_response(mut self, header: &RequestHeader) -> Result<Response, EncodeError> {
        let is_fetch = header.api.is(ApiKey::ShareFetch);
        let mut failed = self.refused.is_some();
        let (mut parts, mut out) = (Vec::new(), Writer::new(BytesMut::new(), true));
        out.i32(0);
        put_error(&mut out, self.refused.as_ref());
        if is_fetch || header.api_version >= LOCK_RENEWAL_VERSION {
            out.i32(self.lock_ms);
        }
        let topics: Vec<_> = self
            .places
            .chunk_by_mut(|(one, _), (next, _)| one.0 == next.0)
            .collect();
        out.structures(topics, |out, partitions| {
            out.uuid(partitions[0].0.0);
            out.structures(partitions, |out, ((_, index), partition)| {
                failed |= partition.not_fetched.is_some() || partition.not_acknowledged.is_some();
                out.i32(*index);
                if is_fetch {
                    put_error(out, partition.not_fetched.as_ref());
                }
                put_error(out, partition.not_acknowledged.as_ref());
                let (leader, epoch) = partition.leader.unwrap_or_default();
                out.i32(leader);
                out.i32(epoch);
                out.no_tagged_fields();
                if is_fetch {
                    put_records(out, &mut parts, partition);
                }
            });
        });
        write_endpoints(&mut out, &self.endpoints);
        out.no_tagged_fields();
        parts.push(Part::Bytes(out.bytes.freeze()));
        Ok(Response::from_parts(header, parts)?.failed(failed))
    }
}

fn put_records(out: &mut Writer, parts: &mut Vec<Part>, partition: &mut PartitionResponse) {
    out.length(partition.records.iter().map(Part::len).sum::<u64>() as usize);
    if !partition.records.is_empty() {
        parts.push(Part::Bytes(out.bytes.split().freeze()));
        parts.append(&mut partition.records);
    }
    out.structures(&partition.acquired, |out, acquired| {
        out.i64(acquired.offsets.start);
        out.i64(acquired.offsets.end - 1);
        out.i16(acquired.deliveries);
    });
}

fn put_error(out: &mut Writer, refused: Option<&Refused>) {
    out.i16(refused.map_or(0, |refused| refused.error.code()));
    // Kafka sends no error message for authorization failures.
    let is_denied = |error| {
        matches!(
            error,
            ResponseError::GroupAuthorizationFailed | ResponseError::TopicAuthorizationFailed
        )
    };
    let refused = refused.filter(|refused| !is_denied(refused.error));
    out.nullable_string(refused.map(|refused| &*refused.message));
}
