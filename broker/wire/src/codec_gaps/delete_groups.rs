//! DeleteGroups 3: its request is that of version 2, its response has an error message for each group.
//!
//! Kafka sets the message only if a plug-in fails, so here it is always null.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use kafka_protocol::protocol::Decodable;

use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;
use crate::{EncodeError, Part, RequestHeader, Response, request};

/// The newest version that `kafka-protocol` supports.
const MAX_CODEC_VERSION: i16 = 2;

/// Decodes a DeleteGroups request, versions 0 to 3.
pub fn decode(body: &Bytes, version: i16) -> Result<DeleteGroupsRequest, DecodeError> {
    request::decode(body, version.min(MAX_CODEC_VERSION))
}

/// Encodes a DeleteGroups response, versions 0 to 3.
pub fn encode(header: &RequestHeader, body: &DeleteGroupsResponse) -> Result<Response, EncodeError> {
    if header.api_version <= MAX_CODEC_VERSION {
        return Response::encode(header, body);
    }
    let mut out = Writer::new(BytesMut::new(), true);
    out.i32(body.throttle_time_ms);
    out.structures(&body.results, |out, result| {
        out.string(&result.group_id);
        out.i16(result.error_code);
        out.nullable_string(None);
    });
    out.no_tagged_fields();
    Response::from_parts(header, vec![Part::Bytes(out.bytes.freeze())])
}

/// Decodes a response body written by [`encode`]. Not for untrusted input: memory use is unbounded.
pub fn decode_response(mut body: Bytes, version: i16) -> Result<DeleteGroupsResponse, DecodeError> {
    if version <= MAX_CODEC_VERSION {
        return DeleteGroupsResponse::decode(&mut body, version).map_err(|error| DecodeError::Codec(error.to_string()));
    }
    let mut reader = Reader::new(&mut body, true);
    let mut response = DeleteGroupsResponse::default().with_throttle_time_ms(reader.i32()?);
    for _ in 0..reader.count(5)? {
        let result = DeletableGroupResult::default().with_group_id(reader.string()?.into());
        response.results.push(result.with_error_code(reader.i16()?));
        reader.nullable_string()?;
        reader.skip_tagged_fields()?;
    }
    Ok(response)
}
