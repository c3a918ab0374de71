//! Runs the commands of blocked clients within a batch.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use tables::BatchPause;

use super::{BlockedClient, Claim, Outcome, State, Waiter, Waiters};
use crate::batch_rows::BatchRows;
use crate::blocking::{is_nothing, with_single_key};
use crate::collection::{Kind, kind_of};
use crate::commands::Handler;
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Halt, Read, Rows};

const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";
const GROUP_GONE: &str = "NOGROUP the consumer group this client was blocked on no longer exists";
const TOO_LARGE: &str = "ERR command too large for one batch; request fewer elements";

/// Serves blocked clients during one attempt of a batch.
pub struct Serving {
    waiters: Arc<Waiters>,
    /// The logical time of [`Waiters`] when the batch started.
    started: u64,
    /// If a waiter runs this batch itself: its awaited head keys and its arrival time.
    own_waiter: Option<(Vec<Bytes>, u64)>,
    /// How many of the head keys written by the batch have been processed.
    processed_heads: usize,
    /// The batch could not serve every waiter, so the rest must recheck their keys.
    is_incomplete: bool,
    claims: Vec<Claim>,
    reply_bytes: usize,
}

impl Serving {
    /// Call this before the batch starts.
    pub fn new(waiters: &Arc<Waiters>) -> Self {
        Serving {
            waiters: waiters.clone(),
            started: waiters.clock.load(SeqCst),
            own_waiter: None,
            processed_heads: 0,
            is_incomplete: false,
            claims: Vec::new(),
            reply_bytes: 0,
        }
    }

    /// Creates the state for a batch in which `waiter` rechecks its keys. Earlier waiters are still served first.
    pub fn for_waiter(waiter: &Waiter) -> Self {
        Serving {
            own_waiter: Some((waiter.heads.clone(), waiter.arrival)),
            ..Serving::new(&waiter.waiters)
        }
    }

    /// Serves the waiters on keys that the batch has written since the last call. Returns whether the batch can take
    /// more commands. Fails if a waiter's own batch pauses before serving anyone.
    pub fn serve(&mut self, rows: &mut BatchRows<'_>, table: &str) -> Result<bool, BatchPause> {
        let own = self.own_waiter.take();
        let (heads, arrival) = own.as_ref().map_or((&[][..], None), |(heads, it)| (heads, Some(*it)));
        let mut served = heads
            .iter()
            .try_for_each(|head| self.serve_key(rows, table, head, arrival));
        // A served `BLMOVE` can write further keys.
        while served.is_ok()
            && let Some(head) = rows.effects.heads.get(self.processed_heads).cloned()
        {
            self.processed_heads += 1;
            served = self.serve_key(rows, table, &head, None);
        }
        match served {
            Err(pause) if own.is_some() && self.claims.is_empty() => return Err(pause),
            Err(_) => self.is_incomplete = true,
            Ok(()) => {}
        }
        Ok(!self.is_incomplete)
    }

