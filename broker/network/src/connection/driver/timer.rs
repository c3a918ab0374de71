//! Idle, frame and slow-reader timeouts.
//!
//! Invariant: the frame timeout stops while reading is paused, unless the client's unread responses are the cause.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use tokio::io::Interest;
use weir_metrics::Limit;

use super::super::budget::MemoryCharge;
use super::super::limits::{CONTENDED, Limits, MIN_READ_BYTES, OVERDRAFT, SLOWEST_BYTES_PER_SECOND};
use super::super::service::Service;
use super::{Connection, Ended};

impl<S: Service> Connection<S> {
    /// Returns the reason to close the connection if a timeout has expired.
    pub(super) fn poll_timer(&mut self, cx: &mut Context<'_>) -> Option<Ended> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            if self.closed_while_paused() {
                return Some(Ended::ByClient);
            }
            if self.is_slow_reader(now) {
                return Some(Ended::Unread);
            }
            if self.has_frame_timed_out(now) {
                return Some(Ended::FrameTimeout);
            }
            let limits = &self.shared.limits;
            let nothing_pending = self.pending.is_empty() && self.budget_wait.is_none();
            let inactive = now.duration_since(self.active_at);
            let is_idle = limits.idle_timeout.is_some_and(|timeout| inactive >= timeout);
            if is_idle && (nothing_pending || !self.output.is_empty()) {
                return Some(Ended::Idle);
            }
            self.frames.free_empty_buffer();
            let next = tick_interval(limits, self.frame_timeout_divisor());
            let next = match limits.idle_timeout {
                Some(timeout) if !is_idle => next.min(timeout - inactive),
                _ => next,
            };
            self.ticked_at = now;
            self.timer.as_mut().reset((now + next).into());
        }
        None
    }

    /// Whether the client reads its responses too slowly while response memory is exhausted.
    fn is_slow_reader(&mut self, now: Instant) -> bool {
        if !self.hogs_response_memory() {
            self.stalled_since = None;
            return false;
        }
        let (since, sent_before) = *self.stalled_since.get_or_insert((now, self.bytes_sent));
        if self.bytes_sent - sent_before >= MIN_READ_BYTES {
            self.stalled_since = Some((now, self.bytes_sent));
            return false;
        }
        now.duration_since(since) >= tick_interval(&self.shared.limits, CONTENDED.0)
    }

    /// Whether response memory is exhausted and this connection holds a significant amount.
    fn hogs_response_memory(&self) -> bool {
        self.responses.must_drain() && self.output.buffered_bytes() + self.ready_memory >= MIN_READ_BYTES
    }

    /// Schedules an early timer check if this client's unread responses hold memory that others need.
    pub(super) fn schedule_slow_reader_check(&mut self) {
        let now = Instant::now();
        if self.hogs_response_memory() {
            self.stalled_since.get_or_insert((now, self.bytes_sent));
            let soon = now + tick_interval(&self.shared.limits, CONTENDED.0);
            if self.timer.deadline() > soon.into() {
                self.timer.as_mut().reset(soon.into());
            }
        }
    }

    fn has_frame_timed_out(&mut self, now: Instant) -> bool {
        let timeout = self.shared.limits.frame_timeout;
        if self.budget_wait.is_some() {
            // The frame is waiting for the broker's memory budget.
            return false;
        }
        let Some(since) = self.step_started else { return false };
        let paused_by_broker = || self.charge.is_none() || !self.is_blocked_on_output();
        if !self.may_read() && paused_by_broker() {
            // The broker paused reading, so this time does not count.
            self.overdraft_since = None;
            self.step_started = Some(now);
            self.frame_started = (self.frame_started + now.duration_since(self.ticked_at)).min(now);
            return false;
        }
        let allowance = |bytes: usize, bytes_per_second: usize| {
            Duration::from_millis((bytes as u64).saturating_mul(1000) / bytes_per_second as u64)
        };
        let buffered = self.frames.buffered();
        let age = now.saturating_duration_since(self.frame_started);
        if now.duration_since(since) >= timeout || age >= timeout + allowance(buffered, SLOWEST_BYTES_PER_SECOND) {
            return true;
        }
        let Some(charge) = self.charge.as_ref().filter(|charge| charge.pool().is_contended()) else {
            self.overdraft_since = None;
            return false;
        };
        // Other connections wait for this frame's memory: apply the stricter timeout and minimum rate.
        let (divisor, rate) = CONTENDED;
        let short_timeout = timeout / divisor;
        if now.saturating_duration_since(since.max(self.received_at)) >= short_timeout
            || age >= short_timeout + allowance(buffered, rate)
        {
            return true;
        }
        if !charge.is_overdrawn() {
            return false;
        }
        let (started, received_before) = *self.overdraft_since.get_or_insert((now, buffered));
        let (divisor, rate) = OVERDRAFT;
        let time = timeout / divisor + allowance(buffered.saturating_sub(received_before), rate);
        self.is_socket_drained && now.duration_since(started) >= time
    }

    /// Whether reading is paused because the client does not read its responses.
    fn is_blocked_on_output(&self) -> bool {
        let limit = self.blocking_limit();
        !self.output.is_empty() && matches!(limit, Some(Limit::MaxConnectionResponseBytes | Limit::MaxResponseBytes))
    }

    /// Detects a disconnect while reading is paused. A half-closed connection may still have unread requests, so it
    /// counts as closed only if they are queued behind a long poll.
    fn closed_while_paused(&self) -> bool {
        if self.budget_wait.is_none() && self.paused_by.is_none() {
            return false;
        }
        let ready = pin!(self.stream.socket().ready(Interest::READABLE | Interest::WRITABLE));
        let Poll::Ready(Ok(ready)) = ready.poll(&mut Context::from_waker(Waker::noop())) else {
            return false;
        };
        let in_long_poll = self.budget_wait.is_none() && self.pending.front().is_some_and(|front| !front.is_produce);
        ready.is_read_closed() && (ready.is_write_closed() || in_long_poll)
    }

    /// The next timer interval is the frame timeout divided by this value.
    fn frame_timeout_divisor(&self) -> u32 {
        match &self.charge {
            Some(charge) if charge.is_overdrawn() => OVERDRAFT.0,
            _ if self.output.buffered_bytes() + self.ready_memory >= MIN_READ_BYTES => CONTENDED.0,
            _ if self.step_started.is_some() || self.paused_by.is_some() || self.budget_wait.is_some() => CONTENDED.0,
            _ => 1,
        }
    }

    /// Makes the timer fire earlier, because a frame that holds memory has a shorter timeout under contention.
    pub(super) fn schedule_early_timeout_check(&mut self) {
        let is_overdrawn = self.charge.as_ref().is_some_and(MemoryCharge::is_overdrawn);
        let divisor = if is_overdrawn { OVERDRAFT.0 } else { CONTENDED.0 };
        let soon = Instant::now() + tick_interval(&self.shared.limits, divisor);
        if self.timer.deadline() > soon.into() {
            self.timer.as_mut().reset(soon.into());
        }
    }
}

/// The time until a connection's next timeout check.
pub(super) fn tick_interval(limits: &Limits, divisor: u32) -> Duration {
    let tick = (limits.frame_timeout / divisor).max(Duration::from_millis(1));
    limits.idle_timeout.map_or(tick, |timeout| tick.min(timeout))
}
