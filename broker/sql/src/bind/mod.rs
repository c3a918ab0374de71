//! Binds a parsed query: resolves its names, types and overloads as PostgreSQL does, and builds its [tree](crate::tree).
//!
//! Invariant: unhandled syntax is an error, never ignored. Binding does no I/O: it asks the caller to open each missing
//! table. [`extensions`] covers queries that Weir accepts and PostgreSQL rejects.

mod access;
mod aggregate;
mod call;
mod coerce;
mod compare;
mod expression;
mod extensions;
mod from;
mod from_function;
mod group;
mod literal;
mod names;
mod query;
mod replacements;
mod scope;
mod select;
mod semi_join;
mod text_order;
mod topic;
mod window;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Display;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::sql::sqlparser::ast;
use values::Type;

use crate::execute::Runtime;
use crate::read::{HiddenField, TextOrder, TopicTable};
use crate::statement::Parameter;
use crate::tree::{Column, ColumnId, Kind, Relation, Scalar};
use crate::{Error, Fault, Result};
use query::BoundCte;
use scope::Scope;
use topic::Origin;

/// PostgreSQL's limit on the columns of a result.
const MAX_COLUMNS: usize = 1_664;
/// Limits the tree nodes that binding may copy. A `WITH` query, for example, is copied for each use.
const MAX_COPIED_NODES: usize = 200_000;
/// The budget for constant folding. Beyond it, expressions are evaluated per row, within the query's memory limit.
const MAX_CONSTANT_BYTES: usize = 8 << 20;

/// The names and types of a record, and the fields of nested records.
#[derive(Clone, Default, PartialEq)]
struct RecordFields(Arc<[(String, Type, Option<RecordFields>)]>);

/// The name of a topic or a catalog table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct TableName {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

/// An open topic or catalog table.
pub(crate) enum Table {
    Topic(TopicTable),
    Catalog(Arc<dyn TableProvider>, Vec<(String, Type)>),
}

/// What binding has found out, whether or not it succeeded.
#[derive(Default)]
pub(crate) struct Trace {
    /// Whether the query's meaning depends on fields that it does not name, as with `*`.
    pub(crate) needs_all_fields: bool,
    /// Whether an undeclared field could be a better match for a name, even in a strict table.
    pub(crate) has_uncertain_name: bool,
    /// Whether the query names the built-in column `key`.
    pub(crate) names_key: bool,
    /// The table and the index of each column in the innermost expression that failed.
    pub(crate) suspects: HashSet<(TableName, usize)>,
}

/// A query that is ready to be planned.
pub(crate) struct BoundQuery {
    pub(crate) relation: Relation,
    pub(crate) names: Vec<String>,
    /// The type of each column with its modifiers and constraints, for `DESCRIBE`.
    pub(crate) type_names: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) parameter_types: Vec<Type>,
}

pub(crate) enum BindOutcome {
    Done(BoundQuery),
    /// The caller must open this table and bind again.
    NeedsTable(TableName),
}

struct Binder<'a> {
    runtime: &'a Arc<Runtime>,
    tables: &'a HashMap<TableName, Table>,
    missing: Option<TableName>,
    parameters: &'a [Parameter],
    parameter_types: Vec<Type>,
    /// The stack of query scopes, innermost last.
    scopes: Vec<Scope>,
    ctes: Vec<BoundCte>,
    /// The `WITH RECURSIVE` queries that are not bound yet, each with the index in `ctes` where its list starts.
    pending_ctes: Vec<(String, usize)>,
    /// The fields of columns of type `record`.
    record_fields: HashMap<ColumnId, RecordFields>,
    /// The columns that are, or are copies of, columns of topics.
    origins: HashMap<ColumnId, Origin<'a>>,
    /// The references to them so far, in order.
    references: Vec<Origin<'a>>,
    text_orders: HashMap<ColumnId, &'a TextOrder>,
    /// The references so far to a name that both a field and a built-in column have.
    ambiguous: Vec<&'a HiddenField>,
    warnings: BTreeSet<&'a str>,
    trace: &'a mut Trace,
    next_id: ColumnId,
    copied_nodes: usize,
    constant_bytes: usize,
}

pub(crate) fn bind(
    query: &ast::Query,
    parameters: &[Parameter],
    tables: &HashMap<TableName, Table>,
    runtime: &Arc<Runtime>,
    trace: &mut Trace,
) -> Result<BindOutcome> {
    let mut binder = Binder {
        runtime,
        tables,
        missing: None,
        parameters,
        parameter_types: parameters.iter().map(|parameter| parameter.of).collect(),
        scopes: Vec::new(),
        ctes: Vec::new(),
        pending_ctes: Vec::new(),
        record_fields: HashMap::new(),
        next_id: 0,
        origins: HashMap::new(),
        references: Vec::new(),
        text_orders: HashMap::new(),
        ambiguous: Vec::new(),
        warnings: BTreeSet::new(),
        trace,
        copied_nodes: 0,
        constant_bytes: 0,
    };
    let result = binder.bind_subquery(query);
    if let Some(name) = binder.missing {
        return Ok(BindOutcome::NeedsTable(name));
    }
    if let Some(field) = binder.ambiguous.first() {
        return Err(invalid("42702", &field.message));
    }
    let (relation, names) = result?;
    assert!(
        relation.outer_columns().is_empty(),
        "the query uses a column that it does not produce"
    );
    relation.columns.iter().for_each(|it| binder.note_use(&it.to_scalar()));
    let type_names = relation
        .columns
        .iter()
        .map(|it| binder.describe_type(*it))
        .collect::<Result<_>>()?;
    let parameter_types = binder
        .parameter_types
        .into_iter()
        .map(coerce::text_if_unknown)
        .collect();
    Ok(BindOutcome::Done(BoundQuery {
        relation,
        names,
        type_names,
        warnings: binder.warnings.into_iter().map(str::to_owned).collect(),
        parameter_types,
    }))
}

