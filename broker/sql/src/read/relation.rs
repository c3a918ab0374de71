//! The columns of a topic, and the topic as DataFusion asks it.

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
use crate::execute::arrays::layout;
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
    pub(crate) fn of(&self) -> Type {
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

/// The columns of a topic. The record's own always have their names: a field that has one of them gets `_` behind it. Fields inside
/// others are columns where they are among `named`, in lower case.
pub(crate) fn columns(topic: &Topic, shape: &InferredSchema, named: &HashSet<String>) -> Vec<Column> {
    let own = [
        ("partition", RecordPart::Partition),
        ("offset", RecordPart::Offset),
        ("timestamp", RecordPart::Timestamp),
        ("key", RecordPart::Key),
        ("headers", RecordPart::Headers),
        ("value", RecordPart::Value),
    ];
    let own = own.into_iter().map(|(name, part)| (name.to_owned(), part));
    let own = own.filter(|(_, part)| !topic.is_table || matches!(part, RecordPart::Key | RecordPart::Value));
    let mut columns: Vec<_> = own.map(|(name, part)| Column { name, part }).collect();
    let outer = shape.fields.iter().filter(|(path, _)| path.len() == 1);
    let outer: HashSet<&str> = outer.map(|(path, _)| path[0].as_str()).collect();
    let mut taken: HashSet<String> = columns.iter().map(|column| column.name.clone()).collect();
    for (path, kind) in &shape.fields {
        let mut name = path.join(".");
        if path.len() > 1 && (!named.contains(&name.to_lowercase()) || outer.contains(name.as_str())) {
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

/// A topic, as it was when a query began.
#[derive(Clone)]
pub(crate) struct Relation {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) shapes: Arc<SchemaCache>,
    pub(crate) topic: Topic,
    /// The offsets of each partition, unless it is a table.
    pub(crate) held: Vec<Range<i64>>,
    pub(crate) columns: Vec<Column>,
    /// Only the first rows of this order are needed.
    pub(crate) top: Option<TopN>,
}

impl fmt::Debug for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic.name)
    }
}

#[async_trait]
impl TableProvider for Relation {
    fn schema(&self) -> SchemaRef {
        let field = |column: &Column| Field::new(&column.name, layout(column.of()), true);
        Arc::new(Schema::new(self.columns.iter().map(field).collect::<Vec<_>>()))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// Conditions only narrow what is read. SQL's own rules are applied to all that comes.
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
        let places = projection.map_or_else(|| (0..self.columns.len()).collect(), <[usize]>::to_vec);
        let way = AccessPath::choose(self, filters, limit);
        Ok(Arc::new(Scan::new(self.clone(), &places, way)?))
    }
}
