//! Counts as the memory of queries what DataFusion does not: the [`strings`] that functions make, and the rows of [`windows`].

pub(crate) mod strings;
pub(crate) mod windows;

use datafusion::arrow::array::ArrayRef;

/// The bytes of a column, without those of others that it shares its buffers with.
fn size(column: &ArrayRef) -> usize {
    let own = column.to_data().get_slice_memory_size();
    own.unwrap_or_else(|_| column.get_array_memory_size())
}
