//! Quotas: how much a client may use, how much it has used, and how long it has to pause (KIP-13, KIP-124, KIP-599, KIP-612).
//!
//! Pure: time comes in as milliseconds of a clock that does not go back. [`Rules`] say which quota holds for whom, the [`Ledger`] keeps
//! an account for each, of a [`Rate`] or a bucket of tokens. Invariant: whatever ids clients choose, the ledger has a bounded size, and
//! nobody is without an account for that.

mod ledger;
mod rate;
mod rules;
mod token_bucket;

#[cfg(test)]
mod tests;

pub use ledger::{Account, Ledger, MAX_ACCOUNTS, Verdict};
pub use rate::{Rate, Windows};
pub use rules::{Allowance, CLIENT_ID, Entity, IP, Kind, Name, Rules, USER};
