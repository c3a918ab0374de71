//! A client above its quota is not read for a while, whether it keeps the pause that it was told or not (KIP-219).
//!
//! Invariant: a connection that is muted holds nothing of the memory for requests that others wait for.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Context;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::super::service::Service;
use super::Connection;

/// A pause that is asked of a connection, until its task has seen it.
#[derive(Debug, Default)]
pub struct Muting {
    is_asked: AtomicBool,
    until: Mutex<Option<Instant>>,
}

impl Muting {
    /// No further request is taken for so long. Ask while a request is answered: the task is not woken.
    pub fn ask(&self, pause: Duration) {
        let mut until = self.until.lock();
        *until = (*until).max(Instant::now().checked_add(pause));
        self.is_asked.store(true, Relaxed);
    }

    /// Until when it was asked for since the last call.
    pub fn take(&self) -> Option<Instant> {
        if !self.is_asked.load(Relaxed) {
            return None;
        }
        let mut until = self.until.lock();
        self.is_asked.store(false, Relaxed);
        until.take()
    }
}

impl<S: Service> Connection<S> {
    /// Begins a pause that was asked for, and ends one that is over. A frame that has memory already is taken first.
    pub(super) fn poll_mute(&mut self, cx: &mut Context<'_>) {
        if self.charge.is_none()
            && let Some(until) = self.info.muting.take()
        {
            let before = self.muted.as_ref().map(|pause| pause.deadline());
            let until = before.map_or(until.into(), |before| before.max(until.into()));
            self.muted = Some(Box::pin(tokio::time::sleep_until(until)));
        }
        if let Some(pause) = &mut self.muted
            && pause.as_mut().poll(cx).is_ready()
        {
            self.muted = None;
            // A frame that had begun was not late meanwhile.
            let now = Instant::now();
            self.frame_since = self.frame_since.map(|_| now);
            self.frame_begun = now;
        }
    }
}
