//! A connection's thread handles frames in order, and flushes pending responses before it reads again. Buffers are
//! reused, so Produce and Fetch do not allocate. A fetch of one partition blocks on it; a fetch of several polls them
//! every few milliseconds.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::net::{SendFlags, send};

use super::fetch::{LogRange, build_response, send_file};
use super::partition::Partition;
use super::produce::produce;
use super::request::{ConnectionError, Header, Input, answer};
use super::topics::Topics;
use super::{metadata, set_send_buffer};
use crate::wire::Reader;

const MAX_FRAME: usize = 64 * 1024 * 1024;
/// Initial size of the read buffer.
const READ_BYTES: usize = 64 * 1024;
/// How often a waiting fetch of several partitions checks them.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    topics: Arc<Topics<Partition>>,
    /// Responses that are not yet sent.
    out: Vec<u8>,
    /// The file ranges of the current fetch.
    ranges: Vec<LogRange<Partition>>,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, topics: Arc<Topics<Partition>>) -> Result<Self, ConnectionError> {
        stream.set_nodelay(true)?;
        set_send_buffer(&stream)?;
        Ok(Self {
            stream,
            topics,
            out: Vec::with_capacity(4096),
            ranges: Vec::new(),
        })
    }

    /// Handles requests until the client disconnects, which is an error too.
    pub(super) fn serve(mut self) -> Result<(), ConnectionError> {
        let mut input = Input::new(READ_BYTES, MAX_FRAME);
        loop {
            input.fill(|free| self.stream.read(free))?;
            input.drain(|header, request| self.handle_request(header, request))?;
            self.flush()?;
        }
    }

    fn handle_request(&mut self, header: Header, request: Reader<'_>) -> Result<(), ConnectionError> {
        let (topics, out) = (&*self.topics, &mut self.out);
        match header.key {
            metadata::PRODUCE => Ok(produce(header, request, topics, out, |log, records| {
                log.append(records)
            })?),
            metadata::FETCH => self.fetch(header, request.into_rest()),
            _ => answer(header, request, &self.stream, topics, out),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.out)?;
        self.out.clear();
        Ok(())
    }

    /// Waits for `min_bytes` or the deadline, then responds.
    fn fetch(&mut self, header: Header, body: &mut [u8]) -> Result<(), ConnectionError> {
        // Flush earlier responses first: this fetch may block, and its response takes the whole buffer.
        self.flush()?;
        let begun = Instant::now();
        loop {
            let wait = build_response(header, Reader::new(body), &self.topics, &mut self.out, &mut self.ranges)?;
            let (deadline, now) = (begun + wait, Instant::now());
            if now >= deadline {
                return Ok(self.send_with_ranges()?);
            }
            let until = match self.ranges.len() {
                1 => deadline,
                _ => deadline.min(now + POLL_INTERVAL),
            };
            let first = &self.ranges[0];
            first.partition.wait_past(first.found.end_offset, until);
        }
    }

    /// Sends `out` with the file ranges inserted. Copying small ranges into `out` instead would save no system call and
    /// cost more CPU.
    fn send_with_ranges(&mut self) -> io::Result<()> {
        let mut sent = 0;
        for LogRange { at, partition, found } in self.ranges.drain(..).filter(|range| range.found.length > 0) {
            while sent < at {
                sent += send(&self.stream, &self.out[sent..at], SendFlags::MORE | SendFlags::NOSIGNAL)?;
            }
            send_file(&self.stream, &partition.file, found.positions())?;
        }
        self.stream.write_all(&self.out[sent..])?;
        self.out.clear();
        Ok(())
    }
}
