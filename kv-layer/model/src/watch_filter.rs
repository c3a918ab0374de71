//! Filters a table's changes by a condition.

use std::collections::HashSet;

use crate::{Change, Condition, From, Matcher, Result, Shape};

/// Memory limit for tracking which keys a watcher holds.
const MAX_TRACKED_KEY_BYTES: usize = 1 << 20;
/// Memory per tracked key in addition to the key itself, in bytes.
const KEY_OVERHEAD: usize = 48;

/// Reports a row that does not match the condition as deleted, so that applying all changes yields exactly the matching rows.
///
/// The log does not contain a row's previous value, so a deletion is reported unless the watcher is known not to have the row. That is
/// known only for a watcher that started empty, and only while it has few rows.
pub struct WatchFilter<S> {
    matcher: Matcher<S>,
    /// The keys of all rows that the watcher holds, or `None` if they are not tracked.
    keys: Option<HashSet<Box<[u8]>>>,
    bytes: usize,
}

impl<S: Shape> WatchFilter<S> {
    /// Creates a filter for a watch that starts at `from`.
    pub fn new(condition: &Condition, shape: S, from: &From) -> Self {
        WatchFilter {
            matcher: Matcher::new(condition, shape),
            keys: (*from == From::Current).then(HashSet::new),
            bytes: 0,
        }
    }

    /// Returns the event to deliver for a change, if any. A row that cannot be decoded is an error, and leaves the
    /// filter unchanged.
    pub fn pass(&mut self, change: Change) -> Result<Option<Change>> {
        let is_match = self.is_match(&change)?;
        Ok(self.filter_change(change, is_match))
    }

    /// Like [`WatchFilter::pass`], but treats a row that cannot be decoded as not matching.
    pub fn pass_skipping_invalid(&mut self, change: Change) -> Option<Change> {
        let is_match = self.is_match(&change).unwrap_or(false);
        self.filter_change(change, is_match)
    }

    fn is_match(&self, change: &Change) -> Result<bool> {
        match change {
            Change::Put(row) => Ok(self.matcher.look(&row.key, &row.value)?.is_some()),
            _ => Ok(false),
        }
    }

    fn filter_change(&mut self, change: Change, is_match: bool) -> Option<Change> {
        match change {
            Change::Put(row) if is_match => {
                self.track(&row.key);
                Some(Change::Put(row))
            }
            Change::Put(row) => self.untrack(&row.key).then_some(Change::Delete {
                key: row.key,
                revision: row.revision,
                expired: false,
            }),
            Change::Delete { ref key, .. } => self.untrack(key).then_some(change),
            Change::Restart => {
                (self.keys, self.bytes) = (Some(HashSet::new()), 0);
                Some(Change::Restart)
            }
        }
    }

    fn track(&mut self, key: &[u8]) {
        if self.keys.as_mut().is_some_and(|keys| keys.insert(key.into())) {
            self.bytes += key.len() + KEY_OVERHEAD;
        }
        if self.bytes > MAX_TRACKED_KEY_BYTES {
            self.keys = None;
        }
    }

    /// Returns whether the watcher may have held the row.
    fn untrack(&mut self, key: &[u8]) -> bool {
        let Some(keys) = &mut self.keys else { return true };
        let had = keys.remove(key);
        if had {
            self.bytes -= key.len() + KEY_OVERHEAD;
        }
        had
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::{AsStored, KeyFields, KvRow, Revision, Values};

    proptest! {
        /// The keys are long enough that a few of them exceed the tracking limit.
        #[test]
        fn applying_all_events_yields_matching_rows(writes in prop::collection::vec((0..8_u8, any::<Option<bool>>()), 0..40)) {
            let shape = AsStored::new(Values::Json, KeyFields::default());
            let mut filter = WatchFilter::new(&"on = true".parse().unwrap(), shape, &From::Current);
            let (mut table, mut copy) = (BTreeMap::new(), BTreeMap::new());
            for (number, on) in writes {
                let (key, revision) = (Bytes::from(vec![number; MAX_TRACKED_KEY_BYTES / 4]), Revision { partition: 0, offset: 0 });
                table.insert(number, on);
                let change = match on {
                    Some(on) => Change::Put(KvRow { key, value: format!(r#"{{"on":{on}}}"#).into(), revision, expires: None }),
                    None => Change::Delete { key, revision, expired: false },
                };
                match filter.pass(change).unwrap() {
                    Some(Change::Put(_)) => copy.insert(number, Some(true)),
                    Some(_) => copy.remove(&number),
                    None => None,
                };
                table.retain(|_, on| *on == Some(true));
                prop_assert_eq!(&copy, &table);
            }
        }
    }
}
