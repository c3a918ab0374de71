//! One client connection: reads frames, dispatches requests in order and sends responses in the same order.
//!
//! Invariant: a single task per connection does all the work, which preserves that order. All memory that a client can
//! tie up counts against a named limit ([`Limits`]). The task never blocks: other threads load uncached file ranges
//! ([`fault_in`]) before `sendfile`.
//!
//! Reading order: [`service`] is the interface to the handlers, [`driver`] the task, [`frames`] its input, [`output`]
//! its output, [`budget`] and [`response_memory`] the broker-wide memory limits. [`handover`] passes connections to the
//! other protocols on the same port. [`crate::authentication`] admits connections.

pub mod budget;
pub mod driver;
pub mod fault_in;
pub mod foreign;
pub mod frames;
pub mod handover;
pub mod limits;
mod misdirected;
mod old_clients;
mod output;
pub mod postgres;
pub mod response_memory;
mod send_syscalls;
mod sequence;
pub mod service;
pub mod stream;

pub use driver::{Connection, Control, MuteRequest, Order, Shared};
pub use limits::Limits;
pub use misdirected::MisdirectedRequests;
pub use sequence::Sequence;
pub use service::{ClientSoftware, ConnectionInfo, Outcome, Request, Service};

/// Bounds the per-partition state of one connection.
const MAX_TRACKED_PARTITIONS: usize = 10_000;

#[cfg(test)]
mod test_file;
#[cfg(test)]
mod tests;
