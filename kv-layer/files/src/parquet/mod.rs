//! Parquet export and import: typed columns, with structs and lists.
//!
//! Export: [`infer`] finds the types that fit all rows, and [`shred`] splits rows into columns for [`crate::parquet_writer`].
//! Import: [`assemble`] rebuilds rows from values that [`column_reader`] reads and [`logical_type`] converts to JSON.
//! [`checksum`] and [`pages`] reject corrupt files, and [`budget`] oversized pages.

mod assemble;
mod budget;
mod checksum;
mod column_reader;
mod infer;
mod logical_type;
mod pages;
mod read;
mod shred;
mod write;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub(crate) use read::{Reader, stack_bytes};
pub(crate) use write::{write, write_records};

/// The key in a file's metadata that has its [`crate::Origin`], as JSON.
const ORIGIN: &str = "weir";
/// That which has its [`Spelling`].
const SPELLING: &str = "weir.spelling";
/// The key for the number of skipped keys. Only an incomplete export has it.
const MISSING: &str = "weir.missing";

/// What types do not say of how rows are written. A field is named by the names that lead to it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Spelling {
    /// Fields that are left out where their column has no value; others are `null` there.
    absent: BTreeSet<Vec<String>>,
    /// Columns of floats whose whole numbers have no `.0`.
    whole: BTreeSet<Vec<String>>,
}
