//! ShareFetch and ShareAcknowledge, versions 1 and 2. The second is the first without what fetches, and a response stands around
//! ranges of files.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::share_state::{read_by_topic, read_structures};
use crate::share::Refused;
use crate::share::queue::{AcknowledgeType, Acknowledgement, Acquired};
use crate::share::sessions::Place;
use weir_wire::fetch_response::NodeEndpoint;
use weir_wire::reader::{DecodeError, Reader};
use weir_wire::request::MAX_FIELDS;
use weir_wire::{EncodeError, Part, RequestHeader, Response, Writer, schema};

/// From this version on locks are renewed, and a consumer may ask for an exact number of records.
const RENEWS_FROM: i16 = 2;
/// By their numbers.
const ACKNOWLEDGE_TYPES: [AcknowledgeType; 5] = [
    AcknowledgeType::Gap,
    AcknowledgeType::Accept,
    AcknowledgeType::Release,
    AcknowledgeType::Reject,
    AcknowledgeType::Renew,
];

/// A request of either API. It has nothing of its frame.
#[derive(Debug, Default)]
pub struct ShareRequest {
    /// The share group.
    pub group: Option<Arc<str>>,
    /// Its member.
    pub member: Option<Arc<str>>,
    /// The session's epoch.
    pub epoch: i32,
    /// All 0 in a ShareAcknowledge.
    pub limits: Limits,
    /// Whether it may renew locks. Then it fetches nothing.
    pub renews: bool,
    /// The partitions that it names, with their verdicts or what is wrong with these.
    pub places: Vec<(Place, Result<Vec<Acknowledgement>, Refused>)>,
    /// Those that leave the session.
    pub forgotten: Vec<Place>,
}

/// How much is fetched.
#[derive(Debug, Default, Clone, Copy)]
pub struct Limits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    pub batch_size: i32,
    pub acquire_mode: i8,
}

/// Decodes a request.
pub fn decode(header: &RequestHeader, body: &Bytes) -> Result<ShareRequest, DecodeError> {
    let (fetches, version) = (header.api.is(ApiKey::ShareFetch), header.api_version);
    schema::check_request(header.api.key, version, body, MAX_FIELDS)?;
    let mut body = body.clone();
    let reader = &mut Reader::new(&mut body, true);
    let mut request = ShareRequest {
        group: reader.nullable_string()?.as_deref().map(Arc::from),
        member: reader.nullable_string()?.as_deref().map(Arc::from),
        epoch: reader.i32()?,
        ..ShareRequest::default()
    };
    if fetches {
        request.limits = Limits {
            max_wait_ms: reader.i32()?,
            min_bytes: reader.i32()?,
            max_bytes: reader.i32()?,
            max_records: reader.i32()?,
            batch_size: reader.i32()?,
            acquire_mode: if version >= RENEWS_FROM { reader.i8()? } else { 0 },
        };
    }
    request.renews = version >= RENEWS_FROM && reader.bool()?;
    let mut room = MAX_FIELDS;
    for (topic_id, partitions) in read_by_topic(reader, |reader| {
        read_acknowledgements(reader, request.renews, &mut room)
    })? {
        let places = partitions.into_iter().map(|(index, all)| ((topic_id, index), all));
        request.places.extend(places);
    }
    if fetches {
        read_structures(reader, |reader| {
            let topic_id = reader.uuid()?;
            (0..reader.count(4)?).try_for_each(|_| reader.i32().map(|index| request.forgotten.push((topic_id, index))))
        })?;
    }
    Ok(request)
}

/// A partition's batches of acknowledgements: each has one type for all its offsets, or one for each. `room` is for so many more.
fn read_acknowledgements(
    reader: &mut Reader<'_>,
    renews: bool,
    room: &mut usize,
) -> Result<Result<Vec<Acknowledgement>, Refused>, DecodeError> {
    let (mut all, mut problem) = (Vec::<Acknowledgement>::new(), None);
    let mut previous = -1;
    read_structures(reader, |reader| {
        let (first, last, count) = (reader.i64()?, reader.i64()?, reader.count(1)?);
        *room = room
            .checked_sub(count)
            .ok_or(DecodeError::TooManyFields { limit: MAX_FIELDS })?;
        if first > last || first < std::mem::replace(&mut previous, last) || last == i64::MAX {
            problem = Some("Acknowledgement batches must be in ascending offset order.");
        } else if count == 0 || (count > 1 && last.checked_sub(first) != Some(count as i64 - 1)) {
            problem = Some("An acknowledgement batch must have one type, or one per offset.");
        }
        for place in 0..count as i64 {
            match ACKNOWLEDGE_TYPES.get(reader.i8()?.cast_unsigned() as usize) {
                None => problem = Some("Unknown acknowledge type."),
                Some(AcknowledgeType::Renew) if !renews => problem = Some("Renewing a lock requires IsRenewAck."),
                Some(_) if problem.is_some() => {}
                Some(&verdict) => {
                    let offsets = first + place..if count == 1 { last } else { first + place } + 1;
                    match all.last_mut().filter(|it| place > 0 && it.verdict == verdict) {
                        Some(same) => same.offsets.end = offsets.end,
                        None => all.push(Acknowledgement { offsets, verdict }),
                    }
                }
            }
        }
        Ok(())
    })?;
    Ok(problem.map_or(Ok(all), |why| Err(Refused::new(ResponseError::InvalidRequest, why))))
}

