//! A connection's thread handles frames in order, and flushes pending responses before it reads again. Buffers are
//! reused, so Produce and Fetch do not allocate.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use super::fetch::FileRange;
use super::topics::Topics;
use super::{admin, fetch, metadata, produce, ring, set_send_buffer};
use crate::wire::{Malformed, Reader};

/// Maximum frame size in bytes. A larger frame closes the connection.
const MAX_FRAME: usize = 64 * 1024 * 1024;
/// Initial size of the read buffer, which grows for larger frames.
const READ_BYTES: usize = 64 * 1024;
/// Size of a frame's length prefix.
const LENGTH_PREFIX: usize = 4;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// The client disconnected.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A durable write failed.
    #[error("cannot write to the ring: {0}")]
    Ring(io::Error),
    /// The request cannot be parsed.
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// A frame's length is negative or beyond the limit.
    #[error("invalid frame size: {0} bytes")]
    FrameLength(i32),
    /// The API or version is not implemented.
    #[error("unsupported API {key} version {version}")]
    Unsupported { key: i16, version: i16 },
}

/// A Kafka request header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) key: i16,
    pub(super) version: i16,
    pub(super) correlation: i32,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) stream: TcpStream,
    pub(super) topics: Arc<Topics>,
    /// Responses that are not yet sent.
    pub(super) out: Vec<u8>,
    /// The file ranges of the current fetch.
    pub(super) ranges: Vec<FileRange>,
    /// Whether the requests handled since the last socket read include a Produce.
    has_produced: bool,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, topics: Arc<Topics>) -> Result<Self, ConnectionError> {
        stream.set_nodelay(true)?;
        set_send_buffer(&stream)?;
        Ok(Self {
            stream,
            topics,
            out: Vec::with_capacity(4096),
            ranges: Vec::new(),
            has_produced: false,
        })
    }

    /// Handles requests until the client disconnects.
    pub(super) fn serve(mut self) -> Result<(), ConnectionError> {
        let (mut memory, start) = match self.topics.ring {
            // Allocate for the largest frame, because growing would lose the alignment. Unused pages cost nothing.
            Some(_) => ring::alloc_aligned(MAX_FRAME + ring::BLOCK),
            None => (vec![0; READ_BYTES], 0),
        };
        let mut filled = 0;
        loop {
            let buffer = &mut memory[start..];
            let mut begin = 0;
            let mut needed = LENGTH_PREFIX;
            while let Some(length) = buffer[begin..filled].first_chunk() {
                let length = i32::from_be_bytes(*length);
                needed = usize::try_from(length)
                    .ok()
                    .filter(|&length| length <= MAX_FRAME)
                    .ok_or(ConnectionError::FrameLength(length))?
                    + LENGTH_PREFIX;
                if filled - begin < needed {
                    break;
                }
                self.handle_request(&mut buffer[begin + LENGTH_PREFIX..begin + needed])?;
                begin += needed;
                needed = LENGTH_PREFIX;
            }
            if std::mem::take(&mut self.has_produced)
                && let Some(ring) = &self.topics.ring
            {
                ring.write(&buffer[..begin.next_multiple_of(ring::BLOCK)])
                    .map_err(ConnectionError::Ring)?;
            }
            self.flush()?;
            buffer.copy_within(begin..filled, 0);
            filled -= begin;
            if buffer.len() < needed {
                memory.resize(start + needed, 0);
            }
            match self.stream.read(&mut memory[start + filled..])? {
                0 => return Ok(()),
                read => filled += read,
            }
        }
    }

    /// Sends the buffered responses.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        if !self.out.is_empty() {
            self.stream.write_all(&self.out)?;
            self.out.clear();
        }
        Ok(())
    }

    fn handle_request(&mut self, frame: &mut [u8]) -> Result<(), ConnectionError> {
        let mut reader = Reader::new(frame);
        let header = Header {
            key: reader.i16()?,
            version: reader.i16()?,
            correlation: reader.i32()?,
        };
        if header.key == metadata::API_VERSIONS {
            metadata::api_versions(header, &mut self.out);
            return Ok(());
        }
        if !metadata::supported_versions(header.key).contains(&header.version) {
            return Err(ConnectionError::Unsupported {
                key: header.key,
                version: header.version,
            });
        }
        reader.nullable_string()?;
        self.has_produced |= header.key == metadata::PRODUCE;
        let (topics, out) = (&*self.topics, &mut self.out);
        match header.key {
            metadata::PRODUCE => produce::produce(header, reader, topics, out)?,
            metadata::FETCH if topics.ring.is_none() => fetch::fetch(header, reader, self)?,
            metadata::LIST_OFFSETS => metadata::list_offsets(header, reader, topics, out)?,
            metadata::METADATA => metadata::metadata(header, reader, self)?,
            metadata::CREATE_TOPICS => admin::create_topics(header, reader, topics, out)?,
            metadata::DELETE_TOPICS => admin::delete_topics(header, reader, topics, out)?,
            metadata::INIT_PRODUCER_ID => admin::init_producer_id(header, topics, out),
            key => {
                return Err(ConnectionError::Unsupported {
                    key,
                    version: header.version,
                });
            }
        }
        Ok(())
    }
}
