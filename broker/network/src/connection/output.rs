//! Writes responses: bytes and the tails of logs gathered into few system calls, other file ranges by `sendfile` unless they are small
//! or encrypted.
//!
//! Invariant: parts are written completely and in order. If a file is unreadable or was truncated, the connection must
//! close, because the frame's size has already been sent.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use rustix::io::Errno;
use storage::disk::{DiskFile, read_exact_at};
use tokio::io::{AsyncWrite, Interest};
use tokio::net::TcpStream;
use weir_metrics::NetworkMetrics;
use weir_wire::{Part, Response};

use super::fault_in::{FaultIn, PendingRead};
use super::send_syscalls::{send_file, send_more};
use super::stream::{Encrypted, Stream, WRITE_BATCH};

/// Maximum parts per vectored write.
const MAX_IO_SLICES: usize = 256;

/// Bytes of tails per vectored write. They are copied just before it, so a slow client keeps no memory of them.
const MAX_GATHERED_BYTES: usize = 256 << 10;

/// A file is checked for page cache residency, and sent, in chunks of this size.
const FILE_CHUNK_BYTES: u64 = 512 * 1024;

/// Bytes copied at a time from a file that has no descriptor.
const COPY_CHUNK_BYTES: u64 = 64 * 1024;

/// Ranges up to this size are copied into a shared write, because each `sendfile` sends its own packet.
const MAX_INLINED_RANGE_BYTES: u64 = 8 * 1024;

/// File data for TLS is read at this offset. TLS copies it after a 5-byte header into page-aligned blocks, and AMD CPUs
/// copy many times slower if the destination's page offset is slightly above the source's.
const TLS_BUFFER_OFFSET: usize = 2048;

thread_local! {
    /// For file data that is copied for one write.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; TLS_BUFFER_OFFSET + MAX_GATHERED_BYTES]);
}

#[derive(Default)]
pub(super) struct Output {
    parts: VecDeque<Part>,
    /// Bytes in memory among `parts`.
    memory: u64,
    /// The first part's file is in the page cache up to this position.
    cached_to: u64,
    /// The cached descriptor of the first part's file; `Some(None)` if it has none.
    descriptor: Option<Option<Arc<OwnedFd>>>,
    reading: Option<PendingRead>,
    written: u64,
    /// The TLS stream still buffers unsent bytes.
    has_unsent: bool,
}

impl Output {
    pub(super) fn push(&mut self, response: Response) {
        for part in response.into_parts().filter(|part| !part.is_empty()) {
            match self.copy_if_small(&part).map_or(part, Part::Bytes) {
                Part::Bytes(bytes) => self.push_bytes(bytes),
                file => self.parts.push_back(file),
            }
        }
    }

    /// Copies a small, cached file range. A read error returns `None`; sending the range reports it later.
    fn copy_if_small(&self, part: &Part) -> Option<Bytes> {
        let Part::File { file, position, len } = part else {
            return None;
        };
        let is_small = *len <= MAX_INLINED_RANGE_BYTES && self.memory + len <= COPY_CHUNK_BYTES && !is_in_memory(part);
        let mut bytes =
            (is_small && file.is_resident(*position, *len as usize).ok()?).then(|| vec![0; *len as usize])?;
        read_exact_at(&**file, &mut bytes, *position).ok()?;
        Some(bytes.into())
    }

    /// Queues raw bytes that are not a Kafka frame.
    pub(super) fn push_bytes(&mut self, bytes: Bytes) {
        self.memory += bytes.len() as u64;
        self.parts.push_back(Part::Bytes(bytes));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty() && !self.has_unsent
    }

    /// Bytes in memory that wait to be written.
    pub(super) fn buffered_bytes(&self) -> u64 {
        self.memory
    }

    /// Returns the bytes written since the previous call.
    pub(super) fn take_written(&mut self) -> u64 {
        std::mem::take(&mut self.written)
    }

