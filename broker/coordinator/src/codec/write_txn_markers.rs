//! WriteTxnMarkers, versions 1 and 2. Version 2 adds the transaction version of each marker.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, WriteTxnMarkersResponse};
use storage::record_batch::Marker;

use crate::transaction::Partitions;
use crate::transaction::record::put_partitions;
use weir_wire::reader::{DecodeError, Reader};
use weir_wire::request::MAX_FIELDS;
use weir_wire::{EncodeError, RequestHeader, Response, Writer, schema};

/// The latest supported API version.
pub const NEWEST: i16 = 2;
/// The latest version that the generated codec supports. Both versions have the same response.
pub const NEWEST_OF_CODEC: i16 = 1;
/// The transaction version in which each marker bumps the producer epoch.
const TRANSACTION_V2: i8 = 2;
/// Weir's tagged field for the time of the commit or abort decision. Older releases ignore it.
const DECISION_TIME_TAG: u32 = 10_005;

/// One marker, for several partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    pub marker: Marker,
    /// Whether the transaction uses transaction version 2.
    pub bumps_epoch: bool,
    /// The time of the commit or abort decision, if sent. Used as the marker's timestamp.
    pub decided_ms: Option<i64>,
    pub partitions: Partitions,
}

pub fn decode(body: &Bytes, version: i16) -> Result<Vec<Markers>, DecodeError> {
    schema::check_request(ApiKey::WriteTxnMarkers as i16, version, body, MAX_FIELDS)?;
    let mut body = body.clone();
    let mut reader = Reader::new(&mut body, true);
    (0..reader.count(1)?)
        .map(|_| read_markers(&mut reader, version))
        .collect()
}

fn read_markers(reader: &mut Reader<'_>, version: i16) -> Result<Markers, DecodeError> {
    let (producer_id, producer_epoch, commits) = (reader.i64()?, reader.i16()?, reader.bool()?);
    let mut partitions = Partitions::new();
    for _ in 0..reader.count(1)? {
        let topic: Arc<str> = reader.string()?.as_str().into();
        for _ in 0..reader.count(4)? {
            partitions.insert((topic.clone(), reader.i32()?));
        }
        reader.skip_tagged_fields()?;
    }
    let coordinator_epoch = reader.i32()?;
    let bumps_epoch = version >= NEWEST && reader.i8()? >= TRANSACTION_V2;
    let decided = reader.tagged_field(DECISION_TIME_TAG)?;
    Ok(Markers {
        marker: Marker {
            producer_id,
            producer_epoch,
            coordinator_epoch,
            commits,
        },
        bumps_epoch,
        decided_ms: decided.and_then(|field| Some(i64::from_be_bytes(*field.first_chunk()?))),
        partitions,
    })
}

/// Appends a request of the newest version, with one marker.
pub fn encode_request(frame: &mut BytesMut, markers: &Markers) {
    let mut out = Writer::new(std::mem::take(frame), true);
    out.length(1);
    out.i64(markers.marker.producer_id);
    out.i16(markers.marker.producer_epoch);
    out.i8(markers.marker.commits.into());
    put_partitions(&mut out, &markers.partitions);
    out.i32(markers.marker.coordinator_epoch);
    out.i8(if markers.bumps_epoch { TRANSACTION_V2 } else { 0 });
    let field = |ms: i64| (DECISION_TIME_TAG as i32, Bytes::copy_from_slice(&ms.to_be_bytes()));
    out.tagged_fields(&markers.decided_ms.map(field).into_iter().collect());
    out.no_tagged_fields();
    *frame = out.bytes;
}

pub fn encode(header: &RequestHeader, body: &WriteTxnMarkersResponse) -> Result<Response, EncodeError> {
    Response::encode_as(header, body, NEWEST_OF_CODEC)
}
