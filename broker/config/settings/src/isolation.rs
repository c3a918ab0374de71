//! The values of `isolation.level` and `share.isolation.level`.

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Reads up to the high watermark.
    Uncommitted,
    /// Reads up to the last stable offset.
    Committed,
}
