//! Request and response headers.
//!
//! Invariant: decoding never panics. A request header is version 2 (tagged fields) if the request is flexible,
//! otherwise 1; the client id is never compact. A response header is version 1 if the response is flexible,
//! otherwise 0. It is always 0 for ApiVersions, whose client does not know our versions yet (KIP-511).

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;

use super::request::read_shared_string;
use super::versions::{self, ApiSpec};
use crate::{DecodeError, Reader};

#[derive(Debug, Clone)]
pub struct RequestHeader {
    pub api: &'static ApiSpec,
    /// Always a supported version, except for ApiVersions.
    pub api_version: i16,
    /// Echoed in the response.
    pub correlation_id: i32,
    /// A slice of the frame; copy it to keep it beyond the request.
    pub client_id: Option<StrBytes>,
}

/// An invalid or unsupported request header. Each closes the connection, as in Kafka.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// An API key that this release does not have.
    #[error("unknown API key {key} (version {version})")]
    UnknownApi { key: i16, version: i16 },
    /// A version that we do not serve.
    #[error("{api} version {version} is not supported (supported: {min} to {max})")]
    UnsupportedVersion {
        /// Kafka's name of the API.
        api: &'static str,
        version: i16,
        min: i16,
        max: i16,
    },
    #[error("malformed request header: {0}")]
    Malformed(#[from] DecodeError),
}

impl RequestHeader {
    /// Consumes the header from a frame without its size prefix, leaving the body.
    pub fn decode(frame: &mut Bytes) -> Result<Self, HeaderError> {
        if frame.len() < 8 {
            return Err(DecodeError::Truncated {
                needed: 8,
                left: frame.len(),
            }
            .into());
        }
        let (key, version, correlation_id) = (frame.get_i16(), frame.get_i16(), frame.get_i32());
        let api = versions::by_key(key).ok_or(HeaderError::UnknownApi { key, version })?;
        if !api.serves(version) && !api.is(ApiKey::ApiVersions) {
            let (min, max) = (api.min, api.max);
            return Err(HeaderError::UnsupportedVersion {
                api: api.name,
                version,
                min,
                max,
            });
        }
        let mut reader = Reader::new(frame, false);
        let client_id = read_shared_string(&mut reader, frame)?;
        let mut reader = Reader::new(reader.rest(), api.is_flexible(version));
        reader.skip_tagged_fields()?;
        let header_rest = frame.len() - reader.remaining();
        frame.advance(header_rest);
        Ok(Self {
            api,
            api_version: version,
            correlation_id,
            client_id,
        })
    }

    /// Appends the encoded request header, without its tagged fields.
    pub fn encode(&self, bytes: &mut BytesMut) {
        bytes.put_i16(self.api.key);
        bytes.put_i16(self.api_version);
        bytes.put_i32(self.correlation_id);
        match &self.client_id {
            None => bytes.put_i16(-1),
            Some(id) => {
                bytes.put_i16(id.len() as i16);
                bytes.put_slice(id.as_bytes());
            }
        }
        if self.is_flexible() {
            bytes.put_u8(0);
        }
    }

    /// Whether messages of this request's version are flexible.
    pub fn is_flexible(&self) -> bool {
        self.api.is_flexible(self.api_version)
    }

    /// Appends the header of the response.
    pub fn put_response_header(&self, bytes: &mut BytesMut) {
        bytes.put_i32(self.correlation_id);
        if self.is_flexible() && !self.api.is(ApiKey::ApiVersions) {
            bytes.put_u8(0);
        }
    }
}

#[cfg(test)]
mod tests;