/// A response of either API.
#[derive(Debug, Default)]
pub struct ShareResponse {
    /// Why the whole request has failed.
    pub refused: Option<Refused>,
    /// For how long records are locked.
    pub lock_ms: i32,
    /// Ordered by place.
    pub places: Vec<(Place, PartitionResponse)>,
    /// Where the leaders are that they name.
    pub endpoints: Vec<NodeEndpoint>,
}

/// What one partition answers.
#[derive(Debug, Default)]
pub struct PartitionResponse {
    /// Why nothing is fetched.
    pub not_fetched: Option<Refused>,
    /// Why the verdicts do not count, or are not known to.
    pub not_acknowledged: Option<Refused>,
    /// The broker to ask instead, and its epoch.
    pub leader: Option<(i32, i32)>,
    /// Whole batches.
    pub records: Vec<Part>,
    /// What the member holds of them.
    pub acquired: Vec<Acquired>,
}

impl ShareResponse {
    /// As the answer to the request with this header.
    pub fn into_response(mut self, header: &RequestHeader) -> Result<Response, EncodeError> {
        let fetches = header.api.is(ApiKey::ShareFetch);
        let mut failed = self.refused.is_some();
        let (mut parts, mut out) = (Vec::new(), Writer::new(BytesMut::new(), true));
        out.i32(0);
        put_error(&mut out, self.refused.as_ref());
        if fetches || header.api_version >= RENEWS_FROM {
            out.i32(self.lock_ms);
        }
        let topics: Vec<_> = self
            .places
            .chunk_by_mut(|(one, _), (next, _)| one.0 == next.0)
            .collect();
        out.length(topics.len());
        for partitions in topics {
            out.uuid(partitions[0].0.0);
            out.length(partitions.len());
            for ((_, index), answered) in partitions {
                failed |= answered.not_fetched.is_some() || answered.not_acknowledged.is_some();
                out.i32(*index);
                if fetches {
                    put_error(&mut out, answered.not_fetched.as_ref());
                }
                put_error(&mut out, answered.not_acknowledged.as_ref());
                let (leader, epoch) = answered.leader.unwrap_or_default();
                out.i32(leader);
                out.i32(epoch);
                out.no_tagged_fields();
                if fetches {
                    put_records(&mut out, &mut parts, answered);
                }
                out.no_tagged_fields();
            }
            out.no_tagged_fields();
        }
        out.length(self.endpoints.len());
        for endpoint in &self.endpoints {
            out.i32(endpoint.node_id);
            out.string(&endpoint.host);
            out.i32(endpoint.port);
            out.nullable_string(endpoint.rack.as_deref());
            out.no_tagged_fields();
        }
        out.no_tagged_fields();
        parts.push(Part::Bytes(out.bytes.freeze()));
        Ok(Response::from_parts(header, parts)?.failed(failed))
    }
}

fn put_records(out: &mut Writer, parts: &mut Vec<Part>, answered: &mut PartitionResponse) {
    out.length(answered.records.iter().map(Part::len).sum::<u64>() as usize);
    if !answered.records.is_empty() {
        parts.push(Part::Bytes(out.bytes.split().freeze()));
        parts.append(&mut answered.records);
    }
    out.length(answered.acquired.len());
    for acquired in &answered.acquired {
        out.i64(acquired.offsets.start);
        out.i64(acquired.offsets.end - 1);
        out.i16(acquired.deliveries);
        out.no_tagged_fields();
    }
}

fn put_error(out: &mut Writer, refused: Option<&Refused>) {
    out.i16(refused.map_or(0, |refused| refused.error.code()));
    // Kafka has no words for what the rules refuse.
    let is_of_rules = |error| {
        matches!(
            error,
            ResponseError::GroupAuthorizationFailed | ResponseError::TopicAuthorizationFailed
        )
    };
    let refused = refused.filter(|refused| !is_of_rules(refused.error));
    out.nullable_string(refused.map(|refused| &*refused.message));
}

// Released names.
pub use PartitionResponse as Answered;
