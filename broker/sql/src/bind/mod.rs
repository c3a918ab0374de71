//! Binds a parsed query: resolves its names, types and overloads as PostgreSQL does, and builds its [tree](crate::tree).
//!
//! Invariant: syntax that is not handled here is an error, never ignored. Binding does no I/O: it asks for each table that it lacks.
//! [`extensions`] and [`dialect`] have what is accepted although PostgreSQL rejects it.

mod access;
mod aggregate;
mod call;
mod coerce;
mod compare;
mod dialect;
mod expression;
mod extensions;
mod from;
mod from_function;
mod group;
mod literal;
mod names;
mod query;
mod scope;
mod select;
mod semi_join;
mod window;

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::sql::sqlparser::ast;
use values::Type;

use crate::execute::Runtime;
use crate::statement::Parameter;
use crate::tree::{Column, Id, Kind, Relation, Scalar};
use crate::{Error, Fault, Result};
pub(crate) use dialect::{Dialect, is_overflow};
use query::CommonTable;
use scope::Scope;

/// Of a result, as in PostgreSQL.
const MAX_COLUMNS: usize = 1_664;
/// Of the parts that binding copies, such as a `WITH` query for each use.
const MAX_COPIED_PARTS: usize = 200_000;
/// Further constant expressions are evaluated for each row, within the query's memory.
const MAX_CONSTANT_BYTES: usize = 8 << 20;

/// The names and types of a record, and the fields of nested records.
#[derive(Clone, Default, PartialEq)]
struct Fields(Arc<[(String, Type, Option<Fields>)]>);

/// The name of a topic or a catalog table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct TableName {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

/// An open topic or catalog table.
pub(crate) struct Table {
    pub(crate) provider: Arc<dyn TableProvider>,
    pub(crate) columns: Vec<(String, Type)>,
}

/// A query that is ready to be planned.
pub(crate) struct Bound {
    pub(crate) relation: Relation,
    pub(crate) names: Vec<String>,
    pub(crate) parameter_types: Vec<Type>,
    /// A constant expression overflows 32 bits.
    pub(crate) overflows: bool,
}

pub(crate) enum Binding {
    Done(Bound),
    /// Open this table, and bind again.
    Needs(TableName),
}

struct Binder<'a> {
    dialect: Dialect,
    runtime: &'a Arc<Runtime>,
    tables: &'a HashMap<TableName, Table>,
    missing: Option<TableName>,
    parameters: &'a [Parameter],
    parameter_types: Vec<Type>,
    /// Innermost last.
    scopes: Vec<Scope>,
    common_tables: Vec<CommonTable>,
    /// The queries of `WITH RECURSIVE` that are not bound yet, and where their list starts in `common_tables`.
    later_tables: Vec<(String, usize)>,
    /// The fields of columns of type `record`.
    records: HashMap<Id, Fields>,
    /// Of computed columns, in DataFusion's dialect.
    arrow_types: HashMap<Id, DataType>,
    has_structs: bool,
    overflows: bool,
    next_id: Id,
    bound_expressions: usize,
    copied_parts: usize,
    constant_bytes: usize,
}

pub(crate) fn bind(
    query: &ast::Query,
    dialect: Dialect,
    parameters: &[Parameter],
    tables: &HashMap<TableName, Table>,
    runtime: &Arc<Runtime>,
    bound_expressions: &mut usize,
) -> Result<Binding> {
    let mut binder = Binder {
        dialect,
        runtime,
        tables,
        missing: None,
        parameters,
        parameter_types: parameters.iter().map(|parameter| parameter.of).collect(),
        scopes: Vec::new(),
        common_tables: Vec::new(),
        later_tables: Vec::new(),
        records: HashMap::new(),
        arrow_types: HashMap::new(),
        has_structs: false,
        overflows: false,
        next_id: 0,
        bound_expressions: 0,
        copied_parts: 0,
        constant_bytes: 0,
    };
    let result = binder.subquery(query);
    *bound_expressions = binder.bound_expressions;
    if let Some(name) = binder.missing {
        return Ok(Binding::Needs(name));
    }
    let (mut relation, names) = result?;
    if binder.has_structs {
        let columns = relation.columns.iter().map(|it| binder.displayed(it.read())).collect();
        relation = binder.project(relation, columns);
    }
    assert!(
        relation.outer_columns().is_empty(),
        "the query uses a column that it does not produce"
    );
    let parameter_types = binder.parameter_types.into_iter().map(coerce::or_text).collect();
    Ok(Binding::Done(Bound {
        relation,
        names,
        parameter_types,
        overflows: binder.overflows,
    }))
}

