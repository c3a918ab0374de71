//! The LRU cache of rows. A change invalidates its row.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use model::KvRow;

/// A row is read anew after this time: so old can it be while a broken connection has not been noticed.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Rows by their keys. A key gets its place before its row is read, and a change takes the place away: so a row that was changed
/// while it was on its way is not kept.
#[derive(Debug)]
pub(super) struct Lru {
    most: usize,
    /// Nothing is kept unless changes are told.
    is_watched: bool,
    places: HashMap<Bytes, Slot>,
    /// The keys by when they were used last.
    used: BTreeMap<u64, Bytes>,
    clock: u64,
    pub(super) hits: u64,
}

#[derive(Debug)]
struct Slot {
    ticket: u64,
    used: u64,
    since: Instant,
    /// The value, or that there is no row, once it has come.
    value: Option<Option<Bytes>>,
    expires: Option<SystemTime>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Lookup {
    /// The value, or that there is no such row.
    Known(Option<Bytes>),
    /// It is to be read, and handed in with this ticket.
    Wanted(u64),
}

impl Lru {
    pub(super) fn new(most: usize) -> Self {
        Lru {
            most,
            is_watched: false,
            places: HashMap::new(),
            used: BTreeMap::new(),
            clock: 0,
            hits: 0,
        }
    }

    pub(super) fn look(&mut self, key: &[u8], now: Instant, time: SystemTime) -> Lookup {
        self.clock += 1;
        let is_good = |place: &&mut Slot| now < place.since + MAX_AGE && place.expires.is_none_or(|end| time < end);
        if let Some(place) = self.places.get_mut(key).filter(is_good) {
            let key = self.used.remove(&std::mem::replace(&mut place.used, self.clock));
            self.used.extend(key.map(|key| (self.clock, key)));
            self.hits += u64::from(place.value.is_some());
            return place.value.clone().map_or(Lookup::Wanted(place.ticket), Lookup::Known);
        }
        self.forget(key);
        if self.is_watched {
            let place = Slot {
                ticket: self.clock,
                used: self.clock,
                since: now,
                value: None,
                expires: None,
            };
            let key = Bytes::copy_from_slice(key);
            self.used.insert(self.clock, key.clone());
            self.places.insert(key, place);
        }
        if self.places.len() > self.most
            && let Some((_, oldest)) = self.used.pop_first()
        {
            self.places.remove(&oldest);
        }
        Lookup::Wanted(self.clock)
    }

    /// Takes a row that was read after its ticket was given.
    pub(super) fn hand_in(&mut self, key: &[u8], ticket: u64, row: Option<&KvRow>) {
        let is_awaited = |place: &&mut Slot| place.ticket == ticket && place.value.is_none();
        if let Some(place) = self.places.get_mut(key).filter(is_awaited) {
            // A copy, which keeps nothing else in memory that was read with it.
            place.value = Some(row.map(|row| Bytes::copy_from_slice(&row.value)));
            place.expires = row.and_then(|row| row.expires);
        }
    }

    pub(super) fn forget(&mut self, key: &[u8]) {
        if let Some(place) = self.places.remove(key) {
            self.used.remove(&place.used);
        }
    }

    /// Forgets all, and notes whether changes are told from now on.
    pub(super) fn begin_anew(&mut self, is_watched: bool) {
        self.places.clear();
        self.used.clear();
        self.is_watched = is_watched;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watched(most: usize) -> Lru {
        let mut kept = Lru::new(most);
        kept.begin_anew(true);
        kept
    }

    /// Whether it was there. It is afterwards, as no row.
    fn get(kept: &mut Lru, key: &str, now: Instant) -> bool {
        let Lookup::Wanted(ticket) = kept.look(key.as_bytes(), now, SystemTime::UNIX_EPOCH) else {
            return true;
        };
        kept.hand_in(key.as_bytes(), ticket, None);
        false
    }

    #[test]
    fn the_rows_that_were_used_last_stay_for_a_while() {
        let (mut kept, now) = (watched(2), Instant::now());
        let found = ["a", "b", "a", "c", "a", "b"].map(|key| get(&mut kept, key, now));
        assert_eq!(found, [false, false, true, false, true, false]);
        assert_eq!((kept.places.len(), kept.used.len(), kept.hits), (2, 2, 2));
        assert!(!get(&mut kept, "a", now + MAX_AGE));
    }

    #[test]
    fn a_row_that_was_changed_on_its_way_is_not_kept() {
        let (mut kept, now) = (watched(2), Instant::now());
        let Lookup::Wanted(early) = kept.look(b"a", now, SystemTime::UNIX_EPOCH) else {
            panic!("nothing is known yet");
        };
        kept.forget(b"a");
        kept.look(b"a", now, SystemTime::UNIX_EPOCH);
        kept.hand_in(b"a", early, None);
        assert!(!get(&mut kept, "a", now));
    }

    #[test]
    fn nothing_is_kept_without_a_watcher_or_room() {
        for mut kept in [Lru::new(2), watched(0)] {
            assert_eq!([(); 2].map(|()| get(&mut kept, "a", Instant::now())), [false; 2]);
        }
    }
}
