//! Reads the records of an access path.

use datafusion::arrow::array::RecordBatch;
use datafusion::logical_expr::Expr;
use futures_util::TryStreamExt;
use model::{Condition, Find};

use super::decode::Decoder;
use super::{FieldType, TopicTable};
use crate::pushdown::{AccessPath, IndexScan};
use crate::{Chunks, Records, Result, Wanted};

impl TopicTable {
    /// A decoder of these columns, for [`Self::fetch`].
    pub(crate) fn decoder(&self, projection: &[usize]) -> Decoder {
        Decoder::new(self.clone(), projection, None)
    }

    /// Reads a few rows by key or index on the calling task, without a plan. They may include rows that `filters` reject.
    /// Returns `None` if the filters allow no such lookup, or its result exceeds a limit.
    pub(crate) async fn fetch(
        &self,
        decoder: &Decoder,
        filters: &[Expr],
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<Option<Vec<RecordBatch>>> {
        let mut chunks = match AccessPath::choose(self, filters, None) {
            AccessPath::Keys(keys) if keys.len() <= max_rows => self.source.read_keys(&self.topic, keys).await?,
            AccessPath::Index(scan) if scan.is_lookup && self.is_reliable(&scan).await? => {
                self.read_matching(scan.condition, Some(max_rows + 1)).await?
            }
            _ => return Ok(None),
        };
        let (mut batches, mut rows, mut bytes) = (Vec::new(), 0, 0);
        while let Some(chunk) = chunks.try_next().await? {
            bytes += chunk.size();
            if bytes > max_bytes {
                return Ok(None);
            }
            let batch = decoder.decode(&chunk, &[])?;
            rows += batch.num_rows();
            batches.push(batch);
        }
        Ok((rows <= max_rows).then_some(batches))
    }

    pub(super) async fn read_matching(&self, condition: Condition, limit: Option<usize>) -> Result<Chunks> {
        self.read_rows(Find {
            limit,
            ..Find::all(condition)
        })
        .await
    }

    pub(super) async fn read_rows(&self, find: Find) -> Result<Chunks> {
        let find = Box::new(Find {
            scan: true,
            as_stored: true,
            ..find
        });
        if find.condition == Condition::All && find.order.is_empty() {
            return self.source.read(&self.topic, Wanted::Rows(find)).await;
        }
        let declared = self.fields.declared.clone().filter(|_| !self.fields.is_from_registry);
        self.source
            .read_as_declared(&self.topic, find, &declared.unwrap_or_default())
            .await
    }

    /// Whether the index orders all values as SQL does. Fails as a full scan would if one does not fit its inferred type.
    pub(super) async fn is_reliable(&self, scan: &IndexScan) -> Result<bool> {
        for (field, probe) in &scan.probes {
            let found = self
                .read_rows(probe.clone())
                .await?
                .map_ok(Records::into_owned)
                .try_concat()
                .await?;
            let Some(row) = found.first() else { continue };
            let value = row.field(field.path.names()).unwrap_or("null");
            return match field.of {
                FieldType::Declared(_) => Ok(false),
                FieldType::Inferred(kind) if kind.holds(value) => Ok(false),
                of => Err(self.report_mismatch(field.path.names(), of, value, row.key.as_deref())),
            };
        }
        Ok(true)
    }
}
