//! Serves a prepared SQL lookup straight from this node's tables.
//!
//! Invariant: it declines wherever the table service would wait, forward or fail.

use std::sync::Arc;

use model::columns::Columns;
use model::{Index, KvRow, Value};
use node::metadata::image::Image;
use sql::{PointReader, Record, Topic};

use super::rows::row_to_record;
use super::source::CallerCatalog;

pub(super) struct LocalReader {
    pub(super) source: Arc<CallerCatalog>,
    /// The table and its columns as they were when the lookup was bound.
    pub(super) table: Topic,
    pub(super) columns: Option<Arc<Columns>>,
    pub(super) index: Option<Index>,
    /// The reader, and the metadata offset at which it is valid.
    pub(super) open: Option<(tables::PointReader, i64)>,
}

impl LocalReader {
    fn read(&mut self, read: impl FnOnce(&tables::PointReader) -> Option<Vec<KvRow>>) -> Option<Vec<Record>> {
        let (service, name) = (&self.source.catalog.service, &self.table.name);
        if service.authorizer.has_stale_acls_for(&self.source.caller) || !self.source.may_describe(name) {
            return None;
        }
        let image = service.authorizer.node.image();
        // After a declined read it is opened again, because a partition may have been reloaded.
        let reader = match self.open.take() {
            Some((reader, offset)) if offset == image.offset() => reader,
            _ if self.is_current(&image) => tables::PointReader::open(&service.tables, name, self.index.as_ref())?,
            _ => return None,
        };
        let rows = read(&reader).filter(|_| service.authorizer.node.image().offset() == image.offset())?;
        self.open = Some((reader, image.offset()));
        Some(rows.into_iter().map(row_to_record).collect())
    }

    fn is_current(&self, image: &Image) -> bool {
        let name = &self.table.name;
        // A read of a view first asks whether it is running.
        !tables::is_view(image, name)
            && tables::columns_of(image, name) == self.columns
            && (image.topic(name)).is_some_and(|now| self.source.describe(image, now).is_same_table(&self.table))
    }
}

impl PointReader for LocalReader {
    fn get(&mut self, key: &[u8]) -> Option<Vec<Record>> {
        self.read(|reader| reader.get(key))
    }

    fn candidates(&mut self, values: &[Value]) -> Option<Vec<Record>> {
        self.read(|reader| reader.candidates(values))
    }
}
