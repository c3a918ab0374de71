//! ApiVersions v0, Metadata v0-7 and ListOffsets v1-2. The baseline server is a single node that leads every partition.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use super::request::Header;
use super::topics::{Log, Topics};
use crate::wire::{Malformed, Put as _, Reader, begin_response, end_frame};

pub(super) const PRODUCE: i16 = 0;
pub(super) const FETCH: i16 = 1;
pub(super) const LIST_OFFSETS: i16 = 2;
pub(super) const METADATA: i16 = 3;
pub(super) const API_VERSIONS: i16 = 18;
pub(super) const CREATE_TOPICS: i16 = 19;
pub(super) const DELETE_TOPICS: i16 = 20;
pub(super) const INIT_PRODUCER_ID: i16 = 22;

const SUPPORTED_APIS: [i16; 8] = [
    PRODUCE,
    FETCH,
    LIST_OFFSETS,
    METADATA,
    API_VERSIONS,
    CREATE_TOPICS,
    DELETE_TOPICS,
    INIT_PRODUCER_ID,
];
const UNSUPPORTED_VERSION: i16 = 35;
const NODE_ID: i32 = 1;
/// The ListOffsets timestamp for the log end offset.
const LATEST: i64 = -1;
/// The ListOffsets timestamp for the log start offset.
const EARLIEST: i64 = -2;

/// Returns an API's supported versions, or an empty range. None is a flexible version.
pub(super) fn supported_versions(key: i16) -> RangeInclusive<i16> {
    match key {
        PRODUCE => 3..=7,
        FETCH => 4..=11,
        LIST_OFFSETS => 1..=2,
        METADATA => 0..=7,
        API_VERSIONS => 0..=0,
        CREATE_TOPICS => 2..=4,
        DELETE_TOPICS => 1..=3,
        INIT_PRODUCER_ID => 0..=1,
        _ => RangeInclusive::new(0, -1),
    }
}

/// Always responds in v0. A newer request gets UNSUPPORTED_VERSION, and the client retries with a listed version.
pub(super) fn api_versions(header: Header, out: &mut Vec<u8>) {
    let begin = begin_response(out, header.correlation);
    out.i16(if header.version == 0 { 0 } else { UNSUPPORTED_VERSION });
    out.count(SUPPORTED_APIS.len());
    for key in SUPPORTED_APIS {
        let versions = supported_versions(key);
        out.i16(key);
        out.i16(*versions.start());
        out.i16(*versions.end());
    }
    end_frame(out, begin, 0);
}

/// Responds with this node and the requested topics, creating missing ones.
pub(super) fn metadata(
    header: Header,
    mut request: Reader<'_>,
    address: SocketAddr,
    topics: &Topics<impl Log>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let version = header.version;
    let named = match request.nullable_array()? {
        Some(count) if count > 0 || version > 0 => (0..count)
            .map(|_| request.string().map(Box::from))
            .collect::<Result<Vec<Box<[u8]>>, _>>()?,
        _ => topics.names(),
    };
    let begin = begin_response(out, header.correlation);
    if version >= 3 {
        out.i32(0); // throttle time
    }
    out.count(1);
    out.i32(NODE_ID);
    out.string(address.ip().to_string().as_bytes());
    out.i32(i32::from(address.port()));
    if version >= 1 {
        out.i16(-1); // rack
    }
    if version >= 2 {
        out.i16(-1); // cluster id
    }
    if version >= 1 {
        out.i32(NODE_ID); // controller
    }
    out.count(named.len());
    for name in named {
        put_topic(version, &name, topics, out);
    }
    end_frame(out, begin, 0);
    Ok(())
}

fn put_topic(version: i16, name: &[u8], topics: &Topics<impl Log>, out: &mut Vec<u8>) {
    let (error, partitions) = match topics.partition_count(name) {
        Ok(partitions) => (0, partitions),
        Err(error) => (error.code(), 0),
    };
    out.i16(error);
    out.string(name);
    if version >= 1 {
        out.i8(0); // not internal
    }
    out.count(partitions);
    for index in 0..partitions {
        out.i16(0);
        out.count(index);
        out.i32(NODE_ID); // leader
        if version >= 7 {
            out.i32(0); // leader epoch
        }
        for _replicas_then_in_sync in 0..2 {
            out.count(1);
            out.i32(NODE_ID);
        }
        if version >= 5 {
            out.count(0); // offline replicas
        }
    }
}

/// Supports only the earliest and latest offsets, not lookup by timestamp.
pub(super) fn list_offsets(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics<impl Log>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let begin = begin_response(out, header.correlation);
    let _replica_id = request.i32()?;
    if header.version >= 2 {
        let _isolation_level = request.i8()?;
        out.i32(0); // throttle time
    }
    let count = request.array()?;
    out.count(count);
    for _ in 0..count {
        let topic = request.string()?;
        out.string(topic);
        let count = request.array()?;
        out.count(count);
        for _ in 0..count {
            let index = request.i32()?;
            let time = request.i64()?;
            let (error, offset) = match topics.partition(topic, index) {
                Ok(partition) if time == LATEST => (0, partition.end_offset()),
                Ok(_) if time == EARLIEST => (0, 0),
                Ok(_) => (0, -1),
                Err(error) => (error.code(), -1),
            };
            out.i32(index);
            out.i16(error);
            out.i64(-1); // timestamp
            out.i64(offset);
        }
    }
    end_frame(out, begin, 0);
    Ok(())
}
