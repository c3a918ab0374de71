//! Filters a table's changes by a condition.

use std::collections::HashSet;

use crate::{Change, Condition, From, Matcher, Result, Shape};

/// The most bytes that are spent on knowing which rows a watcher has.
const MAX_BYTES: usize = 1 << 20;
/// What a key takes there beside its own bytes.
const BYTES_A_KEY: usize = 48;

/// Reports a row that does not match the condition as deleted, so that applying all changes yields exactly the matching rows.
///
/// The log does not contain a row's previous value, so a deletion is reported unless the watcher is known not to have the row. That is
/// known only for a watcher that started empty, and only while it has few rows.
pub struct WatchFilter<S> {
    matcher: Matcher<S>,
    /// The keys of all rows that the watcher has, if they are known.
    has: Option<HashSet<Box<[u8]>>>,
    bytes: usize,
}

impl<S: Shape> WatchFilter<S> {
    /// For a watcher who begins there.
    pub fn new(condition: &Condition, shape: S, from: &From) -> Self {
        WatchFilter {
            matcher: Matcher::new(condition, shape),
            has: (*from == From::Current).then(HashSet::new),
            bytes: 0,
        }
    }

    /// What the watcher is told of a change, if anything. A row that cannot be looked at is an error, and changes nothing.
    pub fn pass(&mut self, change: Change) -> Result<Option<Change>> {
        let is_met = self.is_met(&change)?;
        Ok(self.tell(change, is_met))
    }

    /// The same where a row that cannot be looked at does not meet the condition, as in a search over HTTP.
    pub fn pass_stored(&mut self, change: Change) -> Option<Change> {
        let is_met = self.is_met(&change).unwrap_or(false);
        self.tell(change, is_met)
    }

    fn is_met(&self, change: &Change) -> Result<bool> {
        match change {
            Change::Put(row) => Ok(self.matcher.look(&row.key, &row.value)?.is_some()),
            _ => Ok(false),
        }
    }

    fn tell(&mut self, change: Change, is_met: bool) -> Option<Change> {
        match change {
            Change::Put(row) if is_met => {
                self.remember(&row.key);
                Some(Change::Put(row))
            }
            Change::Put(row) => self.forget(&row.key).then_some(Change::Delete {
                key: row.key,
                revision: row.revision,
                expired: false,
            }),
            Change::Delete { ref key, .. } => self.forget(key).then_some(change),
            Change::Restart => {
                (self.has, self.bytes) = (Some(HashSet::new()), 0);
                Some(Change::Restart)
            }
        }
    }

    fn remember(&mut self, key: &[u8]) {
        if self.has.as_mut().is_some_and(|has| has.insert(key.into())) {
            self.bytes += key.len() + BYTES_A_KEY;
        }
        if self.bytes > MAX_BYTES {
            self.has = None;
        }
    }

    /// Whether the watcher may have had the row.
    fn forget(&mut self, key: &[u8]) -> bool {
        let Some(has) = &mut self.has else { return true };
        let had = has.remove(key);
        if had {
            self.bytes -= key.len() + BYTES_A_KEY;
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
        /// Keys are so long that few are too many to be remembered.
        #[test]
        fn who_applies_all_has_the_rows_that_match(writes in prop::collection::vec((0..8_u8, any::<Option<bool>>()), 0..40)) {
            let shape = AsStored::new(Values::Json, KeyFields::default());
            let mut sieve = WatchFilter::new(&"on = true".parse().unwrap(), shape, &From::Current);
            let (mut table, mut copy) = (BTreeMap::new(), BTreeMap::new());
            for (number, on) in writes {
                let (key, revision) = (Bytes::from(vec![number; MAX_BYTES / 4]), Revision { partition: 0, offset: 0 });
                table.insert(number, on);
                let change = match on {
                    Some(on) => Change::Put(KvRow { key, value: format!(r#"{{"on":{on}}}"#).into(), revision, expires: None }),
                    None => Change::Delete { key, revision, expired: false },
                };
                match sieve.pass(change).unwrap() {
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
