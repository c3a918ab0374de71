//! Checks a column's pages before the Parquet library allocates the memory that they declare.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};

use super::budget::PageMemoryLimit;

/// Memory per decoded list element: for its levels alone, and in total.
const LEVEL_BYTES: usize = 4;
const ELEMENT_BYTES: usize = 12;

/// Refuses a dictionary that claims more values than it has bits, and a batch of rows that exceeds the budget.
pub(super) struct CheckedPages {
    pub(super) inner: Box<dyn PageReader>,
    pub(super) budget: Arc<PageMemoryLimit>,
    pub(super) is_in_list: bool,
    /// The memory for the data pages of the current batch. The column's reader resets it.
    pub(super) batch_bytes: Arc<AtomicUsize>,
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        // The pages already read for this batch stay in memory. They may use half of the budget, which leaves room for
        // the next page.
        self.budget.check(self.batch_bytes.load(Relaxed).saturating_mul(2))?;
        match self.inner.get_next_page()? {
            Some(Page::DictionaryPage { buf, num_values, .. }) if num_values as usize / 8 > buf.len() => {
                Err(ParquetError::General(format!(
                    "a dictionary of {} bytes claims {num_values} values",
                    buf.len()
                )))
            }
            Some(page) if page.is_data_page() => {
                let elements = if self.is_in_list { page.num_values() as usize } else { 0 };
                // A large page usually spans many batches, so only its levels count until a batch has consumed all of it.
                self.budget.check(elements.saturating_mul(LEVEL_BYTES))?;
                let bytes = page.buffer().len().max(elements.saturating_mul(ELEMENT_BYTES));
                self.batch_bytes.fetch_add(bytes, Relaxed);
                Ok(Some(page))
            }
            page => Ok(page),
        }
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.inner.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.inner.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.inner.at_record_boundary()
    }
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}
