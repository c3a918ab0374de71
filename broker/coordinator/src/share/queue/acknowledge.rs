//! Releases record locks: on acknowledgement, on timeout, or when the member's session closes.

use std::ops::Range;

use kafka_protocol::ResponseError;

use super::{Cause, DeliveryState, OffsetRun, Queue};
use crate::share::{Refused, Rules};

/// How a consumer acknowledges a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be redelivered.
    Release,
    /// The record cannot be processed and must not be redelivered.
    Reject,
    /// Extends the lock, because processing is still in progress (KIP-1222).
    Renew,
}

/// An acknowledgement of a range of offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<i64>,
    /// The acknowledge type for all these offsets.
    pub verdict: AcknowledgeType,
}

impl Queue {
    /// Applies all acknowledgements, or none. Those below the start offset are ignored.
    ///
    /// # Errors
    /// INVALID_RECORD_STATE if the member has not acquired a record; INVALID_REQUEST if the record was never delivered.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acks: &[Acknowledgement],
        rules: &Rules,
        now_ms: u64,
    ) -> Result<(), Refused> {
        let mut next = self.clone();
        for ack in acks.iter().filter(|ack| ack.offsets.end > self.start) {
            next.apply_acknowledgement(member, ack, rules, now_ms)?;
        }
        next.merge_and_trim_runs();
        *self = next;
        Ok(())
    }

    /// Releases all locks of a member. Returns whether it had any.
    pub fn release_all(&mut self, member_id: &str, rules: &Rules) -> bool {
        self.release_where(rules, |member, _| member == member_id)
    }

    /// The earliest time at which [`Queue::expire`] may release a lock.
    pub fn next_expiry_ms(&self) -> u64 {
        self.next_expiry_ms
    }

    /// Releases the expired locks. Returns whether there were any.
    pub fn expire(&mut self, rules: &Rules, now_ms: u64) -> bool {
        self.next_expiry_ms <= now_ms && self.release_where(rules, |_, until_ms| until_ms <= now_ms)
    }

    fn apply_acknowledgement(
        &mut self,
        sender: &str,
        ack: &Acknowledgement,
        rules: &Rules,
        now_ms: u64,
    ) -> Result<(), Refused> {
        let invalid = |message: String| Err(Refused::new(ResponseError::InvalidRecordState, message));
        if ack.offsets.end > self.end_offset() {
            let error = match self.runs.is_empty() {
                true => ResponseError::InvalidRecordState,
                false => ResponseError::InvalidRequest,
            };
            let message = format!("Offset {} has not been delivered.", ack.offsets.end - 1);
            return Err(Refused::new(error, message));
        }
        let renewed_ms = now_ms.saturating_add(rules.lock_ms.unsigned_abs().into());
        for run in self.split_runs(ack.offsets.clone()) {
            let offset = run.offsets.start;
            match (&mut run.state, ack.verdict) {
                (DeliveryState::Acquired { member, .. }, _) if &**member != sender => {
                    return invalid(format!("Offset {offset} is acquired by another member."));
                }
                (DeliveryState::Acquired { .. }, AcknowledgeType::Renew) if !rules.may_renew => {
                    return invalid("Lock renewal is disabled: share.renew.acknowledge.enable is false.".into());
                }
                (DeliveryState::Acquired { until_ms, .. }, AcknowledgeType::Renew) => *until_ms = renewed_ms,
                (DeliveryState::Acquired { .. }, AcknowledgeType::Accept) => run.state = DeliveryState::Accepted,
                (DeliveryState::Acquired { .. }, AcknowledgeType::Gap) => run.state = DeliveryState::Archived,
                (DeliveryState::Acquired { .. }, AcknowledgeType::Release) => run.release(rules),
                (DeliveryState::Acquired { .. }, AcknowledgeType::Reject) => {
                    run.archive_or_dead_letter(Cause::Rejected, rules)
                }
                _ => {
                    return invalid(format!(
                        "Offset {offset} is not acquired: its lock expired, or it was already acknowledged."
                    ));
                }
            }
        }
        match ack.verdict {
            AcknowledgeType::Renew => self.next_expiry_ms = self.next_expiry_ms.min(renewed_ms),
            _ => self.version.0 += 1,
        }
        Ok(())
    }

    fn release_where(&mut self, rules: &Rules, should_release: impl Fn(&str, u64) -> bool) -> bool {
        let mut is_changed = false;
        self.next_expiry_ms = u64::MAX;
        for run in &mut self.runs {
            match &run.state {
                DeliveryState::Acquired { member, until_ms } if should_release(member, *until_ms) => {
                    run.release(rules);
                    is_changed = true;
                }
                DeliveryState::Acquired { until_ms, .. } => self.next_expiry_ms = self.next_expiry_ms.min(*until_ms),
                _ => {}
            }
        }
        self.version.0 += u64::from(is_changed);
        self.merge_and_trim_runs();
        is_changed
    }
}

impl OffsetRun {
    fn release(&mut self, rules: &Rules) {
        match self.deliveries < rules.delivery_limit {
            true => self.state = DeliveryState::Available,
            false => self.archive_or_dead_letter(Cause::Exhausted, rules),
        }
    }

    fn archive_or_dead_letter(&mut self, cause: Cause, rules: &Rules) {
        self.state = match rules.dead_letter_topic {
            Some(_) => DeliveryState::Archiving(cause),
            None => DeliveryState::Archived,
        };
    }
}
