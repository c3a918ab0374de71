//! Background maintenance of logs: retention, compaction, scrubbing and disk space.

mod cleaner;
mod delete_records;
mod disk_space;
mod idle_cleanup;
mod retention;
mod schedule;
mod scrub;
mod segment_changes;

pub use cleaner::{CleanRound, Cleaner, CleanerCounters, CleanerSettings};
pub use delete_records::DeleteRecordsError;
pub use scrub::{ScrubCounters, Scrubber};

pub(crate) use cleaner::newest_timestamp;
pub(crate) use disk_space::DiskSpaces;
pub(crate) use idle_cleanup::IdleCleanup;
pub(crate) use retention::Retention;
pub(crate) use schedule::Schedule;
pub(crate) use segment_changes::SegmentChanges;
