//! Reads a connection's request frames, charges them to the memory budget and calls their handlers.
//!
//! Invariant: memory is reserved before a large frame is read and before a complete frame is dispatched. The connection
//! is not read while it waits for memory.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use weir_metrics::Limit;
use weir_wire::{RequestHeader, versions};

use super::super::budget::{Grant, MemoryCharge, Pool};
use super::super::frames::FrameError;
use super::super::limits::{DECODED_MULTIPLE, FRAME_STEP, FREE_BYTES, SMALL_FRAME, WAITING_BYTES};
use super::super::old_clients;
use super::super::response_memory::{POLL_INTERVAL, may_have_large_response};
use super::super::service::{Outcome, Request, Service};
use super::{Connection, Ended, PendingResponse, defer_if_large, ready_response_bytes};
use crate::connection::limits::LARGE_REQUEST;

impl<S: Service> Connection<S> {
    /// Returns the limit that currently pauses reading, if any.
    pub(super) fn blocking_limit(&self) -> Option<Limit> {
        let limits = &self.shared.limits;
        if self.pending.len() >= limits.max_pipelined || self.uncharged_bytes >= WAITING_BYTES {
            Some(Limit::MaxPipelinedRequests)
        } else if self.output.buffered_bytes() + self.ready_memory >= limits.max_connection_response_bytes {
            Some(Limit::MaxConnectionResponseBytes)
        } else if self.responses.must_drain() {
            Some(Limit::MaxResponseBytes)
        } else {
            None
        }
    }

    fn record_pause(&mut self) {
        let blocking = self.blocking_limit();
        if blocking != self.paused_by
            && let Some(limit) = blocking
        {
            self.shared.metrics.limits.reached(limit);
            self.schedule_early_timeout_check();
        }
        self.paused_by = blocking;
    }

    /// Dispatches the buffered requests, or reads once if there are none.
    pub(super) fn dispatch_requests(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let mut dispatched = false;
        self.poll_mute(cx);
        while self.may_read() {
            self.paused_by = None;
            if !self.poll_budget(cx) {
                return Ok(dispatched);
            }
            let is_new = self.parked_frame.is_none();
            let complete = match self.parked_frame.take() {
                Some(frame) => Some(frame),
                None => match self.frames.next_frame() {
                    Ok(frame) => frame,
                    Err(error) => return self.reject_frame(&error).map(|()| true),
                },
            };
            match complete {
                Some(frame) if may_have_large_response(api_key(&frame)) && !self.responses.room().is_available() => {
                    self.parked_frame = Some(frame);
                    self.wait_for_response_memory(is_new);
                    return Ok(dispatched);
                }
                Some(frame) if self.awaits_earlier_request(&frame) => {
                    // The frame is complete, so stop its timeout.
                    self.step_started = None;
                    self.parked_frame = Some(frame);
                    return Ok(dispatched);
                }
                Some(frame) if self.charge_complete_frame(&frame) => {
                    self.step_started = None;
                    self.dispatch(frame);
                    self.poll_mute(cx);
                    dispatched = true;
                    if Instant::now() >= self.yield_at {
                        return Ok(true);
                    }
                }
                Some(frame) => self.parked_frame = Some(frame),
                // Send the responses before reading more.
                None if dispatched => return Ok(true),
                None => return self.read(cx),
            }
        }
        self.record_pause();
        Ok(dispatched)
    }

    /// Whether this frame must wait for an earlier request. Only produces may overtake a produce, so that later
    /// requests see its effect, as in Kafka, which handles one request per connection at a time. Nothing overtakes a
    /// deferred large request, which has not even been decoded yet, or batches that a round has declined.
    fn awaits_earlier_request(&self, frame: &Bytes) -> bool {
        let is_later = |pending: &PendingResponse| matches!(pending.outcome, Outcome::Later(_));
        let last = self.pending.back();
        last.is_some_and(|last| last.is_barrier && is_later(last))
            || self.info.sequence.lane.is_held()
            || !is_produce(frame)
                && self
                    .pending
                    .iter()
                    .any(|pending| pending.is_produce && is_later(pending))
    }

    /// Delays a request that may have a large response while its address holds too much response memory.
    fn wait_for_response_memory(&mut self, is_new: bool) {
        if is_new {
            self.shared.metrics.limits.reached(Limit::MaxResponseBytes);
        }
        // The frame is complete, so stop its timeout.
        self.step_started = None;
        self.paused_by = Some(Limit::MaxResponseBytes);
        // Poll, because releasing response memory wakes no task.
        self.timer.as_mut().reset((Instant::now() + POLL_INTERVAL).into());
    }

    /// Returns true if the connection is not waiting for request memory.
    fn poll_budget(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(wait) = &mut self.budget_wait else { return true };
        let Poll::Ready(grant) = wait.poll(cx) else {
            return false;
        };
        self.budget_wait = None;
        if let Some(charge) = &mut self.charge {
            charge.add_grant(grant);
        }
        if grant == Grant::Overdraft {
            self.schedule_early_timeout_check();
        }
        let now = Instant::now();
        self.frame_started += now.duration_since(self.wait_since);
        if self.step_started.is_some() {
            self.step_started = Some(now);
        }
        true
    }

