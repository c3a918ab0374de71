//! A topic as a table of one query, and DataFusion's `TableProvider` for it.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::DFSchema;
use datafusion::error::Result as Planned;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;

use super::cache::Mismatch;
use super::decode::{Decoder, RowFilter};
use super::prefilter::{ColumnTest, Prefilter};
use super::scan::Scan;
use super::{Column, FieldType, Kind, RecordPart, SchemaCache, TopicSchema};
use crate::execute::arrays::storage_type;
use crate::pushdown::{SkippedRows, TopN, is_infallible};
use crate::{Error, Fault, Result, Source, Topic};

/// A topic with its columns and offsets as of the start of a query.
#[derive(Clone)]
pub(crate) struct TopicTable {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) topic: Arc<Topic>,
    pub(crate) fields: Arc<TopicSchema>,
    pub(crate) columns: Arc<[Column]>,
    /// The size of a table, if the query may join it.
    pub(crate) table_rows: Option<u64>,
    /// A pushed-down `ORDER BY ... LIMIT`.
    pub(crate) top: Option<TopN>,
}

impl TopicTable {
    /// An estimate of the number of rows.
    pub(crate) fn row_count(&self) -> Option<usize> {
        let records = || {
            self.fields
                .offsets
                .iter()
                .map(|it| it.start.abs_diff(it.end))
                .fold(0, u64::saturating_add)
        };
        self.table_rows
            .or_else(|| (!self.topic.is_table).then(records))?
            .try_into()
            .ok()
    }

    /// The indexes of the columns of the declared primary key, in key order.
    pub(crate) fn primary_key(&self) -> Vec<usize> {
        (0..)
            .map_while(|position| self.columns.iter().position(|it| it.key_position == Some(position)))
            .collect()
    }

    /// The sets of columns that identify a row.
    pub(crate) fn unique_keys(&self) -> impl Iterator<Item = Vec<usize>> {
        let key = self
            .columns
            .iter()
            .position(|it| it.part == RecordPart::Key && self.topic.is_table);
        [self.primary_key(), Vec::from_iter(key)]
            .into_iter()
            .filter(|key| !key.is_empty())
    }

    /// Whether a plan that reads this table can run again. Fails if the user may no longer read it.
    pub(crate) async fn is_current(&self) -> Result<bool> {
        let then = &*self.topic;
        self.source.may_read(&then.name, true)?;
        let is_same = self
            .source
            .topic(&then.name)
            .await?
            .is_some_and(|now| now.is_same_table(then));
        Ok(is_same && self.fields.is_current(&*self.source, &self.schemas, then).await)
    }

    pub(super) fn schema_of(&self, columns: &[usize]) -> SchemaRef {
        let fields = columns.iter().map(|at| &self.columns[*at]);
        let fields = fields.map(|column| Field::new(&column.name, storage_type(column.sql_type()), true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Records a value that does not fit its column, so that the next attempt uses a type that holds it.
    pub(super) fn report_mismatch(&self, path: &[String], of: FieldType, value: &str, key: Option<&[u8]>) -> Error {
        let (kind, declared) = match of {
            FieldType::Declared(of) => (Kind::of(value), Some(of)),
            // Its exponent is too large for `numeric`, or it is no number.
            FieldType::Inferred(Kind::Numeric) => (Kind::Mixed, None),
            FieldType::Inferred(kind) => (kind.widen(Kind::of(value)), None),
        };
        let mismatch = Mismatch {
            path: path.to_vec(),
            kind,
            declared,
            key: key
                .filter(|_| self.topic.is_table && declared.is_some())
                .map(Bytes::copy_from_slice),
            found: Instant::now(),
        };
        self.schemas.add_mismatch(&self.topic, mismatch);
        Fault::Changed.because(format!(
            "the column type of field {} in {} was widened to fit the value {value:.60}; run the query again",
            path.join("."),
            self.topic.name
        ))
    }

    fn row_filter(&self, condition: Expr, session: &dyn Session) -> Planned<RowFilter> {
        let names: HashSet<_> = condition.column_refs().into_iter().map(|it| &it.name).collect();
        let columns: Vec<_> = (0..self.columns.len())
            .filter(|at| names.contains(&self.columns[*at].name))
            .collect();
        let schema = self.schema_of(&columns);
        Ok(RowFilter {
            skipped: SkippedRows::new(self, &split_conjunction(&condition)),
            condition: session.create_physical_expr(condition, &DFSchema::try_from(schema.clone())?)?,
            columns,
            schema,
        })
    }
}

impl fmt::Debug for TopicTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic.name)
    }
}

#[async_trait]
impl TableProvider for TopicTable {
    fn schema(&self) -> SchemaRef {
        self.schema_of(&Vec::from_iter(0..self.columns.len()))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// The scan evaluates the filters that cannot fail. DataFusion applies the others afterwards, in the query's order.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Planned<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Exact, Inexact};
        Ok(filters
            .iter()
            .map(|it| if is_infallible(it) { Exact } else { Inexact })
            .collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Planned<Arc<dyn ExecutionPlan>> {
        let indexes = projection.map_or_else(|| (0..self.columns.len()).collect(), <[usize]>::to_vec);
        let infallible = filters.iter().filter(|it| is_infallible(it));
        let condition = conjunction(infallible.clone().cloned());
        let filter = condition.map(|it| self.row_filter(it, session)).transpose()?;
        let mut decoder = Decoder::new(self.clone(), &indexes, filter);
        if !self.topic.has_json_rows {
            let is_field = |name: &str| {
                (self.columns.iter()).any(|it| it.name == name && matches!(it.part, RecordPart::Field(..)))
            };
            let without_fields = infallible
                .clone()
                .filter(|it| !it.column_refs().iter().any(|it| is_field(&it.name)));
            decoder.record_filter = conjunction(without_fields.cloned())
                .map(|it| self.row_filter(it, session))
                .transpose()?;
        }
        let mut by_column = BTreeMap::<_, Vec<_>>::new();
        for filter in infallible {
            if let [column] = Vec::from_iter(filter.column_refs())[..] {
                by_column.entry(&column.name).or_default().push(filter.clone());
            }
        }
        let mut prefilters = Vec::new();
        for condition in by_column.into_values().filter_map(conjunction) {
            let filter = self.row_filter(condition, session)?;
            prefilters.extend(Prefilter::new(
                &decoder,
                filter.columns[0],
                ColumnTest::Condition(filter),
            ));
        }
        Ok(Arc::new(Scan::new(
            Arc::new(decoder),
            prefilters,
            filters.to_vec(),
            limit,
        )))
    }
}
