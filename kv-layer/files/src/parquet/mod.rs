//! Parquet: typed columns, with structs and lists.
//!
//! Out: [`shape`] finds the types that all rows fit, [`plan`] gives them columns and takes rows apart, [`column`] holds what is not
//! written yet. In: [`assemble`] puts rows together again, of values that [`leaf`] reads and [`meaning`] writes as JSON.
//! [`seal`] and [`pages`] refuse what is damaged, [`budget`] what is too large.

mod assemble;
mod budget;
mod leaf;
mod meaning;
mod pages;
mod plan;
mod read;
mod seal;
mod shape;
mod write;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub(crate) use read::{Reader, stack_bytes};
pub(crate) use write::write;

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
