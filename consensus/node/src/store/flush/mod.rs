//! Makes writes durable: flush requests, the scheduling of flush passes, and the syncs in a pass.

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

pub(crate) use flusher::RoundSource;
pub(crate) use pass::{PendingFlush, abort_on_panic};
pub(crate) use queue::{FlushQueue, Urgency};
pub(crate) use wakeups::with_deferred_wakeups;
