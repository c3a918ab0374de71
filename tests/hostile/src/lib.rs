//! Tests that the real binary keeps serving well-behaved clients under abusive traffic and disk failures.
//!
//! ```text
//! attack (threads, other addresses) ─► broker (a process) ◄─ good clients (what they see, how long it takes)
//!                                        ▲
//!                       its memory, sampled; its counters of limits
//! ```

#![forbid(unsafe_code)]

pub mod attack;
pub mod failing_calls;
pub mod latency;
pub mod metrics;
pub mod peer;
pub mod raw;
pub mod small_disk;
pub mod steady;
pub mod watch;
pub mod well_behaved;
