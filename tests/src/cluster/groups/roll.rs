//! What the members of one group take themselves to hold, and what must follow from that.
//!
//! A member that the coordinator has put out may not know it, and holds on. So two may hold the same; but not where the coordinator gave it
//! to the second while the first was a member. Nor may it put out one that has done everything in time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use node::metadata::image::Image;

use super::protocol::Unit;
use crate::simulation::Broken;

const ONE_OWNER: &str = "nothing is given to a member while another that is not fenced holds it";
const STAYS: &str = "a member that is in time stays in its group";

/// Orders what coordinators do as their log does: the epoch of the lead, and a number.
pub(super) type Moment = (i32, u64);

/// A group as its coordinator had it at some moment.
#[derive(Debug)]
pub(super) struct Sight {
    pub(super) moment: Moment,
    /// Another had been elected.
    pub(super) is_deposed: bool,
    /// Their epochs, by their ids.
    pub(super) members: BTreeMap<String, i32>,
}

/// What a process that runs knows of itself.
#[derive(Debug, Default)]
pub(super) struct Seat {
    pub(super) topics: Vec<&'static str>,
    /// With the group as it was when each was given.
    pub(super) holds: BTreeMap<Unit, Rc<Sight>>,
    /// It has joined, and has nothing to give up.
    pub(super) is_settled: bool,
    /// No deadline of its can have passed before this time.
    pub(super) safe_until: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Roll {
    pub(super) seats: BTreeMap<Rc<str>, Seat>,
    /// When each was given last, and to whom.
    given: BTreeMap<Unit, (Moment, Rc<str>)>,
}

impl Roll {
    /// A member begins to use what it was given.
    pub(super) fn take(&mut self, member: &Rc<str>, unit: Unit, sight: &Rc<Sight>) -> Result<(), Broken> {
        for (other, seat) in self.seats.iter().filter(|_| !unit.is_shared) {
            let Some(others) = seat.holds.get(&unit) else { continue };
            // An answer may come after later ones to others.
            let ((first, _), (second, then)) = match others.moment < sight.moment {
                true => ((other, others), (member, sight)),
                false => ((member, sight), (other, others)),
            };
            if then.members.contains_key(&**first) {
                let what = format!("{first} holds {unit:?}, and {second} got it in {then:?}");
                return Err(Broken::new(ONE_OWNER, what));
            }
        }
        if self.given.get(&unit).is_none_or(|(last, _)| *last < sight.moment) {
            self.given.insert(unit, (sight.moment, member.clone()));
        }
        let seat = self.seats.entry(member.clone()).or_default();
        seat.holds.insert(unit, sight.clone());
        Ok(())
    }

    /// A coordinator has these members now.
    pub(super) fn see(&self, sight: &Sight, now: u64) -> Result<(), Broken> {
        let mut safe = self.seats.iter().filter(|(_, seat)| seat.safe_until > now);
        match safe.find(|(id, _)| !sight.is_deposed && !sight.members.contains_key(&***id)) {
            Some((id, seat)) => Err(Broken::new(
                STAYS,
                format!("{id} has time until {}, and is not in {sight:?}", seat.safe_until),
            )),
            None => Ok(()),
        }
    }

    /// Whether another member has got what this one held from that moment on.
    pub(super) fn has_passed_on(&self, member: &str, unit: Unit, since: Moment) -> bool {
        let given = self.given.get(&unit);
        given.is_some_and(|(moment, to)| *moment > since && **to != *member)
    }

    /// Whether all are members, and every partition that some want is held by one of these, or by several where they share. Nobody holds
    /// anything else, but for standbys.
    pub(super) fn is_all_assigned(&self, image: &Image, is_shared: bool) -> bool {
        let (mut wanted, mut held) = (BTreeSet::new(), Vec::new());
        for seat in self.seats.values() {
            let mut own = BTreeSet::new();
            for topic in seat.topics.iter().filter_map(|name| image.topic(name)) {
                let indexes: Vec<i32> = (0..topic.partitions.len() as i32).collect();
                own.extend(Unit::all(topic.id, &indexes, is_shared));
            }
            let holds = || seat.holds.keys().filter(|unit| unit.is_shared == is_shared);
            if !seat.is_settled || holds().any(|unit| !own.contains(unit)) {
                return false;
            }
            held.extend(holds().copied());
            wanted.append(&mut own);
        }
        held.sort_unstable();
        held.dedup_by(|one, other| is_shared && one == other);
        held.into_iter().eq(wanted)
    }
}

impl fmt::Display for Roll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.seats.iter().try_for_each(|(id, seat)| {
            let (topics, holds) = (&seat.topics, seat.holds.keys());
            write!(
                f,
                "{id} wants {topics:?}, holds {holds:?}, settled: {}; ",
                seat.is_settled
            )
        })
    }
}
