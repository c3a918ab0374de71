//! Encodes and decodes the five share coordinator APIs. They differ only in their per-partition fields.
//!
//! ```text
//! request:  group · topics, each: id · partitions, each: index i32 · request fields
//! response: topics, each: id · partitions, each: index i32 · error i16 · message · response fields
//! ```
//!
//! Weir's own tagged field 10000 marks a request as [strict](StateRequest::Strict). The field is empty or contains a
//! [`Fence`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use uuid::Uuid;

use crate::share::state::record::put_spans;
use crate::share::state::{EpochEnd, Fence, OrderId, Span, StateRequest, Stored, UNSET};
use crate::share::{Key, Refused};
use weir_wire::request::MAX_FIELDS;
use weir_wire::{DecodeError, Reader, Writer, validation};

/// The first version in which writes and summaries carry the delivery complete count (KIP-1226).
const DELIVERY_COMPLETE_COUNT_VERSION: i16 = 1;
const STRICT_TAG: u32 = 10_000;

/// Per-partition values, grouped by topic id.
pub type ByTopic<T> = Vec<(Uuid, Vec<(i32, T)>)>;
/// One partition's result.
pub type StateResult = Result<Arc<Stored>, Refused>;

/// Returns the request's API key and the latest version of that API.
pub fn api_of(request: &StateRequest) -> (ApiKey, i16) {
    match request {
        StateRequest::Initialize { .. } => (ApiKey::InitializeShareGroupState, 0),
        StateRequest::Read { .. } => (ApiKey::ReadShareGroupState, 0),
        StateRequest::Write(_) => (ApiKey::WriteShareGroupState, DELIVERY_COMPLETE_COUNT_VERSION),
        StateRequest::Delete => (ApiKey::DeleteShareGroupState, 0),
        StateRequest::Summary => (ApiKey::ReadShareGroupStateSummary, DELIVERY_COMPLETE_COUNT_VERSION),
        StateRequest::Strict(_, request) => api_of(request),
    }
}

/// Returns the group id and the per-partition requests.
pub fn decode_request(
    api: ApiKey,
    version: i16,
    body: &Bytes,
) -> Result<(Arc<str>, ByTopic<StateRequest>), DecodeError> {
    validation::check_request(api as i16, version, body, MAX_FIELDS)?;
    let mut reader = Reader::new(body, true);
    let group = reader.string()?.into();
    let mut topics = read_by_topic(&mut reader, |reader| {
        Ok(match api {
            ApiKey::InitializeShareGroupState => StateRequest::Initialize {
                state_epoch: reader.i32()?,
                start_offset: reader.i64()?,
            },
            ApiKey::ReadShareGroupState => StateRequest::Read {
                leader_epoch: reader.i32()?,
            },
            ApiKey::WriteShareGroupState => {
                let mut write = read_summary(reader, version)?;
                write.spans = read_spans(reader)?;
                StateRequest::Write(write)
            }
            ApiKey::DeleteShareGroupState => StateRequest::Delete,
            _ => reader.i32().map(|_| StateRequest::Summary)?,
        })
    })?;
    if let Some(field) = reader.tagged_field(STRICT_TAG)? {
        let fence = match api {
            ApiKey::InitializeShareGroupState | ApiKey::DeleteShareGroupState => {
                OrderId::decode(field.rest()).map(Fence::Order)
            }
            ApiKey::ReadShareGroupState => EpochEnd::decode(field.rest()).map(Fence::EpochEnd),
            _ => None,
        };
        for (_, request) in topics.iter_mut().flat_map(|(_, partitions)| partitions) {
            *request = std::mem::replace(request, StateRequest::Summary).strict(fence);
        }
    }
    Ok((group, topics))
}

/// Appends a request for one share-partition to `frame`, in the version given by [`api_of`].
pub fn encode_request(frame: &mut BytesMut, key: &Key, request: &StateRequest) {
    let mut out = Writer::new(std::mem::take(frame), true);
    out.string(&key.group);
    let topics = vec![(key.topic_id, vec![(key.partition, request.plain())])];
    put_by_topic(&mut out, &topics, |out, request| match request {
        StateRequest::Initialize {
            state_epoch,
            start_offset,
        } => {
            out.i32(*state_epoch);
            out.i64(*start_offset);
        }
        StateRequest::Read { leader_epoch } => out.i32(*leader_epoch),
        StateRequest::Write(write) => {
            put_summary(out, write, DELIVERY_COMPLETE_COUNT_VERSION);
            put_spans(out, &write.spans);
        }
        StateRequest::Delete => {}
        StateRequest::Summary => out.i32(UNSET),
        StateRequest::Strict(..) => unreachable!("strict requests are not nested"),
    });
    let field = match request {
        StateRequest::Strict(None, _) => Some(Bytes::new()),
        StateRequest::Strict(Some(Fence::Order(order)), _) => Some(order.encode()),
        StateRequest::Strict(Some(Fence::EpochEnd(end)), _) => Some(end.encode()),
        _ => None,
    };
    let tag = field.map(|field| (STRICT_TAG.cast_signed(), field));
    out.tagged_fields(&BTreeMap::from_iter(tag));
    *frame = out.bytes;
}

