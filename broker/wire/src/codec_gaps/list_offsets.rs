//! ListOffsets 11 is version 10 with one more special timestamp (−6, earliest pending upload).

use bytes::Bytes;
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::reader::DecodeError;
use crate::{EncodeError, RequestHeader, Response, request};

/// The newest version that `kafka-protocol` supports.
const MAX_CODEC_VERSION: i16 = 10;

/// Decodes a ListOffsets request, versions 1 to 11.
pub fn decode(body: &Bytes, version: i16) -> Result<ListOffsetsRequest, DecodeError> {
    request::decode(body, version.min(MAX_CODEC_VERSION))
}

/// Encodes a ListOffsets response, versions 1 to 11.
pub fn encode(header: &RequestHeader, body: &ListOffsetsResponse) -> Result<Response, EncodeError> {
    Response::encode_as(header, body, header.api_version.min(MAX_CODEC_VERSION))
}
