//! What was written becomes durable: who asks for a flush, when a pass begins, and what it syncs.

mod cached;
mod flusher;
mod lanes;
mod marks;
mod pass;
mod queue;
mod side_by_side;
mod wakeups;
mod whole_sync;

pub use flusher::Flusher;
pub use pass::{FlushCounters, FlushPass};
pub use wakeups::WakeRelay;

pub(crate) use pass::{Taken, or_abort};
pub(crate) use queue::{FlushQueue, Urgency};
