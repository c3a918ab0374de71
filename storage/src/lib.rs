//! The log of one partition on one disk, in Apache Kafka's own file format.
//!
//! Synchronous, without threads or clocks of its own: time, disk and configuration come in as arguments, so the same code
//! runs in the broker and, over a simulated disk, in the simulation.

#![deny(unsafe_code)]

// Checked here because all other crates build on this one.
#[cfg(not(all(unix, any(target_arch = "x86_64", target_arch = "aarch64"))))]
compile_error!(
    "Weir supports only Linux and macOS on x86_64 and aarch64: build it on one of these, or in a container."
);

pub mod compaction;
pub mod compression;
pub mod disk;
pub mod host;
pub mod journal;
pub mod kafka_encoding;
pub mod leader_epochs;
pub mod log;
pub mod memory;
pub mod offset_index;
pub mod planted;
pub mod producer_state;
pub mod record_batch;
pub mod ring;
pub mod time_index;
pub mod txn_index;
