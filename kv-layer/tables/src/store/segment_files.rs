//! The segment files of a table's log, by the numbers that the keydir uses for them.
//!
//! Invariant: a reader loads the list before it looks up a key, and checks after the read that the list is unchanged. That proves that
//! the number meant the same file throughout.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use storage::disk::DiskFile;

pub(crate) type FileList = Vec<Option<Arc<dyn DiskFile>>>;

/// The segment files of one log.
#[derive(Default)]
pub(crate) struct SegmentFiles {
    list: ArcSwap<FileList>,
}

impl SegmentFiles {
    /// A snapshot of the list.
    #[inline]
    pub(crate) fn load(&self) -> Guard<Arc<FileList>> {
        self.list.load()
    }

    /// Whether nothing has changed since this list was loaded.
    #[inline]
    pub(crate) fn is_current_snapshot(&self, list: &Arc<FileList>) -> bool {
        Arc::ptr_eq(&self.list.load(), list)
    }

    /// Returns or assigns a file's number. `None` if all are in use. The caller must hold `Table::applying`.
    pub(crate) fn get_or_assign_number(&self, file: &Arc<dyn DiskFile>) -> Option<u16> {
        let list = self.list.load();
        if let Some(number) = find_file_number(&list, file) {
            return Some(number);
        }
        let free = list.iter().position(Option::is_none).unwrap_or(list.len());
        let number = u16::try_from(free).ok()?;
        let mut list = FileList::clone(&list);
        list.resize(list.len().max(free + 1), None);
        list[free] = Some(file.clone());
        self.list.store(Arc::new(list));
        Some(number)
    }

    /// The numbers assigned to these files.
    pub(crate) fn numbers_of<'a>(&self, files: impl Iterator<Item = &'a Arc<dyn DiskFile>>) -> Vec<u16> {
        let list = self.list.load();
        files.filter_map(|file| find_file_number(&list, file)).collect()
    }

    /// Frees numbers that the keydir no longer refers to. The caller must hold `Table::applying`.
    pub(crate) fn remove(&self, numbers: &[u16]) {
        let mut list = FileList::clone(&self.list.load());
        for number in numbers {
            list[usize::from(*number)] = None;
        }
        self.list.store(Arc::new(list));
    }
}

/// Searches backwards, because the newest file is the most likely.
fn find_file_number(list: &FileList, file: &Arc<dyn DiskFile>) -> Option<u16> {
    let is_file = |listed: &Option<Arc<dyn DiskFile>>| listed.as_ref().is_some_and(|listed| Arc::ptr_eq(listed, file));
    list.iter().rposition(is_file).map(|number| number as u16)
}