impl Binder<'_> {
    fn new_column(&mut self, of: Type) -> Column {
        self.next_id += 1;
        Column { id: self.next_id, of }
    }

    /// A new column for an expression's value.
    fn column_for(&mut self, scalar: Scalar) -> (Column, Scalar) {
        let column = self.new_column(scalar.of);
        if let Some(origin) = self.origin(&scalar) {
            self.origins.insert(column.id, origin);
        }
        self.text_orders.insert(column.id, self.text_order(&scalar));
        if let Some(fields) = self.fields_of(&scalar) {
            self.record_fields.insert(column.id, fields);
        }
        (column, scalar)
    }

    fn fields_of(&self, record: &Scalar) -> Option<RecordFields> {
        match &record.kind {
            Kind::Column(id) => self.record_fields.get(id).cloned(),
            Kind::Record(names) => {
                let fields = names.iter().zip(&record.operands);
                Some(RecordFields(
                    fields
                        .map(|(name, it)| (name.clone(), it.of, self.fields_of(it)))
                        .collect(),
                ))
            }
            Kind::Field(at) => self.fields_of(&record.operands[0])?.0.get(*at)?.2.clone(),
            // These return one of their operands.
            Kind::Aggregate(_) | Kind::Window(_) | Kind::Case | Kind::Coalesce | Kind::Extreme(_)
                if record.of == Type::Record =>
            {
                self.common_fields(&record.operands)
            }
            _ => None,
        }
    }

    /// The fields of the records in `scalars`, if all have the same. Nested fields are kept only for a single record.
    fn common_fields(&self, scalars: &[Scalar]) -> Option<RecordFields> {
        let records = scalars
            .iter()
            .filter(|it| it.of == Type::Record && it.as_constant() != Some(&values::Value::Null));
        let flat = |fields: RecordFields| fields.0.iter().map(|it| (it.0.clone(), it.1, None)).collect::<Vec<_>>();
        records.map(|it| self.fields_of(it)).reduce(|one, other| {
            let fields = flat(one?);
            (fields == flat(other?)).then(|| RecordFields(fields.into()))
        })?
    }

    /// Builds an expression and folds it if it is constant. An error is deferred until a row needs the value.
    fn build_and_fold(&mut self, of: Type, kind: Kind, operands: impl Into<Vec<Scalar>>) -> Scalar {
        let scalar = Scalar::new(of, kind, operands);
        let is_constant = match scalar.kind {
            Kind::Let | Kind::Quantified { .. } => {
                !scalar.contains(|kind| matches!(kind, Kind::Column(_) | Kind::Subquery(_)))
            }
            _ => scalar.operands.iter().all(|operand| operand.as_constant().is_some()),
        };
        if is_constant
            && !self.runtime.is_generic
            && self.constant_bytes < MAX_CONSTANT_BYTES
            && !scalar.contains(|kind| kind.returns_set() || kind.is_aggregate() || kind.is_window())
            && !scalar.is_volatile()
            && let Ok(value) = self.runtime.eval_constant(&scalar)
        {
            self.constant_bytes += value.size();
            if self.constant_bytes < MAX_CONSTANT_BYTES {
                return Scalar::constant(of, value);
            }
        }
        scalar
    }

    fn clone_within_budget(&mut self, scalar: &Scalar) -> Result<Scalar> {
        let mut nodes = 0;
        scalar.visit(&mut |node| nodes += 1 + node.as_constant().map_or(0, |value| value.size() / 128));
        self.count_copied_nodes(nodes)?;
        Ok(scalar.clone())
    }

    fn count_copied_nodes(&mut self, nodes: usize) -> Result<()> {
        self.runtime.cancellation.check()?;
        self.copied_nodes += nodes;
        match self.copied_nodes <= MAX_COPIED_NODES {
            true => Ok(()),
            false => {
                Err(Fault::TooLarge
                    .because("the query is too complex: it repeats too many expressions or WITH queries"))
            }
        }
    }
}

fn unsupported(what: impl Display) -> Error {
    Fault::Unsupported.because(format!("{what} is not supported"))
}

fn invalid(code: &'static str, message: impl Into<String>) -> Error {
    Fault::Invalid.with_code(code, message)
}

/// Fails for the first of these clauses that is present.
fn reject_clauses<const N: usize>(clauses: [(bool, &str); N]) -> Result<()> {
    clauses
        .into_iter()
        .find(|(is_present, _)| *is_present)
        .map_or(Ok(()), |(_, name)| Err(unsupported(name)))
}
