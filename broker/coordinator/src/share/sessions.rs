//! Share sessions: which partitions a member reads at this broker, and which request of it comes next.
//!
//! A session ends by its member's word or with its connection, and never by time. Then what the member holds is released.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use kafka_protocol::ResponseError;
use uuid::Uuid;

/// The epoch of the request that opens a session.
pub const OPEN: i32 = 0;
/// And of the one that closes it.
pub const CLOSE: i32 = -1;

/// A topic's id and the index of a partition.
pub type Place = (Uuid, i32);

/// Whose a session is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// The share group.
    pub group: Arc<str>,
    /// The id that it has there.
    pub id: Arc<str>,
}

/// The sessions of a broker, or one [shard](Sessions::new_shard) of them; `C` names a connection.
#[derive(Debug)]
pub struct Sessions<C> {
    all: BTreeMap<Member, Session<C>>,
    limits: Arc<Limits>,
}

/// Shared by all shards. Written only if a session opens, closes or changes its number of partitions.
#[derive(Debug)]
struct Limits {
    sessions_left: AtomicUsize,
    /// How many more partitions they may have.
    places_left: AtomicUsize,
    /// And how many one may have: half of all.
    most_places: usize,
}

#[derive(Debug)]
struct Session<C> {
    connection: C,
    next_epoch: i32,
    /// For each: whether the next answer names it even without news.
    places: BTreeMap<Place, bool>,
}

impl<C> Sessions<C> {
    /// None yet, and at most so many with so many partitions in all.
    pub fn new(max_sessions: usize, max_places: usize) -> Self {
        let limits = Limits {
            sessions_left: max_sessions.into(),
            places_left: max_places.into(),
            most_places: max_places.div_ceil(2),
        };
        Sessions {
            all: BTreeMap::new(),
            limits: Arc::new(limits),
        }
    }

    /// An empty set of sessions that counts against the same limits. A member must always use the same shard.
    #[must_use]
    pub fn new_shard(&self) -> Self {
        Sessions {
            all: BTreeMap::new(),
            limits: self.limits.clone(),
        }
    }

    /// Opens a session without partitions, in the place of any that the member had.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub fn open(&mut self, member: &Member, connection: C) -> Result<(), ResponseError> {
        match self.all.get(member) {
            // The member keeps its slot, so that another shard cannot take it in between.
            Some(replaced) => _ = self.limits.places_left.fetch_add(replaced.places.len(), Relaxed),
            None if take(&self.limits.sessions_left, 1) => {}
            None => return Err(ResponseError::ShareSessionLimitReached),
        }
        let session = Session {
            connection,
            next_epoch: 1,
            places: BTreeMap::new(),
        };
        self.all.insert(member.clone(), session);
        Ok(())
    }

    /// Takes a further request of a session.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH.
    pub fn go_on(&mut self, member: &Member, epoch: i32) -> Result<(), ResponseError> {
        match self.all.get_mut(member) {
            _ if epoch == OPEN => return Err(ResponseError::InvalidShareSessionEpoch),
            None => return Err(ResponseError::ShareSessionNotFound),
            Some(_) if epoch == CLOSE => self.close(member),
            Some(session) if epoch == session.next_epoch => session.next_epoch = epoch.checked_add(1).unwrap_or(1),
            Some(_) => return Err(ResponseError::InvalidShareSessionEpoch),
        }
        Ok(())
    }

    /// Changes a session's partitions, and returns them all: each time beginning with another, so that none is left out for long.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED: there is no room for them, and the session is closed.
    pub fn update(
        &mut self,
        member: &Member,
        added: impl Iterator<Item = Place>,
        forgotten: &[Place],
    ) -> Result<Vec<Place>, ResponseError> {
        let Some(session) = self.all.get_mut(member) else {
            return Ok(Vec::new());
        };
        let before = session.places.len();
        added.for_each(|place| _ = session.places.entry(place).or_insert(true));
        forgotten.iter().for_each(|place| _ = session.places.remove(place));
        let count = session.places.len();
        if count < before {
            self.limits.places_left.fetch_add(before - count, Relaxed);
        }
        if count > before && (count > self.limits.most_places || !take(&self.limits.places_left, count - before)) {
            self.all.remove(member);
            self.limits.give_back(before);
            return Err(ResponseError::ShareSessionLimitReached);
        }
        let mut places: Vec<Place> = session.places.keys().copied().collect();
        // Not by the epoch itself: acknowledgements count too, and might skip the same ones each time.
        let turn = (session.next_epoch.unsigned_abs() - 1).wrapping_mul(0x9e37_79b9) >> 8;
        let by = turn as usize % places.len().max(1);
        places.rotate_left(by);
        Ok(places)
    }

    /// Whether a partition has yet to be fetched from, without an error, in the member's session.
    pub fn is_due(&self, member: &Member, place: Place) -> bool {
        self.all.get(member).and_then(|session| session.places.get(&place)) == Some(&true)
    }

    /// Whether an answer names a partition that has no records: one that is new in the session, has failed, or had the last time.
    pub fn tells(&mut self, member: &Member, place: Place, has_failed: bool) -> bool {
        let is_due = self
            .all
            .get_mut(member)
            .and_then(|session| session.places.get_mut(&place));
        is_due.is_some_and(|is_due| std::mem::replace(is_due, has_failed)) || has_failed
    }

    /// The connection by which a member has opened its session.
    pub fn connection_of(&self, member: &Member) -> Option<&C> {
        self.all.get(member).map(|session| &session.connection)
    }

    /// Whether a member of this group has a session.
    pub fn has_group(&self, group: &Arc<str>) -> bool {
        let (group, id) = (group.clone(), Arc::default());
        let first = Member { group, id };
        let next = self.all.range(&first..).next();
        next.is_some_and(|(member, _)| member.group == first.group)
    }

    /// The group of each session.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.all.keys().map(|member| &member.group)
    }

    /// Closes the sessions whose connections are gone, and says whose they were.
    pub fn close_where(&mut self, is_gone: impl Fn(&C) -> bool) -> Vec<Member> {
        let gone = self.all.iter().filter(|(_, session)| is_gone(&session.connection));
        let gone: Vec<Member> = gone.map(|(member, _)| member.clone()).collect();
        gone.iter().for_each(|member| self.close(member));
        gone
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn close(&mut self, member: &Member) {
        if let Some(session) = self.all.remove(member) {
            self.limits.give_back(session.places.len());
        }
    }
}

impl Limits {
    /// A session with this many partitions has ended.
    fn give_back(&self, places: usize) {
        self.sessions_left.fetch_add(1, Relaxed);
        self.places_left.fetch_add(places, Relaxed);
    }
}

/// Subtracts `count` if that much is left.
fn take(left: &AtomicUsize, count: usize) -> bool {
    left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(count))
        .is_ok()
}

#[cfg(test)]
mod tests;
