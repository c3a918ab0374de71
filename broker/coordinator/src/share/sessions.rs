//! Share sessions: which partitions a member reads at this broker, and which request of it comes next.
//!
//! A session ends by its member's word or with its connection, and never by time. Then what the member holds is released.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

/// The epoch of the request that opens a session.
pub const OPEN: i32 = 0;
/// And of the one that closes it.
pub const CLOSE: i32 = -1;

/// A topic's id and the index of a partition.
pub type Place = (Uuid, i32);

/// Whose a session is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The share group.
    pub group: Arc<str>,
    /// The id that it has there.
    pub id: Arc<str>,
}

/// All sessions of a broker; `C` names a connection.
#[derive(Debug)]
pub struct Sessions<C> {
    all: BTreeMap<Member, Session<C>>,
    max_sessions: usize,
    /// How many more partitions they may have.
    places_left: usize,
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
        Sessions {
            all: BTreeMap::new(),
            max_sessions,
            places_left: max_places,
            most_places: max_places.div_ceil(2),
        }
    }

    /// Opens a session without partitions, in the place of any that the member had.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub fn open(&mut self, member: &Member, connection: C) -> Result<(), ResponseError> {
        self.close(member);
        if self.all.len() >= self.max_sessions {
            return Err(ResponseError::ShareSessionLimitReached);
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
        let room = self.places_left + session.places.len();
        added.for_each(|place| _ = session.places.entry(place).or_insert(true));
        forgotten.iter().for_each(|place| _ = session.places.remove(place));
        let count = session.places.len();
        let Some(left) = room.checked_sub(count).filter(|_| count <= self.most_places) else {
            self.all.remove(member);
            self.places_left = room;
            return Err(ResponseError::ShareSessionLimitReached);
        };
        self.places_left = left;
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
        self.places_left += self.all.remove(member).map_or(0, |session| session.places.len());
    }
}
