//! What was written becomes durable: who asks for a flush, when a pass begins, and what it syncs.

mod checkpoint;
mod commit_delay;
mod dir_flushers;
mod flusher;
mod parallel;
mod pass;
mod queue;
mod recovery_points;
mod stalled;
mod syncfs;
mod wakeups;
mod write_caching;

pub use flusher::Flusher;
pub use pass::{FlushCounters, FlushPass};
pub use wakeups::WakeRelay;

pub(crate) use pass::{PendingFlush, or_abort};
pub(crate) use queue::{FlushQueue, Urgency};