    fn serve_key(
        &mut self,
        rows: &mut BatchRows<'_>,
        table: &str,
        head: &Bytes,
        own: Option<u64>,
    ) -> Result<(), BatchPause> {
        if !self.waiters.has_any(table, head) {
            return Ok(());
        }
        let kind = collection_kind_at(rows, head)?;
        // Stream reads remove no entry, so try every blocked reader. In a batch that a waiter runs itself, try no
        // reader but that waiter.
        let mut after = own.map_or(0, |own| own - 1);
        while let Some((arrival, blocked, index)) = self.waiters.next_waiter(table, head, Kind::Stream, after)
            && own.is_none_or(|own| own == arrival)
        {
            after = arrival;
            if kind == Some(Kind::Stream) || blocked.command.name == "xreadgroup" {
                self.serve_one(rows, blocked, index, kind == Some(Kind::Stream))?;
            }
        }
        let (Some(kind @ (Kind::List | Kind::Sorted)), mut after) = (kind, 0) else {
            return Ok(());
        };
        while let Some((arrival, blocked, index)) = self.waiters.next_waiter(table, head, kind, after) {
            after = arrival;
            if self.serve_one(rows, blocked, index, true)? && collection_kind_at(rows, head)?.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Runs one waiter's command, and returns whether it produced a reply.
    fn serve_one(
        &mut self,
        rows: &mut BatchRows<'_>,
        blocked: Arc<BlockedClient>,
        index: usize,
        has_type: bool,
    ) -> Result<bool, BatchPause> {
        if !rows.effects.staged.is_empty() || self.reply_bytes > MAX_BYTES {
            return Err(BatchPause::Full);
        }
        // The lock keeps the waiter from leaving, and other batches from serving it, between its command and the claim.
        let mut state = blocked.state.lock();
        if !matches!(*state, State::Waiting(_)) {
            return Ok(false);
        }
        let Some(reply) = try_blocked_command(rows, &blocked, index, has_type)? else {
            return Ok(false);
        };
        *state = State::Claimed;
        drop(state);
        self.reply_bytes += reply.len();
        self.claims.push(Claim {
            waiters: self.waiters.clone(),
            blocked,
            reply,
            outcome: Outcome::NotApplied,
        });
        Ok(true)
    }

    /// The batch is about to be appended: from now on, a claim that is dropped reports an unknown outcome.
    pub fn take_claims(&mut self) -> Vec<Claim> {
        (self.claims.iter_mut()).for_each(|claim| claim.outcome = Outcome::Unknown);
        std::mem::take(&mut self.claims)
    }

    /// Wakes the waiters on `heads` that this batch may have missed.
    pub fn wake_missed(&self, table: &str, heads: &[Bytes]) {
        if heads.is_empty() || !self.is_incomplete && self.waiters.clock.load(SeqCst) == self.started {
            return;
        }
        let queues = self.waiters.queues.read();
        let Some(queues) = queues.get(table) else { return };
        for queue in heads.chunk_by(Bytes::eq).filter_map(|same| queues.get(&same[0])) {
            for (blocked, _) in queue.values() {
                if matches!(*blocked.state.lock(), State::Waiting(since) if self.is_incomplete || since > self.started)
                {
                    blocked.notify.notify_one();
                }
            }
        }
    }
}

fn collection_kind_at(rows: &mut BatchRows<'_>, head: &Bytes) -> Result<Option<Kind>, BatchPause> {
    if head.len() > tables::MAX_KEY_BYTES {
        return Ok(None);
    }
    match rows.read(head, Read::Rests) {
        Ok(row) => Ok(row.and_then(|row| kind_of(&row.value)).map(|(kind, _)| kind)),
        Err(Halt::Pause(pause)) => Err(pause),
        Err(Halt::Error(error)) => Err(model::Error::Unavailable(error.into_owned()).into()),
    }
}

/// Runs a waiter's command on one of its keys. Returns `None` if the waiter must keep waiting.
fn try_blocked_command(
    rows: &mut BatchRows<'_>,
    blocked: &BlockedClient,
    index: usize,
    has_type: bool,
) -> Result<Option<Replies>, BatchPause> {
    let Handler::Rows(handler) = blocked.command.does else {
        unreachable!("blocking commands work on rows")
    };
    let mut reply = Replies::default();
    reply.is_3 = blocked.is_resp3;
    let done = match has_type {
        true => rows.attempt(
            handler,
            &with_single_key(blocked.command, &blocked.args, index),
            &mut reply,
        ),
        false => Err(STREAM_GONE.into()),
    };
    match done {
        Ok(()) => {}
        Err(Halt::Error(error)) if error.starts_with("NOGROUP") => reply.error(GROUP_GONE),
        Err(Halt::Error(error)) => reply.error(&error),
        Err(Halt::Pause(BatchPause::Full)) if rows.turn.bytes() == 0 => reply.error(TOO_LARGE),
        Err(Halt::Pause(pause)) => return Err(pause),
    }
    Ok((!is_nothing(reply.bytes())).then_some(reply))
}
