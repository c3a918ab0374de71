//! The `weir` crate with an embedded database.

mod key_lists;
mod kv;
mod multi_table;
mod saved_indexes;
#[path = "../shared/mod.rs"]
mod shared;
mod shared_suite;
mod unique;
