//! The queries that a transaction has run, kept so that its commit can detect phantom rows.

use std::collections::HashSet;
use std::sync::OnceLock;
use std::sync::atomic::AtomicI64;
use std::time::Instant;

use bytes::Bytes;
use model::{AsStored, KeyFormat, Matcher, Rank, Ranking};
use parking_lot::Mutex;

use super::{KeyHash, SchemaCodec};

/// The maximum bytes of rows to check in one step, with or without the gate. It is divided by the number of queries.
const MAX_BYTES_PER_STEP: usize = 16 << 20;
/// The minimum size of a step, however many queries share [`MAX_BYTES_PER_STEP`].
const MIN_BYTES_PER_STEP: usize = 64 << 10;

/// The queries of a transaction in one partition.
#[derive(Default)]
pub(crate) struct PredicateReads {
    pub(crate) list: Vec<Predicate>,
    /// No query has a new match below this offset.
    pub(crate) checked_to: AtomicI64,
    /// The key and offset of the first match below `checked_to` that an open Kafka transaction may still commit.
    pub(crate) undecided: Mutex<Option<(KeyHash, i64)>>,
    /// When validation first fell behind the writers.
    pub(crate) lagging_since: OnceLock<Instant>,
    pub(crate) codec: Option<SchemaCodec>,
}

/// One query in one partition.
pub(crate) struct Predicate {
    pub(crate) matcher: Matcher<AsStored>,
    pub(crate) keys: KeyFormat,
    pub(crate) prefix: Vec<u8>,
    pub(crate) skip_invalid: bool,
    pub(crate) ranking: Ranking,
    /// The query covers only the ranks in `(after, until]`.
    pub(crate) after: Option<Rank>,
    pub(crate) until: Option<Rank>,
    /// The query has seen all records below this offset.
    pub(crate) from: i64,
    /// The offsets of the records that the query returned, which may be above `from`.
    pub(crate) found: HashSet<i64>,
}

impl PredicateReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Whether this record matches one of the queries but was not in its result.
    pub(crate) fn is_phantom(&self, offset: i64, key: &Bytes, value: &[u8]) -> bool {
        let json = self.codec.as_ref().map(|it| it.try_decode(it.latest_id(), value));
        let value = json.as_ref().map_or(Some(value), |json| json.as_deref());
        self.list
            .iter()
            .any(|predicate| predicate.is_phantom(offset, key, value))
    }

    /// The maximum bytes of rows to check in one step.
    pub(crate) fn max_bytes_per_step(&self) -> usize {
        (MAX_BYTES_PER_STEP / self.list.len().max(1)).max(MIN_BYTES_PER_STEP)
    }
}

impl Predicate {
    /// `value` is `None` if its schema is unavailable, which counts as a match.
    fn is_phantom(&self, offset: i64, key: &Bytes, value: Option<&[u8]>) -> bool {
        if offset < self.from || self.found.contains(&offset) {
            return false;
        }
        let key = self.keys.shown(key.clone());
        if !key.starts_with(&self.prefix) {
            return false;
        }
        let Some(value) = value else { return true };
        let is_in_range = |value: &[u8]| {
            let rank = self.ranking.rank(&key, value)?;
            let is_after = |after| self.ranking.compare(&rank, after).is_gt();
            let is_before = |until| self.ranking.compare(&rank, until).is_le();
            Ok(self.after.as_ref().is_none_or(is_after) && self.until.as_ref().is_none_or(is_before))
        };
        let matched = self.matcher.look(&key, value);
        let matched = matched.and_then(|met| met.map_or(Ok(false), |value| is_in_range(&value)));
        // An invalid row is a conflict because it would fail the query, unless the query skips such rows.
        matched.unwrap_or(!self.skip_invalid)
    }
}
