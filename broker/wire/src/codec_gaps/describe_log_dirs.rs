//! DescribeLogDirs 5: the request is unchanged from version 4, and the response adds a cordoned flag per directory.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::reader::DecodeError;
use crate::writer::Writer;
use crate::{EncodeError, Part, RequestHeader, Response, request};

/// The newest version that `kafka-protocol` supports.
const MAX_CODEC_VERSION: i16 = 4;

/// Decodes a DescribeLogDirs request, versions 1 to 5.
pub fn decode(body: &Bytes, version: i16) -> Result<DescribeLogDirsRequest, DecodeError> {
    request::decode(body, version.min(MAX_CODEC_VERSION))
}

/// Encodes a DescribeLogDirs response, versions 1 to 5. `cordoned` has one flag per directory.
pub fn encode(
    header: &RequestHeader,
    body: &DescribeLogDirsResponse,
    cordoned: &[bool],
) -> Result<Response, EncodeError> {
    if header.api_version <= MAX_CODEC_VERSION {
        return Response::encode(header, body);
    }
    let mut out = Writer::new(BytesMut::new(), true);
    out.i32(body.throttle_time_ms);
    out.i16(body.error_code);
    out.length(body.results.len());
    for (index, result) in body.results.iter().enumerate() {
        out.i16(result.error_code);
        out.string(&result.log_dir);
        out.structures(&result.topics, |out, topic| {
            out.string(&topic.name);
            out.length(topic.partitions.len());
            for partition in &topic.partitions {
                out.i32(partition.partition_index);
                out.i64(partition.partition_size);
                out.i64(partition.offset_lag);
                out.i8(partition.is_future_key.into());
                out.tagged_fields(&partition.unknown_tagged_fields);
            }
        });
        out.i64(result.total_bytes);
        out.i64(result.usable_bytes);
        let is_cordoned = cordoned.get(index) == Some(&true);
        out.i8(is_cordoned.into());
        out.tagged_fields(&result.unknown_tagged_fields);
    }
    out.no_tagged_fields();
    Response::from_parts(header, vec![Part::Bytes(out.bytes.freeze())])
}
