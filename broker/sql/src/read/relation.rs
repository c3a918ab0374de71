//! Maps a topic to columns, and implements DataFusion's `TableProvider` for it.

use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use values::Type;

use super::scan::Scan;
use super::{InferredSchema, Kind, SchemaCache};
use crate::execute::arrays::storage_type;
use crate::pushdown::{AccessPath, TopN};
use crate::{Source, Topic};

/// The part of a record that a column holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RecordPart {
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
    Field(Vec<String>, Kind),
    Value,
}

/// A column of a topic.
#[derive(Debug, Clone)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) part: RecordPart,
}

impl Column {
    pub(crate) fn sql_type(&self) -> Type {
        match self.part {
            RecordPart::Partition => Type::Int4,
            RecordPart::Offset | RecordPart::Field(_, Kind::Int) => Type::Int8,
            RecordPart::Timestamp => Type::TimestampTz,
            RecordPart::Field(_, Kind::Bool) => Type::Bool,
            RecordPart::Field(_, Kind::Float) => Type::Float8,
            RecordPart::Key | RecordPart::Headers | RecordPart::Field(..) | RecordPart::Value => Type::Text,
        }
    }
}

/// Returns the columns of a topic. A field whose name collides with a built-in column gets a `_` suffix. A nested field
/// becomes a column only if its lower-case path is in `referenced`.
pub(crate) fn columns(topic: &Topic, schema: &InferredSchema, referenced: &HashSet<String>) -> Vec<Column> {
    let builtin = [
        ("partition", RecordPart::Partition),
        ("offset", RecordPart::Offset),
        ("timestamp", RecordPart::Timestamp),
        ("key", RecordPart::Key),
        ("headers", RecordPart::Headers),
        ("value", RecordPart::Value),
    ];
    let builtin = builtin.into_iter().map(|(name, part)| (name.to_owned(), part));
    let builtin = builtin.filter(|(_, part)| !topic.is_table || matches!(part, RecordPart::Key | RecordPart::Value));
    let mut columns: Vec<_> = builtin.map(|(name, part)| Column { name, part }).collect();
    let outer = schema.fields.iter().filter(|(path, _)| path.len() == 1);
    let outer: HashSet<&str> = outer.map(|(path, _)| path[0].as_str()).collect();
    let mut taken: HashSet<String> = columns.iter().map(|column| column.name.clone()).collect();
    for (path, kind) in &schema.fields {
        let mut name = path.join(".");
        if path.len() > 1 && (!referenced.contains(&name.to_lowercase()) || outer.contains(name.as_str())) {
            continue;
        }
        while taken.contains(&name) || (name != path[0] && outer.contains(name.as_str())) {
            name.push('_');
        }
        taken.insert(name.clone());
        let part = RecordPart::Field(path.clone(), *kind);
        columns.insert(columns.len() - 1, Column { name, part });
    }
    columns
}

/// A topic with its columns and offsets as of the start of a query.
#[derive(Clone)]
pub(crate) struct TopicTable {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) topic: Topic,
    /// The offset range of each partition. Empty for a table.
    pub(crate) offsets: Vec<Range<i64>>,
    pub(crate) columns: Vec<Column>,
    /// A pushed-down `ORDER BY ... LIMIT`.
    pub(crate) top: Option<TopN>,
}

impl fmt::Debug for TopicTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic.name)
    }
}

#[async_trait]
impl TableProvider for TopicTable {
    fn schema(&self) -> SchemaRef {
        let field = |column: &Column| Field::new(&column.name, storage_type(column.sql_type()), true);
        Arc::new(Schema::new(self.columns.iter().map(field).collect::<Vec<_>>()))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// Filters only narrow the scan. DataFusion applies them again, with SQL semantics, to every row read.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Planned<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Planned<Arc<dyn ExecutionPlan>> {
        let indexes = projection.map_or_else(|| (0..self.columns.len()).collect(), <[usize]>::to_vec);
        let access = AccessPath::choose(self, filters, limit);
        Ok(Arc::new(Scan::new(self.clone(), &indexes, access)?))
    }
}
