//! Relational operators.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::logical_expr::JoinType;
use values::Type;

use super::{ColumnId, Kind, Scalar, SortDirection, Subquery};

/// An operator with its inputs.
#[derive(Debug, Clone)]
pub(crate) struct Relation {
    pub(crate) op: Op,
    pub(crate) inputs: Vec<Relation>,
    pub(crate) scalars: Vec<Scalar>,
    /// The output columns.
    pub(crate) columns: Vec<Column>,
}

/// The kind of a relational operator, which determines the meaning of [`Relation::scalars`].
#[derive(Debug, Clone)]
pub(crate) enum Op {
    Scan(Arc<dyn TableProvider>),
    /// A `VALUES` list with this many rows. The scalars are its cells in row-major order.
    Values(usize),
    /// Computes each output column from one scalar.
    Project,
    Filter,
    Join(JoinType),
    /// Each output column has one scalar: a grouping key or an aggregate call.
    Aggregate,
    /// Appends one column per window function call.
    Window,
    /// Adds one column per set-returning scalar, and one that numbers their rows. If outer, it keeps input rows with empty sets.
    Unnest {
        is_outer: bool,
    },
    Sort(Vec<SortDirection>),
    /// The scalars are the offset and the count.
    Limit,
    /// `UNION ALL`. The inputs' columns match by position.
    Union,
    /// A recursive union, whose second input reads the work table with this id.
    Recursive {
        table: ColumnId,
        is_distinct: bool,
    },
    WorkTable(ColumnId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) id: ColumnId,
    pub(crate) of: Type,
}

impl Column {
    pub(crate) fn to_scalar(self) -> Scalar {
        Scalar::new(self.of, Kind::Column(self.id), [])
    }
}

impl Relation {
    pub(crate) fn new(op: Op, inputs: impl Into<Vec<Relation>>, scalars: Vec<Scalar>, columns: Vec<Column>) -> Self {
        let inputs = inputs.into();
        Relation {
            op,
            inputs,
            scalars,
            columns,
        }
    }

    /// One row without columns: the input of a `SELECT` without `FROM`.
    pub(crate) fn single_empty_row() -> Self {
        Relation::new(Op::Values(1), [], Vec::new(), Vec::new())
    }

    pub(crate) fn is_single_empty_row(&self) -> bool {
        matches!(self.op, Op::Values(1)) && self.columns.is_empty()
    }

    /// Applies an operator that keeps the input columns and appends `added`.
    pub(crate) fn apply_op(self, op: Op, scalars: Vec<Scalar>, added: &[Column]) -> Self {
        let columns = [&self.columns, added].concat();
        Relation::new(op, [self], scalars, columns)
    }

    pub(crate) fn filter(self, condition: Scalar) -> Self {
        match condition == Scalar::boolean(true) {
            true => self,
            false => self.apply_op(Op::Filter, vec![condition], &[]),
        }
    }

    /// Applies `Project` or `Aggregate`.
    pub(crate) fn project_or_aggregate(self, op: Op, computed: impl IntoIterator<Item = (Column, Scalar)>) -> Self {
        let (columns, scalars) = computed.into_iter().unzip();
        Relation::new(op, [self], scalars, columns)
    }

    /// Keeps all columns, and computes more.
    pub(crate) fn append_columns(self, computed: impl IntoIterator<Item = (Column, Scalar)>) -> Self {
        let kept: Vec<_> = self
            .columns
            .iter()
            .map(|column| (*column, column.to_scalar()))
            .collect();
        self.project_or_aggregate(Op::Project, kept.into_iter().chain(computed))
    }

    pub(crate) fn join(self, right: Relation, kind: JoinType, on: Scalar) -> Self {
        let columns = match kind {
            JoinType::LeftSemi | JoinType::LeftAnti => self.columns.clone(),
            JoinType::RightSemi | JoinType::RightAnti => right.columns.clone(),
            _ => [&self.columns[..], &right.columns].concat(),
        };
        Relation::new(Op::Join(kind), [self, right], vec![on], columns)
    }

    pub(crate) fn has_column(&self, id: ColumnId) -> bool {
        self.columns.iter().any(|column| column.id == id)
    }

    /// Returns an expression that DataFusion sorts in the order that PostgreSQL gives `key`.
    pub(crate) fn sort_key(&self, key: &Scalar) -> Scalar {
        match key.kind {
            // Scanned floats are never negative zero, and an index can serve only a plain column.
            Kind::Column(id) if self.is_scan_column(id) => key.clone().into_sort_key(),
            _ if matches!(key.of, Type::Float4 | Type::Float8) => Scalar::new(key.of, Kind::SortKey, [key.clone()]),
            _ => key.clone().into_sort_key(),
        }
    }

    fn is_scan_column(&self, id: ColumnId) -> bool {
        let Some(at) = self.columns.iter().position(|column| column.id == id) else {
            return false;
        };
        match self.op {
            Op::Scan(_) => true,
            Op::Project => matches!(self.scalars[at].kind, Kind::Column(id) if self.inputs[0].is_scan_column(id)),
            _ => self.inputs.iter().any(|input| input.is_scan_column(id)),
        }
    }

    /// Visits every part of every scalar, except inside subqueries.
    pub(crate) fn visit_scalars<'r>(&'r self, each: &mut impl FnMut(&'r Scalar)) {
        self.scalars.iter().for_each(|scalar| scalar.visit(each));
        self.inputs.iter().for_each(|input| input.visit_scalars(each));
    }

    /// Returns the relation's subqueries, excluding nested ones.
    pub(crate) fn subqueries(&self) -> Vec<&Subquery> {
        let mut all = Vec::new();
        self.visit_scalars(&mut |part| {
            if let Kind::Subquery(subquery) = &part.kind {
                all.push(&**subquery);
            }
        });
        all
    }

    pub(crate) fn contains_op(&self, test: impl Fn(&Op) -> bool + Copy) -> bool {
        test(&self.op) || self.inputs.iter().any(|input| input.contains_op(test))
    }

    /// Returns the columns of enclosing queries that the relation references.
    pub(crate) fn outer_columns(&self) -> BTreeMap<ColumnId, Type> {
        let mut outer: BTreeMap<_, _> = self.inputs.iter().flat_map(Relation::outer_columns).collect();
        let mut note = |part: &Scalar| match part.kind {
            Kind::Column(id) if !self.inputs.iter().any(|input| input.has_column(id)) => _ = outer.insert(id, part.of),
            _ => {}
        };
        self.scalars.iter().for_each(|scalar| scalar.visit(&mut note));
        outer
    }

    pub(crate) fn is_volatile(&self) -> bool {
        let mut is_volatile = false;
        self.visit_scalars(&mut |part| match &part.kind {
            Kind::Function(call) => is_volatile |= call.function.is_volatile,
            Kind::Subquery(subquery) => is_volatile |= subquery.is_volatile,
            _ => {}
        });
        is_volatile
    }

    /// A weighted count of the operators and expression nodes, including those of subqueries.
    pub(crate) fn weighted_node_count(&self) -> usize {
        let mut size = self.columns.len() + 50;
        for scalar in &self.scalars {
            scalar.visit(&mut |part| match &part.kind {
                Kind::Subquery(subquery) => size += subquery.size,
                _ => size += 1 + part.as_constant().map_or(0, |value| value.size() / 256),
            });
        }
        size + self.inputs.iter().map(Relation::weighted_node_count).sum::<usize>()
    }
}