/// Encodes a response body.
pub fn encode_response(api: ApiKey, version: i16, topics: &ByTopic<StateResult>) -> Bytes {
    let mut out = Writer::new(BytesMut::new(), true);
    let mut empty = Stored::default();
    empty.summary.start_offset = 0;
    put_by_topic(&mut out, topics, |out, result| {
        let refused = result.as_ref().err();
        out.i16(refused.map_or(0, |refused| refused.error.code()));
        out.nullable_string(refused.map(|refused| &*refused.message));
        let stored = result.as_deref().unwrap_or(&empty);
        match api {
            ApiKey::ReadShareGroupState => {
                out.i32(stored.summary.state_epoch);
                out.i64(stored.summary.start_offset);
                put_spans(out, &stored.spans);
            }
            ApiKey::ReadShareGroupStateSummary => put_summary(out, stored, version),
            _ => {}
        }
    });
    out.no_tagged_fields();
    out.bytes.freeze()
}

/// Decodes the result of the first partition. State fields that the API does not carry keep their defaults.
pub fn decode_response(api: ApiKey, version: i16, body: Bytes) -> Option<StateResult> {
    let topics = read_by_topic(&mut Reader::new(&body, true), |reader| {
        let (error, message) = (ResponseError::try_from_code(reader.i16()?), reader.nullable_string()?);
        let stored = match api {
            ApiKey::ReadShareGroupState => {
                let mut stored = Stored::initialized(reader.i32()?, reader.i64()?);
                stored.spans = read_spans(reader)?;
                stored
            }
            ApiKey::ReadShareGroupStateSummary => read_summary(reader, version)?,
            _ => Stored::default(),
        };
        let refused = error.map(|error| Refused::new(error, message.unwrap_or_default()));
        Ok(refused.map_or(Ok(Arc::new(stored)), Err))
    });
    let (_, partitions) = topics.ok()?.into_iter().next()?;
    partitions.into_iter().next().map(|(_, result)| result)
}

/// Reads an array of topics and their partitions. `read` decodes the fields after each partition index.
pub(super) fn read_by_topic<T>(
    reader: &mut Reader<'_>,
    mut read: impl FnMut(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<ByTopic<T>, DecodeError> {
    reader.structures(|reader| {
        let topic_id = reader.uuid()?;
        let partitions = reader.structures(|reader| Ok((reader.i32()?, read(reader)?)))?;
        Ok((topic_id, partitions))
    })
}

fn put_by_topic<T>(out: &mut Writer, topics: &ByTopic<T>, put: impl Fn(&mut Writer, &T)) {
    out.structures(topics, |out, (topic_id, partitions)| {
        out.uuid(*topic_id);
        out.structures(partitions, |out, (index, item)| {
            out.i32(*index);
            put(out, item);
        });
    });
}

fn read_summary(reader: &mut Reader<'_>, version: i16) -> Result<Stored, DecodeError> {
    let (state_epoch, leader_epoch) = (reader.i32()?, reader.i32()?);
    let mut stored = Stored::initialized(state_epoch, reader.i64()?);
    stored.summary.leader_epoch = leader_epoch;
    stored.summary.delivery_complete_count = if version >= DELIVERY_COMPLETE_COUNT_VERSION {
        reader.i32()?
    } else {
        UNSET
    };
    Ok(stored)
}

fn put_summary(out: &mut Writer, Stored { summary, .. }: &Stored, version: i16) {
    out.i32(summary.state_epoch);
    out.i32(summary.leader_epoch);
    out.i64(summary.start_offset);
    if version >= DELIVERY_COMPLETE_COUNT_VERSION {
        out.i32(summary.delivery_complete_count);
    }
}

fn read_spans(reader: &mut Reader<'_>) -> Result<Vec<Span>, DecodeError> {
    reader.structures(|reader| {
        Ok(Span {
            first: reader.i64()?,
            last: reader.i64()?,
            state: reader.i8()?,
            deliveries: reader.i16()?,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip() {
        let key = Key::parse("workers:AAAAAAAAAAAAAAAAAAAABw:3").unwrap();
        let all = [
            StateRequest::Read { leader_epoch: 4 },
            StateRequest::Write(Stored::initialized(2, 9)),
            StateRequest::Delete,
            StateRequest::Summary,
        ];
        let order = OrderId {
            source: storage::journal::GroupId {
                topic_id: Uuid::from_u128(5),
                partition: 6,
            },
            leader_epoch: 7,
            sequence: 8,
        };
        let end = EpochEnd {
            leader_epoch: 3,
            end_offset: 9,
        };
        let fenced = [
            StateRequest::Delete.strict(Some(Fence::Order(order))),
            StateRequest::Read { leader_epoch: 4 }.strict(Some(Fence::EpochEnd(end))),
        ];
        let unfenced = all
            .into_iter()
            .flat_map(|request| [request.clone(), request.strict(None)]);
        for request in unfenced.chain(fenced) {
            let ((api, version), mut frame) = (api_of(&request), BytesMut::new());
            encode_request(&mut frame, &key, &request);
            let expected = (key.group.clone(), vec![(key.topic_id, vec![(3, request)])]);
            assert_eq!(decode_request(api, version, &frame.freeze()), Ok(expected));
        }
    }
}
