//! A response as parts: bytes in memory and ranges of files.
//!
//! Invariant: the parts of a [`Response`] form one complete frame, including its 4-byte size, so a connection only has
//! to write them.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::Encodable;
use storage::disk::DiskFile;

use super::Writer;
use super::header::RequestHeader;

/// Length of a frame's size prefix.
pub(super) const SIZE_LEN: usize = 4;

/// Enough for most responses.
const INITIAL_CAPACITY: usize = 240;

/// A piece of a response.
#[derive(Debug, Clone)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A file range, sent without copying. It must stay readable and unchanged until the response is written or
    /// dropped.
    File {
        file: Arc<dyn DiskFile>,
        position: u64,
        len: u64,
    },
}

impl Part {
    /// Bytes in this part.
    pub fn len(&self) -> u64 {
        match self {
            Part::Bytes(bytes) => bytes.len() as u64,
            Part::File { len, .. } => *len,
        }
    }

    /// Whether the part has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    /// The codec rejected a value, such as a field that the version lacks.
    #[error("cannot encode the {api} version {version} response: {reason}")]
    Codec {
        /// Kafka's name of the API.
        api: &'static str,
        version: i16,
        reason: String,
    },
    /// The response exceeds the frame's signed 32-bit size.
    #[error("a response of {len} bytes does not fit into a frame")]
    TooLarge { len: u64 },
}

/// A whole response frame.
#[derive(Debug)]
pub struct Response {
    /// The size, the response header and the start of the body.
    pub head: Bytes,
    /// The remaining parts of the body.
    pub rest: Vec<Part>,
    pub(crate) failed: bool,
}

impl Response {
    /// Encodes `body` as the response to the request with this header.
    pub fn encode(header: &RequestHeader, body: &impl Encodable) -> Result<Self, EncodeError> {
        Self::encode_as(header, body, header.api_version)
    }

    /// Like [`Response::encode`], with an explicit body version, for an unsupported version of ApiVersions.
    pub fn encode_as(header: &RequestHeader, body: &impl Encodable, version: i16) -> Result<Self, EncodeError> {
        let mut bytes = Self::begin(header);
        encode_into(&mut bytes, header, body, version)?;
        Self::finish(bytes, Vec::new())
    }

    /// Builds a frame from the response header and these body parts.
    pub fn from_parts(header: &RequestHeader, body: Vec<Part>) -> Result<Self, EncodeError> {
        Self::finish(Self::begin(header), body)
    }

    /// Wraps a complete frame, including its size, such as one encoded by another broker.
    pub fn whole(frame: Bytes) -> Self {
        Self {
            head: frame,
            rest: Vec::new(),
            failed: false,
        }
    }

    /// Starts a frame with a size placeholder and the response header.
    pub(super) fn begin(header: &RequestHeader) -> BytesMut {
        let mut bytes = BytesMut::with_capacity(INITIAL_CAPACITY);
        bytes.put_i32(0);
        header.put_response_header(&mut bytes);
        bytes
    }

    /// Fills in the frame's size, which includes `rest`.
    pub(super) fn finish(mut head: BytesMut, rest: Vec<Part>) -> Result<Self, EncodeError> {
        set_size(&mut head, rest.iter().map(Part::len).sum())?;
        Ok(Self {
            head: head.freeze(),
            rest,
            failed: false,
        })
    }

    /// Marks the response as one that carries an error code at some level, for the metric of failed requests.
    #[must_use]
    pub fn failed(mut self, failed: bool) -> Self {
        self.failed = failed;
        self
    }

    /// Whether the response has an error code at any level.
    pub fn has_failed(&self) -> bool {
        self.failed
    }

    /// Bytes of the whole frame.
    pub fn len(&self) -> u64 {
        self.head.len() as u64 + self.rest.iter().map(Part::len).sum::<u64>()
    }

    /// Always false, because a frame has a size and a header.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// The parts in order, the size at the front of the first.
    pub fn into_parts(self) -> impl Iterator<Item = Part> {
        std::iter::once(Part::Bytes(self.head)).chain(self.rest)
    }
}

/// Encodes a response with many large items incrementally. An item's structure takes far more memory than its encoding,
/// and can be dropped after it is written.
#[derive(Debug)]
pub struct BodyWriter<'a> {
    header: &'a RequestHeader,
    /// Completed chunks.
    parts: Vec<Part>,
    last: Writer,
}

/// A new chunk starts after this many bytes, to avoid reallocating a large buffer.
const CHUNK_LEN: usize = 64 * 1024;

impl<'a> BodyWriter<'a> {
    /// Starts an empty response body. `flexible` selects the compact encoding.
    pub fn new(header: &'a RequestHeader, flexible: bool) -> Self {
        Self {
            header,
            parts: Vec::new(),
            last: Writer::new(BytesMut::new(), flexible),
        }
    }

    /// Writes fields that are not items.
    pub fn fields(&mut self) -> &mut Writer {
        &mut self.last
    }

    /// Writes an item and returns its encoded size.
    pub fn item(&mut self, item: &impl Encodable) -> Result<usize, EncodeError> {
        let before = self.last.bytes.len();
        encode_into(&mut self.last.bytes, self.header, item, self.header.api_version)?;
        let len = self.last.bytes.len() - before;
        if self.last.bytes.len() >= CHUNK_LEN {
            self.parts.push(Part::Bytes(self.last.bytes.split().freeze()));
        }
        Ok(len)
    }

    /// Completes the response.
    pub fn finish(mut self) -> Result<Response, EncodeError> {
        self.parts.push(Part::Bytes(self.last.bytes.freeze()));
        Response::from_parts(self.header, self.parts)
    }
}

fn encode_into(
    bytes: &mut BytesMut,
    header: &RequestHeader,
    body: &impl Encodable,
    version: i16,
) -> Result<(), EncodeError> {
    let codec = |reason: String| EncodeError::Codec {
        api: header.api.name,
        version,
        reason,
    };
    // Reserve once: growing a large buffer briefly holds two copies, and doubles its capacity.
    let len = body.compute_size(version).map_err(|error| codec(error.to_string()))?;
    bytes.reserve(len);
    body.encode(bytes, version).map_err(|error| codec(error.to_string()))
}

/// Writes the frame's size into the first four bytes of `head`. `more` is the length of the remaining parts.
pub(super) fn set_size(head: &mut BytesMut, more: u64) -> Result<(), EncodeError> {
    let len = (head.len() - SIZE_LEN) as u64 + more;
    let size = i32::try_from(len).map_err(|_| EncodeError::TooLarge { len })?;
    head[..SIZE_LEN].copy_from_slice(&size.to_be_bytes());
    Ok(())
}