    /// Reserves the memory needed to handle a complete frame. Returns false if it must wait.
    fn charge_complete_frame(&mut self, frame: &Bytes) -> bool {
        let budget = &self.shared.budget;
        let (len, is_produce) = (frame.len(), is_produce(frame));
        if len > SMALL_FRAME {
            let multiple = if is_produce { 1 } else { DECODED_MULTIPLE };
            let total = len.saturating_mul(multiple);
            return self.raise_frame_charge(&budget.large.clone(), total, total);
        }
        if !is_produce {
            self.charge = None;
            return true;
        }
        let pool = budget.produce.local();
        if self
            .charge
            .as_ref()
            .is_none_or(|charge| !Arc::ptr_eq(charge.pool(), pool))
        {
            let mut charge = MemoryCharge::new(pool, self.address);
            if charge.try_take(pool.max_frame_charge(len)) {
                self.charge = Some(charge);
                return true;
            }
            let mut charge = MemoryCharge::new(&budget.large, self.address);
            if charge.try_take(len) {
                self.charge = Some(charge);
                return true;
            }
        }
        self.raise_frame_charge(&pool.clone(), len, len)
    }

    /// Raises the current frame's charge to `total`; `needed` is its eventual charge. Returns false if it must wait.
    fn raise_frame_charge(&mut self, pool: &Arc<Pool>, total: usize, needed: usize) -> bool {
        let address = self.address;
        // Drop the charge that the frame had in another pool while it was incomplete.
        if self
            .charge
            .as_ref()
            .is_some_and(|charge| !Arc::ptr_eq(charge.pool(), pool))
        {
            self.charge = None;
        }
        let charge = self.charge.get_or_insert_with(|| MemoryCharge::new(pool, address));
        if charge.is_overdrawn() || charge.bytes() >= total {
            return true;
        }
        let is_large = Arc::ptr_eq(pool, &self.shared.budget.large);
        let cap = pool.max_frame_charge(needed);
        let more = match total.min(cap).saturating_sub(charge.bytes()) {
            _ if is_large && total > cap => None,
            0 => return true,
            more => Some(more),
        };
        if more.is_some_and(|more| charge.try_take(more)) {
            return true;
        }
        // If the frame has to queue, request a large part of the rest, so that it does not queue again for every step.
        let rest = cap.min(needed).saturating_sub(charge.bytes());
        self.budget_wait = charge.wait(more.map(|more| rest.min(pool.max_grant_bytes()).max(more)));
        if self.budget_wait.is_none() {
            if charge.is_overdrawn() {
                self.schedule_early_timeout_check();
            }
            return true;
        }
        self.wait_since = Instant::now();
        let metrics = &self.shared.metrics;
        metrics.network.budget_waits.increment(1);
        metrics.limits.reached(Limit::QueuedMaxRequestBytes);
        self.shared.service.on_memory_pressure();
        false
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let declared = match self.frames.declared() {
            Ok(declared) => declared,
            Err(error) => return self.reject_frame(&error).map(|()| true),
        };
        let low = self.shared.budget.arriving.is_low();
        let mut limit = if low { FREE_BYTES } else { SMALL_FRAME };
        let frame_len = declared.map_or(0, |size| 4 + size);
        if let Some(size) = declared
            && size > SMALL_FRAME
        {
            // Charge each step before reading it. Only the first read, up to SMALL_FRAME, is uncharged.
            let step_end = (self.frames.buffered() / FRAME_STEP + 1) * FRAME_STEP;
            let end = step_end.min(frame_len);
            let charged = self.charge.as_ref().map_or(0, MemoryCharge::bytes);
            if self.charge.is_none() || self.step_end != end {
                self.restart_frame_step_timer();
                self.step_end = end;
            }
            let is_charged = charged >= end || self.charge.as_ref().is_some_and(MemoryCharge::is_overdrawn);
            if !is_charged && !self.raise_frame_charge(&self.shared.budget.large.clone(), end, frame_len) {
                return Ok(true);
            }
            limit = end - self.frames.buffered();
        } else if frame_len > FREE_BYTES && self.charge.is_none() {
            self.restart_frame_step_timer();
            if !self.raise_frame_charge(&self.shared.budget.arriving.clone(), frame_len, frame_len) {
                return Ok(true);
            }
        }
        if low && declared.is_some_and(|size| size <= SMALL_FRAME) {
            limit = frame_len - self.frames.buffered();
        }
        match self.frames.poll_read(&mut self.stream, cx, declared, limit, low) {
            Poll::Pending => {
                self.is_socket_drained = true;
                if self.frames.buffered() > 0 && self.step_started.is_none() {
                    (self.step_started, self.frame_started) = (Some(self.received_at), self.received_at);
                }
                Ok(false)
            }
            Poll::Ready(Ok(0)) => {
                self.eof = true;
                Ok(true)
            }
            Poll::Ready(Ok(n)) => {
                let now = Instant::now();
                self.is_socket_drained = false;
                (self.received_at, self.active_at) = (now, now);
                if self.step_started.is_none() {
                    (self.step_started, self.frame_started) = (Some(now), now);
                }
                self.shared.metrics.network.bytes_in.increment(n as u64);
                Ok(true)
            }
            Poll::Ready(Err(error)) => Err(error.into()),
        }
    }

