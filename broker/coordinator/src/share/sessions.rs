//! Share sessions: the partitions that a member fetches from this broker, and its next request epoch.
//!
//! A session ends when the member closes it or disconnects, never by timeout. The member's records are then released.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use kafka_protocol::ResponseError;
use uuid::Uuid;

/// The epoch of the request that opens a session.
pub const OPEN: i32 = 0;
/// The epoch of the request that closes a session.
pub const CLOSE: i32 = -1;

/// A topic's id and the index of a partition.
pub type Place = (Uuid, i32);

/// The owner of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

/// The sessions of a broker, or one [shard](Sessions::new_shard) of them; `C` names a connection.
#[derive(Debug)]
pub struct Sessions<C> {
    by_member: BTreeMap<Member, Session<C>>,
    limits: Arc<Limits>,
}

/// The session and partition budgets, shared by all shards. Written only if a session opens, closes or changes its
/// number of partitions.
#[derive(Debug)]
struct Limits {
    sessions_left: AtomicUsize,
    /// Remaining partition budget of all sessions.
    partitions_left: AtomicUsize,
    /// Maximum number of partitions per session: half of the total.
    max_per_session: usize,
}

#[derive(Debug)]
struct Session<C> {
    connection: C,
    next_epoch: i32,
    /// For each partition, whether the next response must include it even without records.
    partitions: BTreeMap<Place, bool>,
}

impl<C> Sessions<C> {
    /// Creates an empty set with these limits on sessions and on their total partitions.
    pub fn new(max_sessions: usize, max_partitions: usize) -> Self {
        let limits = Limits {
            sessions_left: max_sessions.into(),
            partitions_left: max_partitions.into(),
            max_per_session: max_partitions.div_ceil(2),
        };
        Sessions {
            by_member: BTreeMap::new(),
            limits: Arc::new(limits),
        }
    }

    /// An empty set of sessions that counts against the same limits. A member must always use the same shard.
    #[must_use]
    pub fn new_shard(&self) -> Self {
        Sessions {
            by_member: BTreeMap::new(),
            limits: self.limits.clone(),
        }
    }

    /// Opens an empty session, replacing the member's previous one.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub fn open(&mut self, member: &Member, connection: C) -> Result<(), ResponseError> {
        match self.by_member.get(member) {
            // The member keeps its slot, so that another shard cannot take it in between.
            Some(replaced) => {
                _ = self
                    .limits
                    .partitions_left
                    .fetch_add(replaced.partitions.len(), Relaxed)
            }
            None if try_reserve(&self.limits.sessions_left, 1) => {}
            None => return Err(ResponseError::ShareSessionLimitReached),
        }
        let session = Session {
            connection,
            next_epoch: 1,
            partitions: BTreeMap::new(),
        };
        self.by_member.insert(member.clone(), session);
        Ok(())
    }

    /// Validates a request's session epoch, and advances or closes the session.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH.
    pub fn advance(&mut self, member: &Member, epoch: i32) -> Result<(), ResponseError> {
        match self.by_member.get_mut(member) {
            _ if epoch == OPEN => return Err(ResponseError::InvalidShareSessionEpoch),
            None => return Err(ResponseError::ShareSessionNotFound),
            Some(_) if epoch == CLOSE => self.close(member),
            Some(session) if epoch == session.next_epoch => session.next_epoch = epoch.checked_add(1).unwrap_or(1),
            Some(_) => return Err(ResponseError::InvalidShareSessionEpoch),
        }
        Ok(())
    }

    /// Updates a session's partitions and returns all of them, rotated differently each time so that none is starved.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED if a partition limit is exceeded. The session is closed.
    pub fn update(
        &mut self,
        member: &Member,
        added: impl Iterator<Item = Place>,
        forgotten: &[Place],
    ) -> Result<Vec<Place>, ResponseError> {
        let Some(session) = self.by_member.get_mut(member) else {
            return Ok(Vec::new());
        };
        let before = session.partitions.len();
        added.for_each(|key| _ = session.partitions.entry(key).or_insert(true));
        forgotten.iter().for_each(|key| _ = session.partitions.remove(key));
        let count = session.partitions.len();
        if count < before {
            self.limits.partitions_left.fetch_add(before - count, Relaxed);
        }
        if count > before
            && (count > self.limits.max_per_session || !try_reserve(&self.limits.partitions_left, count - before))
        {
            self.by_member.remove(member);
            self.limits.release(before);
            return Err(ResponseError::ShareSessionLimitReached);
        }
        let mut partitions: Vec<Place> = session.partitions.keys().copied().collect();
        // Hash the epoch: acknowledgements also advance it, so rotating by the epoch itself could always skip the same
        // partitions.
        let hash = (session.next_epoch.unsigned_abs() - 1).wrapping_mul(0x9e37_79b9) >> 8;
        let by = hash as usize % partitions.len().max(1);
        partitions.rotate_left(by);
        Ok(partitions)
    }

    /// Whether a partition is new in the member's session, or its last fetch failed.
    pub fn is_due(&self, member: &Member, key: Place) -> bool {
        self.by_member
            .get(member)
            .and_then(|session| session.partitions.get(&key))
            == Some(&true)
    }

    /// Returns whether the response must include a partition without records: it is new in the session, or this or the
    /// previous fetch failed.
    pub fn must_report(&mut self, member: &Member, key: Place, has_failed: bool) -> bool {
        let is_due = self
            .by_member
            .get_mut(member)
            .and_then(|session| session.partitions.get_mut(&key));
        is_due.is_some_and(|is_due| std::mem::replace(is_due, has_failed)) || has_failed
    }

    /// The connection by which a member has opened its session.
    pub fn connection_of(&self, member: &Member) -> Option<&C> {
        self.by_member.get(member).map(|session| &session.connection)
    }

    /// Whether a member of this group has a session.
    pub fn has_group(&self, group: &Arc<str>) -> bool {
        let (group, id) = (group.clone(), Arc::default());
        let first = Member { group, id };
        let next = self.by_member.range(&first..).next();
        next.is_some_and(|(member, _)| member.group == first.group)
    }

    /// The group of each session.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_member.keys().map(|member| &member.group)
    }

    /// Closes the sessions whose connections match `is_closed`, and returns their members.
    pub fn close_where(&mut self, is_closed: impl Fn(&C) -> bool) -> Vec<Member> {
        let closed = self
            .by_member
            .iter()
            .filter(|(_, session)| is_closed(&session.connection));
        let closed: Vec<Member> = closed.map(|(member, _)| member.clone()).collect();
        closed.iter().for_each(|member| self.close(member));
        closed
    }

    pub fn is_empty(&self) -> bool {
        self.by_member.is_empty()
    }

    fn close(&mut self, member: &Member) {
        if let Some(session) = self.by_member.remove(member) {
            self.limits.release(session.partitions.len());
        }
    }
}

impl Limits {
    /// Returns a closed session's slot and partitions to the budget.
    fn release(&self, partitions: usize) {
        self.sessions_left.fetch_add(1, Relaxed);
        self.partitions_left.fetch_add(partitions, Relaxed);
    }
}

/// Subtracts `count` if that much is left.
fn try_reserve(left: &AtomicUsize, count: usize) -> bool {
    left.try_update(Relaxed, Relaxed, |left| left.checked_sub(count))
        .is_ok()
}

#[cfg(test)]
mod tests;
