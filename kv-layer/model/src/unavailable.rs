//! Tells which reasons for [`Error::Unavailable`](crate::Error::Unavailable) need an operator.
//!
//! The error carries a reason only as text, so its producer includes one of these phrases.

/// A table exceeds the memory limit while loading.
pub const RAISE_LIMIT: &str = "Raise the limit";
/// The schema of a row cannot be obtained.
pub const CANNOT_DECODE: &str = "cannot decode row";
/// A unique index blocks writes.
pub const UNIQUE_INDEX: &str = "unique index ";
/// Follows [`UNIQUE_INDEX`] if the index blocks writes only until its build ends.
pub const BEING_BUILT: &str = " is being built";
/// Stored data is corrupt. The errors of `storage` and `consensus` use the same phrase.
pub const CORRUPT: &str = " is corrupt";
/// A later release wrote the data.
pub const UPGRADE_NODE: &str = "upgrade this node";

/// Whether retries fail until an operator acts.
pub fn is_permanent(reason: &str) -> bool {
    let has = |phrase: &str| reason.contains(phrase);
    let has_failed_index = has(UNIQUE_INDEX) && !has(BEING_BUILT);
    has_failed_index || [RAISE_LIMIT, CANNOT_DECODE, CORRUPT, UPGRADE_NODE].into_iter().any(has)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_the_reasons_of_released_nodes() {
        for reason in [
            "cannot load t-0: out of memory. Raise the limit, or delete rows or indexes of other tables",
            "cannot decode row 'k' of table t: no schema",
            "unique index email: building; see `weir kv stats`",
            "t-0 is corrupt at offset 7: wrong checksum",
            "a newer Weir version left unfinished transactions: upgrade this node",
        ] {
            assert!(is_permanent(reason), "{reason}");
        }
        for reason in [
            "cannot load t-0",
            "unique index email of t-0 is being built: retry shortly",
        ] {
            assert!(!is_permanent(reason), "{reason}");
        }
    }
}
