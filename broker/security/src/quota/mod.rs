//! Client quotas: limits, usage and throttle times (KIP-13, KIP-124, KIP-599, KIP-612).
//!
//! No I/O: callers pass monotonic time in milliseconds. [`Rules`] resolves a client's quota, and [`Ledger`] tracks
//! usage per account with a [`Rate`] or a token bucket. Invariant: the ledger stays bounded whatever client ids are
//! used, and every client is still charged to some account.

mod ledger;
mod rate;
mod rules;
mod token_bucket;

#[cfg(test)]
mod tests;

pub use ledger::{Account, Ledger, MAX_ACCOUNTS, Verdict};
pub use rate::{Rate, Windows};
pub use rules::{Allowance, CLIENT_ID, Entity, IP, Kind, Name, Rules, USER};
