//! What a node does now and then, beside what it is asked for: retention, compaction, verification, removals.

mod cleaner;
mod delete_records;
mod idle;
mod removals;
mod retention;
mod room;
mod schedule;
mod scrub;
mod segments;

pub use cleaner::{CleanRound, Cleaner, CleanerCounters, CleanerSettings};
pub use delete_records::DeleteRecordsError;
pub use scrub::{ScrubCounters, Scrubber};

pub(crate) use idle::Idle;
pub(crate) use removals::Removals;
pub(crate) use retention::Retention;
pub(crate) use room::Rooms;
pub(crate) use schedule::{Schedule, TICK_MS};
pub(crate) use segments::Segments;
