//! Crash tests: run the real binary under load, kill it at random times or simulate power loss, and verify that no
//! acknowledged write is lost.
//!
//! ```text
//! load (threads of clients) → broker (a process) → killed → started again → check (reads everything, judges it)
//!      ↓ what was sent, and what was answered                                   ↑
//!      └──────────────────────────── ledger ───────────────────────────────────┘
//! ```

#![forbid(unsafe_code)]

pub mod binary;
pub mod broker_process;
pub mod check;
pub mod client;
pub mod cluster;
pub mod fixture;
pub mod ledger;
pub mod load;
pub mod payload;
pub mod stop_on_drop;
pub mod summary;
