//! Redis commands, implemented as functions over [`rows`], independent of connections, nodes and disks.
//!
//! [`commands`] has the command table. A string is one row; every other type is a [`collection`], whose record keys
//! [`layout`] defines. [`lua`] runs scripts, [`subscriptions`] tracks Pub/Sub subscribers, and [`waiters`] tracks
//! blocked clients. [`parse`] reads the Redis protocol (RESP), and [`reply`] writes it.

pub mod batch_rows;
mod bitfield;
mod bitmaps;
pub mod blocking;
pub mod collection;
pub mod commands;
pub mod connections;
mod elements;
mod expiry;
pub mod failure;
pub mod flush;
pub mod glob;
mod hashes;
mod hyperloglog;
pub mod import_order;
mod keys;
pub mod keyspace;
pub mod layout;
mod lcs;
mod lists;
mod long_double;
pub mod lua;
pub mod memory;
pub mod number;
pub mod parse;
pub mod reply;
pub mod rows;
pub mod scan;
mod score;
pub mod server_commands;
mod sets;
mod sort;
mod sorted_set_algebra;
mod sorted_set_ranges;
mod sorted_sets;
pub mod staging;
mod streams;
mod strings;
pub mod subscriptions;
#[cfg(test)]
mod tests;
pub mod waiters;
mod write_buffer;
