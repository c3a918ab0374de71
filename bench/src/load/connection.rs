//! A socket and the requests in flight on it.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::time::Instant;

use super::Problem;
use super::stream::{Stream, Tls};
use super::workload::{Latencies, Request, ResponseStats, Workload};

/// Length of a frame's size prefix.
const SIZE_PREFIX_BYTES: usize = 4;

/// Called for each complete response.
pub(super) type OnResponse<'a> = dyn FnMut(ResponseStats) + 'a;

/// A connection with its workload and in-flight requests.
pub(super) struct Connection {
    pub(super) stream: Stream,
    workload: Box<dyn Workload>,
    /// Whether requests follow a fixed schedule (open loop) instead of being sent as fast as possible.
    pub(super) is_paced: bool,
    max_in_flight: usize,
    correlation: i32,
    /// The scheduled send time of each in-flight request.
    due: VecDeque<Instant>,
    outgoing: VecDeque<Request>,
    /// Bytes of the first outgoing request that are already written.
    written: usize,
    size: [u8; SIZE_PREFIX_BYTES],
    size_filled: usize,
    remaining: usize,
    /// Whether the poller also waits for the socket to become writable.
    pub(super) wants_write: bool,
}

impl Connection {
    /// Opens an unpaced connection with at most `max_in_flight` outstanding requests.
    pub(super) fn open(
        server: &str,
        tls: Option<&Tls>,
        workload: Box<dyn Workload>,
        max_in_flight: usize,
    ) -> Result<Self, Problem> {
        Ok(Connection {
            stream: Stream::connect(server, tls)?,
            workload,
            is_paced: false,
            max_in_flight,
            correlation: 0,
            due: VecDeque::new(),
            outgoing: VecDeque::new(),
            written: 0,
            size: [0; SIZE_PREFIX_BYTES],
            size_filled: 0,
            remaining: 0,
            wants_write: false,
        })
    }

    /// Makes the connection send only on the pacer's schedule.
    pub(super) fn paced(mut self) -> Self {
        self.is_paced = true;
        self
    }

    /// Whether the number of in-flight requests is below the limit.
    pub(super) fn has_capacity(&self) -> bool {
        self.due.len() < self.max_in_flight
    }

    /// Queues this connection's request, if any, of a send that was scheduled for `due`.
    pub(super) fn enqueue(&mut self, due: Instant) {
        if !self.workload.prepare_send() {
            return;
        }
        self.correlation = self.correlation.wrapping_add(1);
        let request = self.workload.next_request(self.correlation, due);
        self.due.push_back(due);
        self.outgoing.push_back(request);
    }

    /// Writes until the socket would block, with one system call per request, as real clients do.
    pub(super) fn write(&mut self) -> Result<(), Problem> {
        self.stream.send_unsent()?;
        while let Some(first) = self.outgoing.front() {
            let mut slices = [IoSlice::new(first.head()), IoSlice::new(&first.payload)];
            let mut rest = &mut slices[..];
            IoSlice::advance_slices(&mut rest, self.written);
            match self.stream.write(rest) {
                Ok(0) => return Err(Problem::Closed),
                Ok(written) => self.written += written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            }
            if self.written == first.len() {
                self.written = 0;
                self.outgoing.pop_front();
            }
        }
        Ok(())
    }

    /// Whether any bytes are waiting to be written.
    pub(super) fn has_outgoing(&self) -> bool {
        !self.outgoing.is_empty() || self.stream.has_unsent()
    }

    /// Reads the available bytes, and calls `on_response` for each complete response.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        mut latencies: Option<&mut Latencies>,
        on_response: &mut OnResponse<'_>,
    ) -> Result<(), Problem> {
        loop {
            let read = match self.stream.read(buffer) {
                Ok(0) => return Err(Problem::Closed),
                Ok(read) => read,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            self.process_bytes(&buffer[..read], latencies.as_deref_mut(), on_response)?;
            if read < buffer.len() {
                return Ok(());
            }
        }
    }

    fn process_bytes(
        &mut self,
        mut bytes: &[u8],
        mut latencies: Option<&mut Latencies>,
        on_response: &mut OnResponse<'_>,
    ) -> Result<(), Problem> {
        let now = Instant::now();
        while !bytes.is_empty() {
            if self.size_filled < SIZE_PREFIX_BYTES {
                let taken = bytes.len().min(SIZE_PREFIX_BYTES - self.size_filled);
                self.size[self.size_filled..self.size_filled + taken].copy_from_slice(&bytes[..taken]);
                self.size_filled += taken;
                self.remaining = u32::from_be_bytes(self.size) as usize;
                bytes = &bytes[taken..];
                continue;
            }
            let (chunk, rest) = bytes.split_at(bytes.len().min(self.remaining));
            self.remaining -= chunk.len();
            self.workload.on_bytes(chunk);
            bytes = rest;
            if self.remaining == 0 {
                self.size_filled = 0;
                let unexpected = Problem::Unexpected("received a response without a pending request");
                let due = self.due.pop_front().ok_or(unexpected)?;
                on_response(self.workload.on_response(due, now, latencies.as_deref_mut())?);
            }
        }
        Ok(())
    }

    /// Returns the socket's pending error, if any.
    pub(super) fn take_error(&self) -> io::Result<()> {
        self.stream.socket().take_error()?.map_or(Ok(()), Err)
    }
}
