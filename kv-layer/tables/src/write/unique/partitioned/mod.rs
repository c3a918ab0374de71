//! Unique constraints in a table of several partitions. Each partition knows only its own rows.
//!
//! A writer registers an [`intent`] for a value in its partition, asks all other partitions concurrently whether a row has the value or
//! a writer wants it ([`lookup`]), and then writes. For a Kafka producer this happens while its batch waits ([`produce`]). Of two
//! writers that want the same value at least one sees the other, and the later one backs off. A multi-partition transaction is
//! validated in all partitions of the table, so it can move a value (`transaction::unique_values`). [`duplicates`] finds violations
//! that predate the constraint.
//!
//! Invariants:
//! - an intent exists before the first request, and ends only when the record has its claim or is not written. Like the append it is
//!   valid for one epoch: either a later leader has the record, or nobody ever will;
//! - a partition reports a value as free only after all that it has appended is committed and synced, and its leadership is confirmed;
//! - a writer with an intent waits only for later writers.

mod duplicates;
mod intent;
mod lookup;
mod produce;
mod scan_source;
