//! What both floors do with a connection's bytes: split them into frames, read headers, and answer every request
//! except Produce and Fetch.

use std::io;
use std::net::TcpStream;
use std::sync::Once;

use super::topics::{Log, Topics};
use super::{admin, metadata};
use crate::wire::{Malformed, Reader};

/// Size of a frame's length prefix.
const LENGTH_PREFIX: usize = 4;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// The client disconnected.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The request cannot be parsed.
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// A frame's length is negative or beyond the limit.
    #[error("invalid frame size: {0} bytes")]
    FrameLength(i32),
    /// The API or version is not implemented.
    #[error("unsupported API {key} version {version}")]
    Unsupported { key: i16, version: i16 },
    /// The durable floor expects producers and consumers to have separate connections.
    #[error("a fetch follows an unacknowledged produce request")]
    FetchAfterProduce,
}

impl ConnectionError {
    /// Logs only the first protocol error in the process, because a flood of them would be costly.
    pub(super) fn log_first(&self) {
        static FIRST: Once = Once::new();
        if !matches!(self, Self::Io(_)) {
            FIRST.call_once(|| eprintln!("weir-bench floor: closed a connection: {self}"));
        }
    }
}

/// A Kafka request header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) key: i16,
    pub(super) version: i16,
    pub(super) correlation: i32,
}

impl Header {
    /// Leaves `request` at the body, except for ApiVersions, which is answered in any version.
    fn read(request: &mut Reader<'_>) -> Result<Self, ConnectionError> {
        let (key, version, correlation) = (request.i16()?, request.i16()?, request.i32()?);
        if key != metadata::API_VERSIONS {
            if !metadata::supported_versions(key).contains(&version) {
                return Err(ConnectionError::Unsupported { key, version });
            }
            let _client_id = request.nullable_string()?;
        }
        Ok(Self {
            key,
            version,
            correlation,
        })
    }
}

/// A connection's read buffer, which grows for larger frames.
#[derive(Debug)]
pub(super) struct Input {
    buffer: Vec<u8>,
    filled: usize,
    /// A larger frame closes the connection.
    max_frame: usize,
}

impl Input {
    pub(super) fn new(initial_bytes: usize, max_frame: usize) -> Self {
        Self {
            buffer: vec![0; initial_bytes],
            filled: 0,
            max_frame,
        }
    }

    /// Calls `read` once with the free space. The end of the stream is an error.
    pub(super) fn fill(&mut self, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<()> {
        match read(&mut self.buffer[self.filled..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => self.filled += count,
        }
        Ok(())
    }

    /// Passes each complete request to `handle`, and makes room for the next one.
    pub(super) fn drain(
        &mut self,
        mut handle: impl FnMut(Header, Reader<'_>) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        let mut begin = 0;
        while let Some(length) = self.buffer[begin..self.filled].first_chunk() {
            let length = i32::from_be_bytes(*length);
            let needed = usize::try_from(length)
                .ok()
                .filter(|&length| length <= self.max_frame)
                .ok_or(ConnectionError::FrameLength(length))?
                + LENGTH_PREFIX;
            if self.filled - begin < needed {
                self.buffer.resize(self.buffer.len().max(needed), 0);
                break;
            }
            let mut request = Reader::new(&mut self.buffer[begin + LENGTH_PREFIX..begin + needed]);
            handle(Header::read(&mut request)?, request)?;
            begin += needed;
        }
        if begin > 0 {
            self.buffer.copy_within(begin..self.filled, 0);
            self.filled -= begin;
        }
        Ok(())
    }
}

/// Appends the response to a request that is neither Produce nor Fetch to `out`.
pub(super) fn answer(
    header: Header,
    request: Reader<'_>,
    stream: &TcpStream,
    topics: &Topics<impl Log>,
    out: &mut Vec<u8>,
) -> Result<(), ConnectionError> {
    let Header { key, version, .. } = header;
    match key {
        metadata::API_VERSIONS => metadata::api_versions(header, out),
        metadata::LIST_OFFSETS => metadata::list_offsets(header, request, topics, out)?,
        metadata::METADATA => metadata::metadata(header, request, stream.local_addr()?, topics, out)?,
        metadata::CREATE_TOPICS => admin::create_topics(header, request, topics, out)?,
        metadata::DELETE_TOPICS => admin::delete_topics(header, request, topics, out)?,
        metadata::INIT_PRODUCER_ID => admin::init_producer_id(header, topics, out),
        _ => return Err(ConnectionError::Unsupported { key, version }),
    }
    Ok(())
}
