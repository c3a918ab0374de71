//! Memory and time limits for connections.

use std::time::Duration;

/// Large frames are charged in steps of this size. Each step must arrive within [`Limits::frame_timeout`].
pub const FRAME_STEP: usize = 256 * 1024;

/// Frames up to this size use separate pools. Except for Produce, they are not charged while awaiting their responses.
pub const SMALL_FRAME: usize = 64 * 1024;

/// Requests above this size that may have large responses are handled one at a time.
pub const LARGE_REQUEST: usize = 16 * 1024;

/// An incomplete frame up to this size is not charged.
pub const FREE_BYTES: usize = 4 * 1024;

/// Maximum size of a decoded request relative to its frame. Large requests are charged this multiple during decoding,
/// except Produce, which is not copied.
pub const DECODED_MULTIPLE: usize = 8;

/// Reading pauses once a connection's pending small requests, other than Produce, total this many bytes.
pub const WAITING_BYTES: usize = SMALL_FRAME;

/// Minimum transfer rate: each time this many bytes arrive, the frame's timeout grows by one second.
pub const SLOWEST_BYTES_PER_SECOND: usize = 256 * 1024;

/// (Frame timeout divisor, minimum bytes per second) for a frame whose memory other connections are waiting for.
pub const CONTENDED: (u32, usize) = (6, 1024 * 1024);

/// Like [`CONTENDED`], for the one frame that may exceed the budget.
pub const OVERDRAFT: (u32, usize) = (30, 8 * 1024 * 1024);

/// While response memory is exhausted, a client with at least this many unsent bytes must read as many within each
/// [`CONTENDED`] timeout.
pub const MIN_READ_BYTES: u64 = 64 * 1024;

/// Connection limits. The defaults match those of the named settings.
#[derive(Debug, Clone)]
pub struct Limits {
    /// `socket.request.max.bytes`: largest frame.
    pub max_frame_bytes: usize,
    /// `weir.max.request.bytes`: largest frame of any API but Produce.
    pub max_request_bytes: usize,
    /// `queued.max.request.bytes`: total size of frames in flight on all connections. If it is exhausted, partially
    /// received frames may still complete, one at a time.
    pub in_flight_bytes: usize,
    /// `weir.max.pipelined.requests`: pending requests per connection before reading pauses.
    pub max_pipelined: usize,
    /// `weir.max.connection.response.bytes`: unsent response bytes in memory per connection before reading pauses.
    pub max_connection_response_bytes: u64,
    /// `weir.max.response.bytes`: unsent response bytes in memory on all connections. Above it, only connections
    /// without unsent responses are read.
    pub max_response_bytes: u64,
    /// `connections.max.idle.ms`: closes a connection without traffic or pending requests. `None` disables it.
    pub idle_timeout: Option<Duration>,
    /// `weir.frame.timeout.ms`: applies to each step of a frame and, extended in proportion to its size, to the whole
    /// frame. Time during which the broker pauses reading does not count.
    pub frame_timeout: Duration,
    /// `weir.max.cold.reads`: concurrent disk reads of ranges that are not in the page cache.
    pub cold_reads: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_frame_bytes: 100 * 1024 * 1024,
            max_request_bytes: 8 * 1024 * 1024,
            in_flight_bytes: 64 * 1024 * 1024,
            max_pipelined: 256,
            max_connection_response_bytes: 8 * 1024 * 1024,
            max_response_bytes: 64 * 1024 * 1024,
            idle_timeout: Some(Duration::from_secs(600)),
            frame_timeout: Duration::from_secs(30),
            cold_reads: 16,
        }
    }
}
