//! The socket to another node. Its own thread may block on the socket and the disk. While that thread is mostly idle, callers
//! send small messages themselves, without blocking.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use node::peers::{InlineSender, Outbox};
use parking_lot::Mutex;

use super::parts;
use crate::peers::socket::PeerSocket;

/// The buffer is freed this often, so that it does not keep the size of the largest burst.
const BUFFER_LIFETIME: Duration = Duration::from_secs(10);
/// Messages closer together than this go through the sender thread, whose wake-up delay batches them.
const MIN_INLINE_INTERVAL: Duration = Duration::from_micros(200);

#[derive(Debug)]
pub(super) struct PeerSender(Mutex<SenderState>);

#[derive(Debug)]
struct SenderState {
    stream: PeerSocket,
    /// Frames taken from the outbox but not yet written.
    buffer: BytesMut,
    buffer_created: Instant,
    last_sent: Instant,
}

impl PeerSender {
    pub(super) fn new(stream: PeerSocket) -> Self {
        PeerSender(Mutex::new(SenderState {
            stream,
            buffer: BytesMut::new(),
            buffer_created: Instant::now(),
            last_sent: Instant::now(),
        }))
    }

    /// Sends any buffered bytes and the next messages from the outbox.
    pub(super) fn send(&self, outbox: &Outbox) -> io::Result<()> {
        let SenderState {
            stream,
            buffer,
            buffer_created,
            last_sent,
        } = &mut *self.0.lock();
        let mut slices = Vec::new();
        outbox.take_in_parts(buffer, &mut slices);
        parts::send(stream, buffer, &slices)?;
        stream.flush()?;
        buffer.clear();
        *last_sent = Instant::now();
        if *last_sent >= *buffer_created + BUFFER_LIFETIME {
            (*buffer, *buffer_created) = (BytesMut::new(), *last_sent);
        }
        Ok(())
    }
}

impl InlineSender for PeerSender {
    fn carry(&self, outbox: &Outbox) -> bool {
        let now = Instant::now();
        let Some(mut state) = self.0.try_lock().filter(|it| it.last_sent + MIN_INLINE_INTERVAL <= now) else {
            return false;
        };
        let SenderState {
            stream,
            buffer,
            last_sent,
            ..
        } = &mut *state;
        outbox.take_light(buffer);
        // Ignore errors: the sender thread will hit them too.
        if !buffer.is_empty()
            && let Ok((taken, is_flushed)) = stream.try_send(buffer)
        {
            buffer.advance(taken);
            *last_sent = now;
            return is_flushed && buffer.is_empty();
        }
        buffer.is_empty()
    }
}
