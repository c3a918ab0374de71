//! A connection of the durable floor. Responses leave in request order: those from a Produce on are held until its commit
//! has finished, and a request that follows a waiting fetch ends the wait.

use std::io::{self, IoSlice, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use rustix::net::{RecvFlags, recv};

use super::commit::Committer;
use super::partition::Partition;
use crate::floor::fetch::{LogRange, build_response, send_file};
use crate::floor::metadata::{FETCH, PRODUCE};
use crate::floor::produce::produce;
use crate::floor::request::{ConnectionError, Header, Input, answer};
use crate::floor::topics::Topics;
use crate::wire::Reader;

/// Initial size of the read buffer.
const READ_BYTES: usize = 1 << 20;

pub(super) struct Connection {
    input: Input,
    output: Output,
}

struct Output {
    stream: TcpStream,
    /// Responses that are not yet sent.
    out: Vec<u8>,
    /// Bytes of `out` that the commit in flight releases.
    committing: usize,
    /// Whether a produce request has arrived since the last commit started.
    has_produced: bool,
    /// The header and arrival time of the waiting fetch.
    fetch: Option<(Header, Instant)>,
    fetch_body: Vec<u8>,
    ranges: Vec<LogRange<Partition>>,
}

impl Connection {
    /// One call of [`Self::receive`] appends at most `max_read` bytes.
    pub(super) fn new(stream: TcpStream, max_read: usize) -> Self {
        Self {
            input: Input::new(READ_BYTES.min(max_read), max_read),
            output: Output {
                stream,
                out: Vec::new(),
                committing: 0,
                has_produced: false,
                fetch: None,
                fetch_body: Vec::new(),
                ranges: Vec::new(),
            },
        }
    }

    /// Reads once, and handles the requests that are complete.
    pub(super) fn receive(
        &mut self,
        topics: &Topics<Partition>,
        committer: &mut Committer,
    ) -> Result<(), ConnectionError> {
        let Self { input, output } = self;
        match input.fill(|free| Ok(recv(&output.stream, free, RecvFlags::DONTWAIT)?.0)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            filled => filled?,
        }
        input.drain(|header, request| output.handle_request(header, request, topics, committer))
    }

    /// Whether it needs a commit that has not started yet.
    pub(super) fn awaits_commit(&self) -> bool {
        self.output.has_produced
    }

    pub(super) fn on_commit_started(&mut self) {
        self.output.committing = self.output.out.len();
        self.output.has_produced = false;
    }

    /// Sends the responses that waited for the commit that has finished.
    pub(super) fn acknowledge(&mut self) -> Result<(), ConnectionError> {
        let output = &mut self.output;
        let committed = std::mem::take(&mut output.committing);
        Ok(output.send(if output.has_produced {
            committed
        } else {
            output.out.len()
        })?)
    }

    /// Answers the waiting fetch if it has enough bytes or its deadline has passed.
    pub(super) fn check_fetch(&mut self, topics: &Topics<Partition>) -> Result<(), ConnectionError> {
        self.output.answer_fetch(topics, true)
    }
}

impl Output {
    fn handle_request(
        &mut self,
        header: Header,
        request: Reader<'_>,
        topics: &Topics<Partition>,
        committer: &mut Committer,
    ) -> Result<(), ConnectionError> {
        self.answer_fetch(topics, false)?;
        let is_held = self.has_produced || self.committing > 0;
        match header.key {
            PRODUCE => {
                self.has_produced = true;
                produce(header, request, topics, &mut self.out, |log, records| {
                    committer.append(log, records)
                })?;
            }
            FETCH if is_held => return Err(ConnectionError::FetchAfterProduce),
            FETCH => {
                request.into_rest().clone_into(&mut self.fetch_body);
                self.fetch = Some((header, Instant::now()));
                self.answer_fetch(topics, true)?;
            }
            _ => {
                answer(header, request, &self.stream, topics, &mut self.out)?;
                if !is_held {
                    self.send(self.out.len())?;
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, length: usize) -> io::Result<()> {
        self.stream.write_all(&self.out[..length])?;
        self.out.drain(..length);
        Ok(())
    }

    /// `out` is empty while a fetch waits, so its response is built there.
    fn answer_fetch(&mut self, topics: &Topics<Partition>, may_wait: bool) -> Result<(), ConnectionError> {
        let Some((header, arrived)) = self.fetch else {
            return Ok(());
        };
        let request = Reader::new(&mut self.fetch_body);
        let wait = build_response(header, request, topics, &mut self.out, &mut self.ranges)?;
        if !may_wait || arrived.elapsed() >= wait {
            self.fetch = None;
            self.ranges.retain(|range| range.found.length > 0);
            self.send_with_ranges()?;
        }
        self.out.clear();
        self.ranges.clear();
        Ok(())
    }

    /// One vectored send, unless a range starts before its partition's tail.
    fn send_with_ranges(&self) -> io::Result<()> {
        let tails: Vec<_> = self.ranges.iter().map(|range| range.partition.tail()).collect();
        let (mut slices, mut sent) = (Vec::with_capacity(3 * tails.len() + 1), 0);
        for (range, tail) in self.ranges.iter().zip(&tails) {
            slices.push(IoSlice::new(&self.out[sent..range.at]));
            sent = range.at;
            let (in_file, in_memory) = tail.locate(range.found.positions());
            if !in_file.is_empty() {
                send_slices(&self.stream, &mut slices)?;
                send_file(&self.stream, &range.partition.segment.file, in_file)?;
            }
            slices.extend(in_memory.map(IoSlice::new));
        }
        slices.push(IoSlice::new(&self.out[sent..]));
        send_slices(&self.stream, &mut slices)
    }
}

fn send_slices(mut stream: &TcpStream, slices: &mut Vec<IoSlice<'_>>) -> io::Result<()> {
    let mut rest = &mut slices[..];
    // This skips leading empty slices.
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        let written = stream.write_vectored(rest)?;
        IoSlice::advance_slices(&mut rest, written);
    }
    slices.clear();
    Ok(())
}