    /// Writes until the queue is empty (`Ready`), or the socket or disk would block.
    pub(super) fn poll_write(
        &mut self,
        stream: &mut Stream,
        fault_in: &FaultIn,
        metrics: &NetworkMetrics,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut wrote = self.poll_write_parts(stream, fault_in, metrics, cx)?;
        if let Stream::Encrypted(encrypted) = stream
            && encrypted.poll_send(cx)?.is_pending()
        {
            wrote = Poll::Pending;
        }
        self.has_unsent = !stream.is_flushed();
        wrote.map(Ok)
    }

    fn poll_write_parts(
        &mut self,
        stream: &mut Stream,
        fault_in: &FaultIn,
        metrics: &NetworkMetrics,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match self.parts.front() {
                None => return Poll::Ready(Ok(())),
                Some(part @ Part::File { file, position, len }) if !is_in_memory(part) => {
                    let (file, position, len) = (file.clone(), *position, *len);
                    ready!(self.poll_page_in(&file, position, len, fault_in, metrics, cx))?;
                    let stored = file.buffered_from().saturating_sub(position).max(1);
                    let step = len.min(self.cached_to - position).min(stored);
                    ready!(match stream {
                        Stream::Plain(socket) => self.poll_write_file(socket, file, position, step, cx),
                        Stream::Encrypted(encrypted) => self.poll_encrypt_file(encrypted, &*file, position, step, cx),
                    })?;
                }
                Some(_) => {
                    let n = ready!(self.poll_write_gathered(stream, cx))?;
                    self.advance_gathered(n);
                }
            }
        }
    }

    /// Writes the first part, and the following ones that are in memory too.
    fn poll_write_gathered(&self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let max_copied = match stream {
            Stream::Plain(socket) => ready!(socket.poll_write_ready(cx)).map(|()| MAX_GATHERED_BYTES)?,
            Stream::Encrypted(encrypted) => ready!(encrypted.poll_writable(cx)).map(|()| WRITE_BATCH)?,
        };
        SCRATCH.with_borrow_mut(|scratch| {
            let mut free = &mut scratch[TLS_BUFFER_OFFSET..][..max_copied];
            let mut slices = Vec::with_capacity(self.parts.len().min(MAX_IO_SLICES));
            let mut whole_parts = 0;
            for part in self.parts.iter().take(MAX_IO_SLICES) {
                let bytes = match part {
                    Part::Bytes(bytes) => &bytes[..],
                    Part::File { .. } if !slices.is_empty() && !is_in_memory(part) => break,
                    Part::File { file, position, len } => {
                        let copied = free.len().min(*len as usize);
                        let copy = free.split_off_mut(..copied).expect("the buffer has room");
                        read_exact_at(&**file, copy, *position)?;
                        copy
                    }
                };
                slices.push(IoSlice::new(bytes));
                if (bytes.len() as u64) < part.len() {
                    break;
                }
                whole_parts += 1;
            }
            let is_all = whole_parts == self.parts.len();
            match stream {
                Stream::Plain(socket) if is_all => Pin::new(socket).poll_write_vectored(cx, &slices),
                Stream::Plain(socket) => poll_io(socket, cx, |socket| Ok(send_more(socket, &slices)?)),
                Stream::Encrypted(encrypted) => Poll::Ready(encrypted.encrypt(&slices)),
            }
        })
    }

    fn advance_gathered(&mut self, mut n: usize) {
        self.written += n as u64;
        while let Some(part) = self.parts.front_mut().filter(|_| n > 0) {
            let taken = n.min(part.len() as usize);
            n -= taken;
            let Part::Bytes(bytes) = part else {
                self.advance_file(taken as u64);
                continue;
            };
            self.memory -= taken as u64;
            bytes.advance(taken);
            if bytes.is_empty() {
                self.parts.pop_front();
            }
        }
    }

    /// Loads the next chunk of the first part's file into the page cache.
    fn poll_page_in(
        &mut self,
        file: &Arc<dyn DiskFile>,
        position: u64,
        len: u64,
        fault_in: &FaultIn,
        metrics: &NetworkMetrics,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(reading) = &mut self.reading {
            ready!(reading.as_mut().poll(cx))?;
            self.reading = None;
        } else if self.cached_to <= position {
            let step = len.min(FILE_CHUNK_BYTES);
            self.cached_to = position + step;
            if !file.is_resident(position, step as usize).unwrap_or(false) {
                metrics.cold_reads.increment(1);
                let mut reading = fault_in.read(file.clone(), position, step);
                if let Poll::Ready(result) = reading.as_mut().poll(cx) {
                    return Poll::Ready(result);
                }
                self.reading = Some(reading);
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_file(
        &mut self,
        stream: &mut TcpStream,
        file: Arc<dyn DiskFile>,
        position: u64,
        step: u64,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.descriptor.is_none() {
            self.descriptor = Some(file.descriptor()?);
        }
        let Some(descriptor) = self.descriptor.clone().flatten() else {
            return Poll::Ready(self.copy_file_chunk(&*file, position, step));
        };
        let mut offset = position;
        let sent = ready!(poll_io(stream, cx, |stream| {
            match send_file(stream, &descriptor, &mut offset, step as usize) {
                // The filesystem does not support `sendfile`: fall back to copying.
                Err(Errno::INVAL | Errno::NOSYS) => Ok(None),
                result => Ok(Some(result?)),
            }
        }))?;
        match sent {
            None => self.descriptor = Some(None),
            Some(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            Some(n) => {
                self.written += n as u64;
                self.advance_file(n as u64);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Encrypts the next chunk of the first part's file, which is in the page cache.
    fn poll_encrypt_file(
        &mut self,
        encrypted: &mut Encrypted,
        file: &dyn DiskFile,
        position: u64,
        step: u64,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(encrypted.poll_writable(cx))?;
        let taken = SCRATCH.with_borrow_mut(|buffer| {
            let buffer = &mut buffer[TLS_BUFFER_OFFSET..][..WRITE_BATCH.min(step as usize)];
            match file.read_at(buffer, position)? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                read => encrypted.encrypt(&[IoSlice::new(&buffer[..read])]),
            }
        })?;
        self.written += taken as u64;
        self.advance_file(taken as u64);
        Poll::Ready(Ok(()))
    }

    /// Copies the next cached chunk of the first part's file, and queues it at the front.
    fn copy_file_chunk(&mut self, file: &dyn DiskFile, position: u64, step: u64) -> io::Result<()> {
        let mut buffer = vec![0; step.min(COPY_CHUNK_BYTES) as usize];
        let n = file.read_at(&mut buffer, position)?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buffer.truncate(n);
        self.advance_file(n as u64);
        self.memory += n as u64;
        self.parts.push_front(Part::Bytes(Bytes::from(buffer)));
        Ok(())
    }

    /// Advances the first part's file range by `n` bytes.
    fn advance_file(&mut self, n: u64) {
        let Some(Part::File { position, len, .. }) = self.parts.front_mut() else {
            return;
        };
        *position += n;
        *len -= n;
        if *len == 0 {
            self.parts.pop_front();
            (self.cached_to, self.descriptor, self.reading) = (0, None, None);
        }
    }
}

/// Whether a part can be read without a system call.
fn is_in_memory(part: &Part) -> bool {
    match part {
        Part::Bytes(_) => true,
        Part::File { file, position, .. } => *position >= file.buffered_from(),
    }
}

/// Retries a socket write until it succeeds, fails or would block.
fn poll_io<T>(
    stream: &TcpStream,
    cx: &mut Context<'_>,
    mut operation: impl FnMut(&TcpStream) -> io::Result<T>,
) -> Poll<io::Result<T>> {
    loop {
        ready!(stream.poll_write_ready(cx))?;
        match stream.try_io(Interest::WRITABLE, || operation(stream)) {
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            result => return Poll::Ready(result),
        }
    }
}

#[cfg(test)]
mod tests;
