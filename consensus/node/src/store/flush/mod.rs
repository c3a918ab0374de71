//! What was written becomes durable: who asks for a flush, when a pass begins, and what it syncs.

mod cached;
mod flusher;
mod lanes;
mod marks;
mod parallel;
mod pass;
mod queue;
mod syncfs;
mod wakeups;

pub use flusher::Flusher;
pub use pass::{FlushCounters, FlushPass};
pub use wakeups::WakeRelay;

pub(crate) use pass::{PendingFlush, or_abort};
pub(crate) use queue::{FlushQueue, Urgency};
