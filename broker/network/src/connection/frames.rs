//! Splits a socket's input into size-prefixed frames.
//!
//! Invariant: memory grows with the bytes received, not with the declared size. Up to [`MAX_PREALLOCATION`] only
//! address space is reserved; above it the buffer doubles. Frames are slices of the read buffer.

use std::pin::pin;
use std::task::{Context, Poll};
use std::{io, mem};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::foreign::Foreign;
use super::limits::{FREE_BYTES, SMALL_FRAME};
use super::postgres::Opening;

/// Minimum and maximum read size outside a large frame.
const READ_SIZE_BOUNDS: (usize, usize) = (4 * 1024, SMALL_FRAME);

/// Largest frame for which the whole buffer is reserved at once.
const MAX_PREALLOCATION: usize = 4 * 1024 * 1024;

const MAX_IDLE_BUFFER: usize = 32 * 1024;

/// Why a frame was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The bytes belong to another protocol.
    #[error("{}", .0.at_kafka_port())]
    Foreign(Foreign),
    /// The size is negative or above the maximum frame size.
    #[error("frame size {size} is outside the range 0 to {limit} (socket.request.max.bytes)")]
    Size { size: i32, limit: usize },
    /// A request other than Produce exceeds its size limit.
    #[error("a request of {size} bytes for API key {key} is larger than {limit} (weir.max.request.bytes)")]
    Request { key: i16, size: usize, limit: usize },
}

/// The read buffer of one connection.
#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    /// No frame has been received yet, so the client may be using another protocol.
    is_new: bool,
    max_frame: usize,
    max_request: usize,
    read_size: usize,
    short_reads: u8,
    /// Size of the previous frame if it was large; used to preallocate for the next.
    last_large_frame_size: usize,
    /// Upper bound on the size of the allocation behind `buffer`.
    allocated: usize,
}

impl FrameReader {
    /// `max_frame` limits all frames and `max_request` those other than Produce, in bytes.
    pub fn new(max_frame: usize, max_request: usize) -> Self {
        let read_size = READ_SIZE_BOUNDS.0;
        Self {
            buffer: BytesMut::new(),
            is_new: true,
            max_frame,
            max_request,
            read_size,
            short_reads: 0,
            last_large_frame_size: 0,
            allocated: 0,
        }
    }

    /// Replaces the limits given to [`FrameReader::new`].
    pub(super) fn set_limits(&mut self, max_frame: usize, max_request: usize) {
        (self.max_frame, self.max_request) = (max_frame, max_request);
    }

    /// Returns the next complete frame, without its size prefix.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(size) = self.declared()? else { return Ok(None) };
        if self.buffer.len() < 4 + size {
            return Ok(None);
        }
        self.last_large_frame_size = if size > SMALL_FRAME {
            size.min(MAX_PREALLOCATION)
        } else {
            0
        };
        self.is_new = false;
        self.buffer.advance(4);
        Ok(Some(self.buffer.split_to(size).freeze()))
    }

    /// The current frame's declared size, once its prefix has arrived.
    pub fn declared(&self) -> Result<Option<usize>, FrameError> {
        let Some((size, rest)) = self.buffer.split_first_chunk() else {
            return Ok(None);
        };
        if self.is_new && Opening::of(&self.buffer).is_some() {
            return Err(FrameError::Foreign(Foreign::Postgres));
        }
        let size = i32::from_be_bytes(*size);
        let limit = self.max_frame;
        let len = usize::try_from(size)
            .ok()
            .filter(|len| *len <= limit)
            .ok_or_else(|| self.refine_protocol_error(FrameError::Size { size, limit }))?;
        if len > self.max_request
            && let Some(key) = rest.first_chunk()
        {
            let key = i16::from_be_bytes(*key);
            if key != ApiKey::Produce as i16 {
                return Err(self.refine_protocol_error(FrameError::Request {
                    key,
                    size: len,
                    limit: self.max_request,
                }));
            }
        }
        Ok(Some(len))
    }

    /// Replaces `error` with the detected protocol if this is the first frame, which gives a more useful message.
    fn refine_protocol_error(&self, error: FrameError) -> FrameError {
        let foreign = self.is_new.then(|| Foreign::of(&self.buffer)).flatten();
        foreign.map_or(error, FrameError::Foreign)
    }

    /// Bytes received of the incomplete frame, including its size prefix.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Reads at most `limit` bytes; returns 0 at EOF. `declared` comes from [`FrameReader::declared`]. With `exactly`,
    /// the buffer does not grow beyond the current frame.
    pub fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        declared: Option<usize>,
        limit: usize,
        exactly: bool,
    ) -> Poll<io::Result<usize>> {
        self.reserve(declared, exactly);
        let available = self.buffer.capacity() - self.buffer.len();
        let mut spare = (&mut self.buffer).limit(limit.min(available));
        let result = pin!(stream.read_buf(&mut spare)).poll(cx);
        match &result {
            Poll::Pending if self.allocated > MAX_IDLE_BUFFER && declared.is_none_or(|size| size <= SMALL_FRAME) => {
                self.shrink()
            }
            Poll::Ready(Ok(n)) if declared.is_none_or(|size| size <= SMALL_FRAME) => {
                self.adapt_read_size(*n, available)
            }
            _ => {}
        }
        result
    }

    /// Returns the bytes that were read but not consumed.
    pub(super) fn into_buffer(self) -> BytesMut {
        self.buffer
    }

    /// Frees the buffer if it is empty.
    pub(super) fn free_empty_buffer(&mut self) {
        if self.buffer.is_empty() {
            drop(mem::take(&mut self.buffer));
            self.allocated = 0;
        }
    }

    /// Replaces a large, nearly empty buffer with a small one. Frames sliced from it may keep the old allocation alive.
    fn shrink(&mut self) {
        if self.buffer.len() <= FREE_BYTES {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.allocated = self.buffer.len();
        }
    }

    fn reserve(&mut self, declared: Option<usize>, exactly: bool) {
        let buffered = self.buffer.len();
        let target = match declared {
            Some(size) if exactly && size <= SMALL_FRAME => 4 + size,
            Some(size) if size > SMALL_FRAME => {
                let frame_len = 4 + size;
                if frame_len <= MAX_PREALLOCATION {
                    frame_len
                } else {
                    (2 * buffered).clamp(MAX_PREALLOCATION, frame_len)
                }
            }
            None if self.last_large_frame_size > 0 => 4 + self.last_large_frame_size,
            // Space for half a read is enough. Otherwise `reserve` reclaims the front of the buffer or reallocates.
            _ if self.buffer.capacity() - buffered >= self.read_size / 2 => return,
            _ => buffered + self.read_size,
        };
        if self.buffer.capacity() < target {
            self.buffer.reserve(target - buffered);
            self.allocated = self.allocated.max(self.buffer.capacity());
        }
    }

    /// Doubles the read size after a read fills the buffer, and halves it after several short reads.
    fn adapt_read_size(&mut self, n: usize, available: usize) {
        if n >= available {
            self.read_size = (2 * self.read_size).min(READ_SIZE_BOUNDS.1);
            self.short_reads = 0;
        } else if n < self.read_size / 4 {
            self.short_reads += 1;
            if self.short_reads == 8 {
                self.read_size = (self.read_size / 2).max(READ_SIZE_BOUNDS.0);
                self.short_reads = 0;
            }
        } else {
            self.short_reads = 0;
        }
    }
}
