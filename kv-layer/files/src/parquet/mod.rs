//! Parquet export and import: typed columns, with structs and lists.
//!
//! Export: [`infer`] finds the types that fit all rows, [`declared`] overrides them, and [`shred`] splits rows into
//! columns for [`crate::parquet_writer`].
//! Import: [`assemble`] rebuilds rows from values that [`column_reader`] reads and [`logical_type`] converts to JSON.
//! [`checksum`] and [`pages`] reject corrupt files, and [`budget`] oversized pages.

mod assemble;
mod budget;
mod checksum;
mod column_reader;
mod declared;
mod infer;
mod logical_type;
mod pages;
mod read;
mod shred;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub(crate) use read::{Reader, stack_bytes};
pub(crate) use write::{write, write_records};

/// File metadata key for the [`crate::Origin`], as JSON.
const ORIGIN_KEY: &str = "weir";
/// File metadata key for the JSON formatting hints ([`JsonFormatHints`]).
const FORMAT_HINTS_KEY: &str = "weir.spelling";
/// File metadata key for the number of skipped rows. Only an incomplete export has it.
const SKIPPED_ROWS_KEY: &str = "weir.missing";

/// Details of the original JSON that Parquet types cannot express. Fields are identified by their paths.
#[derive(Debug, Default, Serialize, Deserialize)]
struct JsonFormatHints {
    /// Fields that are omitted if their column is null. All other fields become `null`.
    absent: BTreeSet<Vec<String>>,
    /// Float columns whose integral values are written without `.0`.
    whole: BTreeSet<Vec<String>>,
    /// Top-level numbers and times that have no trailing zeros beyond this many fractional digits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    digits: BTreeMap<String, u8>,
}