    /// Restarts the timeout for the next charged step of a frame.
    fn restart_frame_step_timer(&mut self) {
        let now = Instant::now();
        if self.charge.is_none() {
            self.frame_started = self.step_started.unwrap_or(now);
            self.schedule_early_timeout_check();
        }
        self.step_started = Some(now);
    }

    fn dispatch(&mut self, mut frame: Bytes) {
        assert!(
            self.incoming.has_required_identity(),
            "dispatching a request before authentication"
        );
        assert!(
            self.pending.len() < self.shared.limits.max_pipelined,
            "dispatching a request beyond the pipelining limit"
        );
        let mut charge = self.charge.take();
        self.overdraft_since = None;
        let (len, is_produce) = (frame.len(), is_produce(&frame));
        if let Some(charge) = &mut charge
            && is_produce
        {
            // The client no longer controls how long the memory is held, so it stops counting against its address.
            charge.finalize(len, false);
        }
        let received_at = self.received_at;
        let (mut is_sasl, mut api_version) = (false, 0);
        let (outcome, api) = match RequestHeader::decode(&mut frame) {
            Ok(header) => {
                old_clients::check_served(&self.shared.metrics.old_clients, &self.info, &header);
                let api = versions::position(header.api.key).unwrap_or(usize::MAX);
                api_version = header.api_version;
                let is_barrier = len > LARGE_REQUEST && may_have_large_response(header.api.key);
                let request = Request {
                    header,
                    body: frame,
                    connection: self.info.clone(),
                    received_at,
                };
                let outcome = if let Some(reason) = self.incoming.certificate_revocation() {
                    Outcome::Close(reason.into())
                } else if let Some(outcome) = self.session.as_ref().and_then(|session| session.take(&request)) {
                    is_sasl = true;
                    outcome
                } else if is_barrier {
                    let shared = self.shared.clone();
                    Outcome::large(move || shared.call(request))
                } else {
                    self.shared.call(request)
                };
                (outcome, api)
            }
            Err(error) => {
                old_clients::check_rejected(&self.shared.metrics.old_clients, &self.info, &error, frame);
                (Outcome::Close(error.to_string().into()), usize::MAX)
            }
        };
        let is_barrier = is_sasl || matches!(outcome, Outcome::Large(_));
        let outcome = defer_if_large(outcome, &self.responses);
        self.refused = matches!(outcome, Outcome::Close(_));
        let mut uncharged_bytes = 0;
        if !matches!(outcome, Outcome::Later(_)) {
            charge = None;
        } else if !is_produce {
            // After decoding, only the handler's state and slices of the frame remain.
            match &mut charge {
                Some(charge) => charge.finalize(len, true),
                None => uncharged_bytes = len,
            }
        }
        self.uncharged_bytes += uncharged_bytes;
        let response_bytes = ready_response_bytes(&outcome);
        self.ready_memory += response_bytes;
        self.responses.set(self.output.buffered_bytes() + self.ready_memory);
        self.pending.push_back(PendingResponse {
            outcome,
            api,
            api_version,
            received_at,
            charge,
            is_produce,
            is_barrier,
            uncharged_bytes,
            response_bytes,
        });
    }

    /// Queues a close after the pending responses, or hands the connection to another protocol.
    fn reject_frame(&mut self, error: &FrameError) -> Result<(), Ended> {
        if let FrameError::Foreign(foreign) = error
            && let Some(handler) = self.shared.doors.handler_for(*foreign, &self.incoming)
        {
            return Err(Ended::Elsewhere(handler));
        }
        let limit = match error {
            FrameError::Foreign(foreign) => {
                let response = foreign.answer(self.shared.admin.get().copied());
                self.close_message = response.map(Bytes::from);
                None
            }
            FrameError::Size { size, .. } => (*size > 0).then_some(Limit::SocketRequestMaxBytes),
            FrameError::Request { .. } => Some(Limit::MaxRequestBytes),
        };
        if let Some(limit) = limit {
            self.shared.metrics.limits.reached(limit);
        }
        self.refused = true;
        self.charge = None;
        self.pending.push_back(PendingResponse {
            outcome: Outcome::Close(error.to_string().into()),
            api: usize::MAX,
            api_version: 0,
            received_at: self.received_at,
            charge: None,
            is_produce: false,
            is_barrier: false,
            uncharged_bytes: 0,
            response_bytes: 0,
        });
        Ok(())
    }
}

fn is_produce(frame: &Bytes) -> bool {
    api_key(frame) == ApiKey::Produce as i16
}

/// Returns the frame's API key, or −1 if the frame is too short.
fn api_key(frame: &Bytes) -> i16 {
    frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key))
}
