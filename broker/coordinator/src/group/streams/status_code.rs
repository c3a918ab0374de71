//! The codes of the non-fatal conditions that a heartbeat response reports.

/// The member's topology is older than its group's.
pub(crate) const STALE_TOPOLOGY: i8 = 0;
/// Source topics do not exist.
pub(crate) const MISSING_SOURCE_TOPICS: i8 = 1;
/// Topics do not have the number of partitions that they need.
pub(crate) const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
/// Internal topics have not been created yet.
pub(crate) const MISSING_INTERNAL_TOPICS: i8 = 3;
/// A member has requested a shutdown of the whole application.
pub(crate) const SHUTDOWN_APPLICATION: i8 = 4;
/// Task assignment is postponed.
pub(crate) const ASSIGNMENT_DELAYED: i8 = 5;
/// The member lacks a client tag that its group requires. From version 1 on.
pub(crate) const MISSING_CLIENT_TAGS: i8 = 6;
