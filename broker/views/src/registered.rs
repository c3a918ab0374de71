//! Decodes source records by their registered schemas, and waits for a schema that is registered after its record.
//!
//! Invariant: a schema counts as unknown only after the registry was read later than the record.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use schemas::registry::{State, ValueError, Values};
use weir_view::{DecodeError, SourceRecord};

use super::{View, Views};

/// Shorter than the stall timeout, so that a bad record delays a view but does not make it refuse reads.
const MAX_SCHEMA_WAIT: Duration = Duration::from_secs(20);
/// Registries count their ids from 1, or from 100,001. Other ids come from bytes that only begin with a zero.
const PLAUSIBLE_IDS: std::ops::Range<i32> = 1..1 << 24;
const MAX_ABANDONED_IDS: usize = 1024;

/// One view's waits for unknown schemas. A wait covers all records that the partition had when it began, so any number
/// of bad records costs one wait.
#[derive(Default)]
pub(super) struct SchemaWaits {
    /// The end offset and the deadline of each source partition's last wait.
    partitions: HashMap<i32, (i64, Instant)>,
    /// Ids that were not registered in time.
    abandoned: HashSet<i32>,
}

impl SchemaWaits {
    fn should_wait(&mut self, id: i32, partition: i32, unread: std::ops::Range<i64>, now: Instant) -> bool {
        if !PLAUSIBLE_IDS.contains(&id) || self.abandoned.contains(&id) {
            return false;
        }
        let (end, deadline) = self.partitions.entry(partition).or_insert((unread.start, now));
        if unread.start >= *end {
            (*end, *deadline) = (unread.end, now + MAX_SCHEMA_WAIT);
        }
        if now >= *deadline && self.abandoned.len() < MAX_ABANDONED_IDS {
            self.abandoned.insert(id);
        }
        now < *deadline
    }
}

/// Decodes the records that one pull reads from one partition.
pub(super) struct SchemaReader<'a> {
    views: &'a Views,
    view: &'a View,
    partition: i32,
    end_offset: i64,
    has_refreshed: Cell<bool>,
    is_waiting: Cell<bool>,
}

impl<'a> SchemaReader<'a> {
    pub(super) fn new(views: &'a Views, view: &'a View, partition: i32, end_offset: i64) -> Self {
        SchemaReader {
            views,
            view,
            partition,
            end_offset,
            has_refreshed: Cell::new(false),
            is_waiting: Cell::new(false),
        }
    }

    /// Whether decoding has stopped at a record whose schema may still be registered.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting.get()
    }

    /// `bytes` is the key or the value of `record`. Errors omit the registry's message, because it can quote the record.
    pub(super) fn decode(&self, record: &SourceRecord<'_>, bytes: &[u8]) -> Result<Bytes, DecodeError> {
        let mut decoded = self.try_decode(record, bytes, false)?;
        let may_be_outdated = match decoded {
            Err(ValueError::Unknown { .. }) => true,
            // The key was taken for a number, but its subject may be new.
            Err(ValueError::NotFramed) => schemas::framed(bytes).is_some_and(|(id, _)| PLAUSIBLE_IDS.contains(&id)),
            _ => false,
        };
        if may_be_outdated && !self.has_refreshed.replace(true) {
            decoded = self.try_decode(record, bytes, true)?;
        }
        let should_wait = |id| {
            let mut waits = self.view.schema_waits.lock();
            waits.should_wait(id, self.partition, record.offset..self.end_offset, Instant::now())
        };
        decoded.map(Bytes::from).map_err(|error| match error {
            ValueError::Unknown { id, .. } if should_wait(id) => {
                self.is_waiting.set(true);
                DecodeError::Unavailable("the record's schema is not registered yet".to_owned())
            }
            ValueError::Unknown { .. } | ValueError::Unparsed(..) => {
                DecodeError::Invalid("the record's schema is not registered".to_owned())
            }
            _ => DecodeError::Invalid("the record does not match a registered schema".to_owned()),
        })
    }

    fn try_decode(
        &self,
        record: &SourceRecord<'_>,
        bytes: &[u8],
        must_refresh: bool,
    ) -> Result<Result<String, ValueError>, DecodeError> {
        let registry = self.views.context.registry.get();
        let registry =
            registry.ok_or_else(|| DecodeError::Unavailable("the schema registry is starting".to_owned()))?;
        let (state, parsed) = registry.snapshot(must_refresh).map_err(DecodeError::Unavailable)?;
        let (definition, mut values) = (self.view.mapper.definition(), Values::new(&state, parsed, bytes.len()));
        let is_key = record.key.is_some_and(|key| std::ptr::eq(key, bytes));
        Ok(match definition.version {
            ..2 => values.row_of(bytes),
            _ if is_key && definition.unwrap.is_none() && is_binary_long(&state, &definition.source, bytes) => {
                Err(ValueError::NotFramed)
            }
            _ => values.envelope_of(bytes),
        })
    }
}

/// A key from `LongSerializer` can happen to be a schema id and a valid payload, so the topic's subjects decide.
fn is_binary_long(state: &State, topic: &str, key: &[u8]) -> bool {
    let has_subject = |suffix| state.schema_ids(&format!("{topic}-{suffix}")).next().is_some();
    key.len() == size_of::<i64>() && has_subject("value") && !has_subject("key")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wait_covers_all_records_that_existed_when_it_began() {
        let (mut waits, start) = (SchemaWaits::default(), Instant::now());
        let later = start + MAX_SCHEMA_WAIT;
        assert!(!waits.should_wait(0, 0, 4..100, start) && !waits.should_wait(1 << 30, 0, 4..100, start));
        assert!(waits.should_wait(7, 0, 5..100, start));
        assert!(waits.should_wait(7, 0, 5..150, start + MAX_SCHEMA_WAIT / 2));
        assert!(!waits.should_wait(7, 0, 5..200, later) && !waits.should_wait(8, 0, 99..200, later));
        assert!(!waits.should_wait(7, 0, 100..200, later), "an id is awaited only once");
        assert!(waits.should_wait(9, 0, 101..200, later) && waits.should_wait(9, 1, 0..1, later));
    }
}
