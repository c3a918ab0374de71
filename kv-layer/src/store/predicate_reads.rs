//! The queries that a transaction has run, kept so that its commit can detect phantom rows.

use std::collections::HashSet;
use std::sync::OnceLock;
use std::sync::atomic::AtomicI64;
use std::time::Instant;

use bytes::Bytes;
use model::{AsStored, KeyFormat, Matcher, Rank, Ranking};

use super::SchemaCodec;

/// So many bytes of rows may be looked at while nobody else writes, and so many at once beside the writing; each search counts.
const MAX_BYTES: usize = 16 << 20;
/// At least so many may be, however many searches there are.
const FEW_BYTES: usize = 64 << 10;

/// The queries of a transaction in one partition.
#[derive(Default)]
pub(crate) struct PredicateReads {
    pub(crate) list: Vec<Predicate>,
    /// None would find anything new among the records below.
    pub(crate) looked_to: AtomicI64,
    /// When there was too much to look at for the first time.
    pub(crate) late: OnceLock<Instant>,
    pub(crate) by_schema: Option<SchemaCodec>,
}

/// One query in one partition.
pub(crate) struct Predicate {
    pub(crate) matcher: Matcher<AsStored>,
    pub(crate) keys: KeyFormat,
    pub(crate) prefix: Vec<u8>,
    pub(crate) skip_invalid: bool,
    pub(crate) ranking: Ranking,
    /// It has asked only for rows behind the first of these places, and up to the second.
    pub(crate) behind: Option<Rank>,
    pub(crate) until: Option<Rank>,
    /// It has seen all records below.
    pub(crate) from: i64,
    /// Records that it has found, though they came later.
    pub(crate) found: HashSet<i64>,
}

impl PredicateReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Whether one of them would find the row that a record at this offset writes, and has not.
    pub(crate) fn find(&self, offset: i64, key: &Bytes, value: &[u8]) -> bool {
        let json = self.by_schema.as_ref().map(|it| it.row_at_once(value));
        let value = json.as_ref().map_or(Some(value), |json| json.as_deref());
        self.list.iter().any(|sought| sought.finds(offset, key, value))
    }

    /// The most bytes that are looked at in one go.
    pub(crate) fn most_bytes(&self) -> usize {
        (MAX_BYTES / self.list.len().max(1)).max(FEW_BYTES)
    }
}

impl Predicate {
    /// No value: its schema is not at hand, so it may be found.
    fn finds(&self, offset: i64, key: &Bytes, value: Option<&[u8]>) -> bool {
        if offset < self.from || self.found.contains(&offset) {
            return false;
        }
        let key = self.keys.shown(key.clone());
        if !key.starts_with(&self.prefix) {
            return false;
        }
        let Some(value) = value else { return true };
        let is_asked_for = |value: &[u8]| {
            let rank = self.ranking.rank(&key, value)?;
            let is_behind = |behind| self.ranking.compare(&rank, behind).is_gt();
            let is_before = |until| self.ranking.compare(&rank, until).is_le();
            Ok(self.behind.as_ref().is_none_or(is_behind) && self.until.as_ref().is_none_or(is_before))
        };
        let looked = self.matcher.look(&key, value);
        let looked = looked.and_then(|met| met.map_or(Ok(false), |value| is_asked_for(&value)));
        // Where it cannot be looked at the search would end with an error, unless it leaves such rows out.
        looked.unwrap_or(!self.skip_invalid)
    }
}
