//! What Redis' commands do: each is a decision on the [`rows`] that it sees, and knows nothing of connections, nodes or disks.
//!
//! [`commands`] lists them. Strings are rows; all other types are a [`collection`], whose records [`layout`] names. [`lua`] runs scripts,
//! and the [`hub`] knows who waits for messages and elements.

pub mod arrival;
pub mod blocking;
pub mod collection;
pub mod commands;
mod elements;
mod expiry;
pub mod glob;
mod hashes;
pub mod hub;
mod keys;
pub mod layout;
mod lists;
pub mod lua;
pub mod number;
pub mod of_turn;
mod ranges;
pub mod reply;
pub mod rows;
pub mod scan;
mod score;
mod sets;
mod sorted;
mod streams;
mod strings;
pub mod talk;
#[cfg(test)]
mod tests;
