//! How a lock ends: by its holder's word, by its time, or with its holder's session.

use std::ops::Range;

use kafka_protocol::ResponseError;
use storage::planted::{Bug, is_planted};

use super::{Cause, Queue, Run, State};
use crate::share::{Refused, Rules};

/// How a consumer acknowledges a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is none at this offset.
    Gap,
    /// It is done with.
    Accept,
    /// It is to be delivered again.
    Release,
    /// Nobody will be able to use it.
    Reject,
    /// It takes longer (KIP-1222).
    Renew,
}

/// An acknowledgement of a range of offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    /// Which.
    pub offsets: Range<i64>,
    /// What.
    pub verdict: AcknowledgeType,
}

impl Queue {
    /// Takes all these verdicts, or none. Those on offsets below the start are in vain, and no error.
    ///
    /// # Errors
    /// INVALID_RECORD_STATE: the member does not hold one of the records. INVALID_REQUEST: nobody ever has.
    pub fn acknowledge(
        &mut self,
        member: &str,
        all: &[Acknowledgement],
        rules: &Rules,
        now_ms: u64,
    ) -> Result<(), Refused> {
        let mut next = self.clone();
        for one in all.iter().filter(|one| one.offsets.end > self.start) {
            next.apply_acknowledgement(member, one, rules, now_ms)?;
        }
        next.tidy();
        *self = next;
        Ok(())
    }

    /// Ends the locks of a member that has gone. Whether it had any.
    pub fn release_all(&mut self, gone: &str, rules: &Rules) -> bool {
        self.release_where(rules, |member, _| member == gone)
    }

    /// When [`Queue::expire`] may have something to do.
    pub fn next_expiry_ms(&self) -> u64 {
        self.next_expiry_ms
    }

    /// Ends the locks whose time is over. Whether there were any.
    pub fn expire(&mut self, rules: &Rules, now_ms: u64) -> bool {
        self.next_expiry_ms <= now_ms && self.release_where(rules, |_, until_ms| until_ms <= now_ms)
    }

    fn apply_acknowledgement(
        &mut self,
        by: &str,
        one: &Acknowledgement,
        rules: &Rules,
        now_ms: u64,
    ) -> Result<(), Refused> {
        let not_held = |why: String| Err(Refused::new(ResponseError::InvalidRecordState, why));
        if one.offsets.end > self.end() {
            let error = match self.runs.is_empty() {
                true => ResponseError::InvalidRecordState,
                false => ResponseError::InvalidRequest,
            };
            let why = format!("Offset {} has not been delivered.", one.offsets.end - 1);
            return Err(Refused::new(error, why));
        }
        let renewed_ms = now_ms.saturating_add(rules.lock_ms.unsigned_abs().into());
        for run in self.part(one.offsets.clone()) {
            let offset = run.offsets.start;
            match (&mut run.state, one.verdict) {
                (State::Held { member, .. }, _) if &**member != by && !is_planted(Bug::VerdictOfOtherCounts) => {
                    return not_held(format!("Offset {offset} is acquired by another member."));
                }
                (State::Held { .. }, AcknowledgeType::Renew) if !rules.may_renew => {
                    return not_held("Lock renewal is disabled: share.renew.acknowledge.enable is false.".into());
                }
                (State::Held { .. }, AcknowledgeType::Renew) if is_planted(Bug::RenewalInVain) => {}
                (State::Held { until_ms, .. }, AcknowledgeType::Renew) => *until_ms = renewed_ms,
                (State::Held { .. }, AcknowledgeType::Accept) => run.state = State::Accepted,
                (State::Held { .. }, AcknowledgeType::Gap) => run.state = State::Archived,
                (State::Held { .. }, AcknowledgeType::Release) => run.release(rules),
                (State::Held { .. }, AcknowledgeType::Reject) => run.give_up(Cause::Rejected, rules),
                _ => {
                    return not_held(format!(
                        "Offset {offset} is not acquired: its lock expired, or it was already acknowledged."
                    ));
                }
            }
        }
        match one.verdict {
            AcknowledgeType::Renew => self.next_expiry_ms = self.next_expiry_ms.min(renewed_ms),
            _ => self.version.0 += 1,
        }
        Ok(())
    }

    fn release_where(&mut self, rules: &Rules, ends: impl Fn(&str, u64) -> bool) -> bool {
        let mut is_changed = false;
        self.next_expiry_ms = u64::MAX;
        for run in &mut self.runs {
            match &run.state {
                State::Held { member, until_ms } if ends(member, *until_ms) => {
                    run.release(rules);
                    is_changed = true;
                }
                State::Held { until_ms, .. } => self.next_expiry_ms = self.next_expiry_ms.min(*until_ms),
                _ => {}
            }
        }
        self.version.0 += u64::from(is_changed);
        self.tidy();
        is_changed
    }
}

impl Run {
    fn release(&mut self, rules: &Rules) {
        match self.deliveries < rules.delivery_limit {
            true => self.state = State::Available,
            false => self.give_up(Cause::Exhausted, rules),
        }
    }

    fn give_up(&mut self, cause: Cause, rules: &Rules) {
        self.state = match rules.dead_letter_topic {
            Some(_) => State::Dying(cause),
            None => State::Archived,
        };
    }
}
