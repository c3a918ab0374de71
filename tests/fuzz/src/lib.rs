//! The bodies of the fuzz targets, shared by libFuzzer (`fuzz_targets/`) and the corpus replay (`cargo test`).
//!
//! | Target | Code under test | Checks besides the absence of panics |
//! |---|---|---|
//! | [`frames`] | Framing, request headers | Frames match a reference parser for any chunking |
//! | [`requests`] | Every API version, on a live node | Every request gets a schema-valid response |
//! | [`batches`] | Batch validation, records, codecs | Accepted batches read back; decompression limits hold |
//! | [`rows`] | Table rows, queries, indexes, cursors | Round trips; indexes and merges match a reference |
//! | [`commands`] | The Redis protocol parser | The same commands for any chunking |
//! | [`peers`] | Messages between nodes | Round trips |
//! | [`files`] | Every file read at startup | Starts or reports a clear error; served data is readable |
//!
//! A fuzz input is a sequence of [`choices`] that build valid data and then mutate it, so few inputs fail the first
//! check. This crate uses no real clock and no randomness of its own.

#![forbid(unsafe_code)]

pub mod batches;
pub mod choices;
pub mod commands;
pub mod files;
pub mod frames;
pub mod history;
pub mod mutate;
mod node;
pub mod peers;
pub mod requests;
pub mod rows;
pub mod schema;
