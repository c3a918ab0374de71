//! ApiVersions 5: its request can name the cluster and node that the client intends to reach (KIP-1242). Its response is that of version 4.

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::reader::{DecodeError, Reader};
use crate::{EncodeError, RequestHeader, Response, request};

/// The newest version that `kafka-protocol` supports.
const MAX_CODEC_VERSION: i16 = 4;

/// The broker that a client intends to reach. A valid request has both fields or neither.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IntendedBroker {
    pub cluster_id: Option<StrBytes>,
    pub node_id: Option<i32>,
}

/// Decodes an ApiVersions request, versions 0 to 5.
pub fn decode(body: &Bytes, version: i16) -> Result<(ApiVersionsRequest, IntendedBroker), DecodeError> {
    if version <= MAX_CODEC_VERSION {
        return Ok((request::decode(body, version)?, IntendedBroker::default()));
    }
    let mut body = body.clone();
    let mut reader = Reader::new(&mut body, true);
    let request = ApiVersionsRequest::default()
        .with_client_software_name(reader.string()?)
        .with_client_software_version(reader.string()?);
    let intended = IntendedBroker {
        cluster_id: reader.nullable_string()?,
        node_id: Some(reader.i32()?).filter(|id| *id != -1),
    };
    reader.skip_tagged_fields()?;
    Ok((request, intended))
}

/// Encodes an ApiVersions response, versions 0 to 5.
pub fn encode(header: &RequestHeader, body: &ApiVersionsResponse) -> Result<Response, EncodeError> {
    Response::encode_as(header, body, header.api_version.min(MAX_CODEC_VERSION))
}
