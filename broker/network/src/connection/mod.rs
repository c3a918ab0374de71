//! One client connection: frames in, requests called in order, responses out in the same order.
//!
//! Invariant: one task per connection does everything, so requests are called in the order of arrival and answered in
//! it, and every byte and element that a client can make us hold is counted against a named limit ([`Limits`]). The
//! task never blocks: file ranges that are not in memory are read in elsewhere ([`fault_in`]) before `sendfile`.
//!
//! Reading order: [`service`] is the seam to the handlers, [`driver`] the task, [`frames`] its input, [`output`] its
//! output, [`budget`] and [`response_memory`] what all connections together may hold. [`handover`] is for connections that turn out
//! to speak another protocol, which this port serves, too. Who may come in is decided by [`crate::authentication`].

pub mod budget;
pub mod driver;
pub mod fault_in;
pub mod foreign;
pub mod frames;
pub mod handover;
pub mod limits;
mod misdirected;
mod output;
pub mod postgres;
pub mod response_memory;
mod send_syscalls;
mod sequence;
pub mod service;
pub mod stream;

pub use driver::{Connection, Control, Muting, Order, Shared};
pub use limits::Limits;
pub use misdirected::MisdirectedRequests;
pub use sequence::Sequence;
pub use service::{ClientSoftware, ConnectionInfo, Outcome, Request, Service};

// Released names.
pub use self::MisdirectedRequests as Astray;

/// Partitions of which something is noted for one connection, at most.
const MAX_NOTED: usize = 10_000;

#[cfg(test)]
mod test_file;
#[cfg(test)]
mod tests;
