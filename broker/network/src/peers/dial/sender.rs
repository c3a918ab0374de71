//! The socket to another node. Its own thread may block on the socket and the disk. While that thread is mostly idle, callers
//! send small messages themselves, without blocking.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use node::peers::{Courier, Outbox};
use parking_lot::Mutex;

use super::parts;
use crate::peers::socket::Wire;

/// A buffer that a large batch has made larger than this is given back.
const USUAL_BUFFER: usize = 4 << 20;
/// Where messages follow each other faster, the time that the thread needs to wake up is one in which more come that it takes along.
const QUIET: Duration = Duration::from_micros(200);

#[derive(Debug)]
pub(super) struct PeerSender(Mutex<Sending>);

#[derive(Debug)]
struct Sending {
    stream: Wire,
    /// Frames that were taken from the outbox, and not by the socket yet.
    buffer: BytesMut,
    /// When something was sent last.
    last: Instant,
}

impl PeerSender {
    pub(super) fn new(stream: Wire) -> Self {
        PeerSender(Mutex::new(Sending {
            stream,
            buffer: BytesMut::new(),
            last: Instant::now(),
        }))
    }

    /// Sends what was left, and some of what waits.
    pub(super) fn send(&self, outbox: &Outbox) -> io::Result<()> {
        let Sending { stream, buffer, last } = &mut *self.0.lock();
        let mut in_files = Vec::new();
        outbox.take_in_parts(buffer, &mut in_files);
        parts::send(stream, buffer, &in_files)?;
        stream.flush()?;
        buffer.clear();
        if buffer.capacity() > USUAL_BUFFER {
            *buffer = BytesMut::new();
        }
        *last = Instant::now();
        Ok(())
    }
}

impl Courier for PeerSender {
    fn carry(&self, outbox: &Outbox) -> bool {
        let now = Instant::now();
        let Some(mut sending) = self.0.try_lock().filter(|it| it.last + QUIET <= now) else {
            return false;
        };
        let Sending { stream, buffer, last } = &mut *sending;
        outbox.take_light(buffer);
        // The thread meets an error again.
        if !buffer.is_empty()
            && let Ok((taken, has_left)) = stream.try_send(buffer)
        {
            buffer.advance(taken);
            *last = now;
            return has_left && buffer.is_empty();
        }
        buffer.is_empty()
    }
}