impl Binder<'_> {
    fn column(&mut self, of: Type) -> Column {
        self.next_id += 1;
        Column { id: self.next_id, of }
    }

    /// A new column for an expression's value.
    fn column_for(&mut self, scalar: Scalar) -> (Column, Scalar) {
        let column = self.column(scalar.of);
        if let Some(fields) = self.fields_of(&scalar) {
            self.records.insert(column.id, fields);
        }
        if self.is_datafusion() {
            self.arrow_types.insert(column.id, self.arrow_type(&scalar));
        }
        (column, scalar)
    }

    fn fields_of(&self, record: &Scalar) -> Option<Fields> {
        match &record.kind {
            Kind::Column(id) => self.records.get(id).cloned(),
            Kind::Record(names) => {
                let fields = names.iter().zip(&record.operands);
                Some(Fields(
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

    /// The fields of the records among these, if they agree. Those of nested records are kept only for a single one.
    fn common_fields(&self, scalars: &[Scalar]) -> Option<Fields> {
        let records = scalars
            .iter()
            .filter(|it| it.of == Type::Record && it.value() != Some(&values::Value::Null));
        let flat = |fields: Fields| fields.0.iter().map(|it| (it.0.clone(), it.1, None)).collect::<Vec<_>>();
        records.map(|it| self.fields_of(it)).reduce(|one, other| {
            let fields = flat(one?);
            (fields == flat(other?)).then(|| Fields(fields.into()))
        })?
    }

    /// Builds an expression, and evaluates it now if it is constant. If that fails, only a row that needs its value fails.
    fn make(&mut self, of: Type, kind: Kind, operands: impl Into<Vec<Scalar>>) -> Scalar {
        let scalar = Scalar::new(of, kind, operands);
        let is_constant = match scalar.kind {
            Kind::Let | Kind::Quantified { .. } => {
                !scalar.contains(|kind| matches!(kind, Kind::Column(_) | Kind::Subquery(_)))
            }
            _ => scalar.operands.iter().all(|operand| operand.value().is_some()),
        };
        if is_constant
            && self.constant_bytes < MAX_CONSTANT_BYTES
            && !scalar.contains(|kind| kind.returns_set() || kind.is_aggregate() || kind.is_window())
            && !scalar.is_volatile()
            && let Ok(value) = self
                .runtime
                .constant(&scalar)
                .inspect_err(|error| self.overflows |= is_overflow(error))
        {
            self.constant_bytes += value.size();
            if self.constant_bytes < MAX_CONSTANT_BYTES {
                return Scalar::constant(of, value);
            }
        }
        scalar
    }

    fn copy(&mut self, scalar: &Scalar) -> Result<Scalar> {
        let mut parts = 0;
        scalar.visit(&mut |part| parts += 1 + part.value().map_or(0, |value| value.size() / 128));
        self.count_copied(parts)?;
        Ok(scalar.clone())
    }

    fn count_copied(&mut self, parts: usize) -> Result<()> {
        self.runtime.cancellation.check()?;
        self.copied_parts += parts;
        match self.copied_parts <= MAX_COPIED_PARTS {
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
fn reject<const N: usize>(clauses: [(bool, &str); N]) -> Result<()> {
    clauses
        .into_iter()
        .find(|(is_present, _)| *is_present)
        .map_or(Ok(()), |(_, name)| Err(unsupported(name)))
}
