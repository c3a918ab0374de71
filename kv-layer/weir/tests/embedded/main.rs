//! The `weir` crate with an embedded database.

mod across;
mod collection;
mod kv;
mod lists;
mod saved_indexes;
#[path = "../shared/mod.rs"]
mod shared;
mod unique;
