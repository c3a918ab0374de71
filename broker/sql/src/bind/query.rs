//! Binds `WITH`, set operations, `VALUES` and `LIMIT`.

use datafusion::functions_aggregate::count::count_udaf;
use datafusion::sql::sqlparser::ast::{self, Cte, Expr, LimitClause, OrderByKind, SetExpr, SetOperator, SetQuantifier};
use values::Type;

use super::coerce::{common_type, or_text};
use super::from::apply_column_aliases;
use super::names::normalized;
use super::scope::{NamedColumn, Scope};
use super::select::distinct;
use super::{Binder, MAX_COLUMNS, invalid, reject_clauses, unsupported};
use crate::tree::{AggregateCall, Column, Kind, Op, Reducer, Relation, Scalar, is_native};
use crate::{Fault, Result};

/// A bound query. Its columns are expressions over the relation, and may be unknown literals.
pub(super) struct Output {
    pub(super) relation: Relation,
    pub(super) columns: Vec<NamedColumn>,
}

/// A common table expression (`WITH` query). It is inlined at each use.
pub(super) struct BoundCte {
    name: String,
    relation: Relation,
    columns: Vec<String>,
    uses: usize,
}

impl Output {
    fn new(relation: Relation, names: Vec<String>) -> Self {
        let columns = names
            .into_iter()
            .zip(&relation.columns)
            .map(|(name, column)| NamedColumn {
                name,
                value: column.read(),
            });
        Output {
            columns: columns.collect(),
            relation,
        }
    }

    fn names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }
}

impl Binder<'_> {
    /// A query as a relation with exactly its result columns, and their names.
    pub(super) fn subquery(&mut self, query: &ast::Query) -> Result<(Relation, Vec<String>)> {
        let uses: Vec<_> = self.ctes.iter().map(|table| table.uses).collect();
        let (relation, names) = self.query(query).and_then(|output| self.project_output(output))?;
        let is_volatile = self
            .ctes
            .iter()
            .zip(uses)
            .any(|(table, uses)| table.uses > uses && table.relation.is_volatile());
        reject_clauses([(
            is_volatile && !relation.outer_columns().is_empty(),
            "using a volatile WITH query in a correlated subquery",
        )])?;
        Ok((relation, names))
    }

    fn project_output(&mut self, output: Output) -> Result<(Relation, Vec<String>)> {
        let (names, types) = (
            output.names(),
            output
                .columns
                .iter()
                .map(|column| or_text(column.value.of))
                .collect::<Vec<_>>(),
        );
        Ok((self.project_as(output, &types)?, names))
    }

    fn project_as(&mut self, output: Output, types: &[Type]) -> Result<Relation> {
        let converted = output
            .columns
            .into_iter()
            .zip(types)
            .map(|(column, to)| self.convert(column.value, *to));
        let converted = converted.collect::<Result<_>>()?;
        Ok(self.project(output.relation, converted))
    }

    pub(super) fn project(&mut self, input: Relation, scalars: Vec<Scalar>) -> Relation {
        input.compute(Op::Project, scalars.into_iter().map(|scalar| self.column_for(scalar)))
    }

    fn query(&mut self, query: &ast::Query) -> Result<Output> {
        // `FOR UPDATE` and `FOR SHARE` lock nothing, because no SQL statement writes.
        let has_others = query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some();
        reject_clauses([(has_others || !query.pipe_operators.is_empty(), "this clause of a query")])?;
        let visible = self.ctes.len();
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = normalized(&table.alias.name);
            if self.ctes[visible..].iter().any(|earlier| earlier.name == name) {
                return Err(invalid(
                    "42712",
                    format!("WITH query name \"{name}\" specified more than once"),
                ));
            }
            let outer = self.pending_ctes.len();
            let later = query
                .with
                .iter()
                .filter(|with| with.recursive)
                .flat_map(|with| &with.cte_tables[self.ctes.len() - visible..]);
            self.pending_ctes
                .extend(later.map(|it| (normalized(&it.alias.name), visible)));
            let table = self.bind_cte(table, query.with.as_ref().is_some_and(|with| with.recursive))?;
            self.pending_ctes.truncate(outer);
            self.ctes.push(table);
        }
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(keys)) => &keys[..],
            Some(OrderByKind::All(_)) => return Err(unsupported("ORDER BY ALL")),
            None => &[],
        };
        let mut output = match &*query.body {
            SetExpr::Select(select) => self.select(select, order)?,
            body if order.is_empty() => self.body(body)?,
            body => {
                let (relation, names) = self.body(body).and_then(|output| self.project_output(output))?;
                let Output { relation, columns } = Output::new(relation, names);
                let mut scope = Scope {
                    columns: columns.clone(),
                    ..Scope::default()
                };
                let (keys, directions) = self.in_scope(&mut scope, |this| this.order_by(order, &columns))?;
                keys.iter()
                    .try_for_each(|key| super::expression::require_single_row(key, "this ORDER BY"))?;
                Output {
                    relation: relation.then(Op::Sort(directions), keys, &[]),
                    columns,
                }
            }
        };
        output.relation = self.limit(output.relation, query)?;
        self.ctes.truncate(visible);
        Ok(output)
    }

    fn limit(&mut self, input: Relation, query: &ast::Query) -> Result<Relation> {
        let one = Expr::value(ast::Value::Number("1".to_owned(), false));
        let (offset, limit) = match &query.limit_clause {
            None if query.fetch.is_none() => return Ok(input),
            None => (None, None),
            Some(LimitClause::LimitOffset {
                limit,
                offset,
                limit_by,
            }) if limit_by.is_empty() => (offset.as_ref().map(|it| &it.value), limit.as_ref()),
            Some(other) => return Err(unsupported(other)),
        };
        let limit = match &query.fetch {
            Some(fetch) if fetch.percent || fetch.with_ties || limit.is_some() => return Err(unsupported(fetch)),
            Some(fetch) => fetch.quantity.as_ref().or(Some(&one)),
            None => limit,
        };
        let mut count = |count: Option<&Expr>, default: Option<i64>| match count
            .map(|it| self.row_expression(it, "LIMIT"))
            .transpose()?
        {
            Some(count) if matches!(count.of.category(), 'N' | 'X') || !self.parameters.is_empty() => {
                self.convert(count, Type::Int8)
            }
            Some(count) => Err(invalid(
                "42804",
                format!("argument of LIMIT must be type bigint, not type {}", count.of),
            )),
            None => Ok(Scalar::constant(Type::Int8, default)),
        };
        let scalars = vec![count(offset, Some(0))?, count(limit, None)?];
        Ok(input.then(Op::Limit, scalars, &[]))
    }

    fn body(&mut self, body: &SetExpr) -> Result<Output> {
        match body {
            SetExpr::Select(select) => self.select(select, &[]),
            SetExpr::Query(query) => self.query(query),
            SetExpr::Values(values) => self.values(values),
            SetExpr::SetOperation {
                left,
                op,
                set_quantifier,
                right,
            } => {
                let (mut left, mut right) = (self.body(left)?, self.body(right)?);
                let is_all = match set_quantifier {
                    SetQuantifier::ByName | SetQuantifier::DistinctByName | SetQuantifier::AllByName => {
                        align_by_name(&mut left.columns, &mut right.columns)?;
                        *set_quantifier == SetQuantifier::AllByName
                    }
                    other => is_all(*other)?,
                };
                self.set_operation(*op, is_all, left, right)
            }
            SetExpr::Table(_) => Err(unsupported("TABLE inside a query")),
            _ => Err(Fault::ReadOnly.because("the query would write, but SQL is read-only")),
        }
    }

    fn values(&mut self, values: &ast::Values) -> Result<Output> {
        let width = values.rows.first().map_or(0, |row| row.len());
        if values.rows.iter().any(|row| row.len() != width) {
            return Err(Fault::Syntax.because("VALUES lists must all be the same length"));
        }
        let cells = values
            .rows
            .iter()
            .flat_map(|row| row.iter())
            .map(|cell| self.row_expression(cell, "VALUES"));
        let cells = cells.collect::<Result<Vec<_>>>()?;
        let types =
            (0..width).map(|at| common_type(cells.iter().skip(at).step_by(width).map(|cell| cell.of), "VALUES"));
        let types = types.collect::<Result<Vec<_>>>()?;
        let cells = cells
            .into_iter()
            .zip(types.iter().cycle())
            .map(|(cell, to)| self.convert(cell, *to))
            .collect::<Result<_>>()?;
        let relation = Relation::new(Op::Values(values.rows.len()), [], cells, self.columns(&types));
        Ok(Output::new(
            relation,
            (1..=width).map(|number| format!("column{number}")).collect(),
        ))
    }

    pub(super) fn columns(&mut self, types: &[Type]) -> Vec<Column> {
        types.iter().map(|of| self.new_column(*of)).collect()
    }

    fn set_operation(&mut self, op: SetOperator, is_all: bool, left: Output, right: Output) -> Result<Output> {
        let (names, types) = (left.names(), self.matching_types(op, &left, &right)?);
        if op != SetOperator::Union || !is_all {
            types.iter().try_for_each(|of| self.require_sortable(*of))?;
        }
        let (left, right, columns) = (
            self.project_as(left, &types)?,
            self.project_as(right, &types)?,
            self.columns(&types),
        );
        for (at, column) in columns.iter().enumerate() {
            let fields = self.common_fields(&[left.columns[at].read(), right.columns[at].read()]);
            self.record_fields.extend(fields.map(|fields| (column.id, fields)));
        }
        if op == SetOperator::Union {
            let union = Relation::new(Op::Union, [left, right], Vec::new(), columns);
            return Ok(Output::new(if is_all { union } else { distinct(union) }, names));
        }
        // Counts how often each row occurs on each side.
        let is_left = self.new_column(Type::Bool);
        let sides = [(left, true), (right, false)]
            .map(|(side, is_left)| side.extend([self.column_for(Scalar::boolean(is_left))]));
        let union = Relation::new(Op::Union, sides, Vec::new(), [&columns[..], &[is_left]].concat());
        let counts = [is_left.read(), Scalar::predicate(Kind::Not, [is_left.read()])].map(|filter| {
            let call = AggregateCall {
                reducer: Reducer::Native(count_udaf()),
                is_distinct: false,
                order: Vec::new(),
            };
            self.column_for(Scalar::new(
                Type::Int8,
                Kind::Aggregate(call),
                [Scalar::boolean(true), filter],
            ))
        });
        let [in_left, in_right] = [counts[0].0.read(), counts[1].0.read()];
        let groups = union.compute(
            Op::Aggregate,
            columns.iter().map(|column| (*column, column.read())).chain(counts),
        );
        let number = |number: i64| Scalar::constant(Type::Int8, number);
        let copies = match op {
            SetOperator::Intersect => self.named_call("least", vec![in_left, in_right])?,
            _ if is_all => self.call("-", vec![in_left, in_right])?,
            _ => in_left.only_if(self.operator("=", in_right, number(0))?),
        };
        let relation = match is_all {
            true => self
                .call("generate_series", vec![number(1), copies])
                .map(|mut copies| self.expand_sets(groups, &mut [&mut copies]))?,
            false => groups.filter(self.operator(">", copies, number(0))?),
        };
        Ok(Output::new(relation, names))
    }

    fn matching_types(&self, op: SetOperator, left: &Output, right: &Output) -> Result<Vec<Type>> {
        if left.columns.len() != right.columns.len() {
            return Err(Fault::Syntax.because(format!("each {op} query must have the same number of columns")));
        }
        let pairs = left.columns.iter().zip(&right.columns);
        pairs
            .map(|(left, right)| self.inferred_common_type(&[left.value.clone(), right.value.clone()], &op.to_string()))
            .collect()
    }

    fn bind_cte(&mut self, table: &Cte, may_recurse: bool) -> Result<BoundCte> {
        let (query, name) = (&table.query, normalized(&table.alias.name));
        let is_plain =
            query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
        let (relation, mut columns) = match &*query.body {
            SetExpr::SetOperation {
                left,
                op: SetOperator::Union,
                set_quantifier,
                right,
            } if may_recurse && is_plain => self.recursive_union(table, is_all(*set_quantifier)?, left, right)?,
            _ => self.subquery(query)?,
        };
        apply_column_aliases(&mut columns, Some(&table.alias))?;
        Ok(BoundCte {
            name,
            relation,
            columns,
            uses: 0,
        })
    }

    fn recursive_union(
        &mut self,
        table: &Cte,
        is_all: bool,
        seed: &SetExpr,
        step: &SetExpr,
    ) -> Result<(Relation, Vec<String>)> {
        let seed = self.body(seed)?;
        let (mut names, types) = (
            seed.names(),
            seed.columns
                .iter()
                .map(|column| or_text(column.value.of))
                .collect::<Vec<_>>(),
        );
        apply_column_aliases(&mut names, Some(&table.alias))?;
        let (id, name) = (self.new_column(Type::Record).id, normalized(&table.alias.name));
        let relation = Relation::new(Op::WorkTable(id), [], Vec::new(), self.columns(&types));
        self.ctes.push(BoundCte {
            name,
            relation,
            columns: names.clone(),
            uses: 0,
        });
        let step = self.body(step)?;
        let uses = self.ctes.pop().map_or(0, |table| table.uses);
        if uses == 0 {
            return self
                .set_operation(SetOperator::Union, is_all, seed, step)
                .and_then(|output| self.project_output(output));
        }
        if uses > 1
            || !step
                .relation
                .contains(|op| matches!(op, Op::WorkTable(table) if *table == id))
        {
            return Err(invalid(
                "42P19",
                "a recursive query must use itself once, and not within a subquery",
            ));
        }
        // For DataFusion, `1.0` is a float.
        let fits = |(found, first): (&Type, &Type)| {
            found == first || (self.is_datafusion() && (*found, *first) == (Type::Float8, Type::Numeric))
        };
        if !self
            .matching_types(SetOperator::Union, &seed, &step)?
            .iter()
            .zip(&types)
            .all(fits)
        {
            return Err(invalid(
                "42804",
                "the types of a recursive query differ from those of its first term; cast that term",
            ));
        }
        let is_identity =
            |of: &Type| values::is_ordered(*of) && (is_native(*of) || of.element().is_some_and(values::is_canonical));
        reject_clauses([(
            !is_all && !types.iter().all(is_identity),
            "a recursive UNION without ALL for these types",
        )])?;
        let inputs = [self.project_as(seed, &types)?, self.project_as(step, &types)?];
        Ok((
            Relation::new(
                Op::Recursive {
                    table: id,
                    is_distinct: !is_all,
                },
                inputs,
                Vec::new(),
                self.columns(&types),
            ),
            names,
        ))
    }

    /// Returns a copy of the `WITH` query called `name`, if there is one, and counts the use.
    pub(super) fn inline_cte(&mut self, name: &str) -> Result<Option<(Relation, Vec<String>)>> {
        let is_defined = |since: usize| self.ctes[since..].iter().any(|table| table.name == name);
        let is_later = self
            .pending_ctes
            .iter()
            .any(|(later, since)| later == name && !is_defined(*since));
        reject_clauses([(
            is_later,
            "using a WITH query before its definition, except in its own UNION,",
        )])?;
        let Some(table) = self.ctes.iter_mut().rev().find(|table| table.name == name) else {
            return Ok(None);
        };
        table.uses += 1;
        reject_clauses([(
            table.uses > 1 && table.relation.is_volatile(),
            "using a WITH query with a volatile function twice",
        )])?;
        let (relation, names) = (table.relation.clone(), table.columns.clone());
        self.count_copied(relation.size())?;
        let columns = relation.columns.iter().map(|column| column.read()).collect();
        Ok(Some((self.project(relation, columns), names)))
    }
}

fn is_all(quantifier: SetQuantifier) -> Result<bool> {
    match quantifier {
        SetQuantifier::All => Ok(true),
        SetQuantifier::Distinct | SetQuantifier::None => Ok(false),
        other => Err(unsupported(other)),
    }
}

/// Gives both sides of `UNION BY NAME` the same columns, filling missing columns with NULL.
fn align_by_name(left: &mut Vec<NamedColumn>, right: &mut Vec<NamedColumn>) -> Result<()> {
    let null = |like: &NamedColumn| NamedColumn {
        name: like.name.clone(),
        value: Scalar::null(Type::Unknown),
    };
    let mut others = std::mem::take(right);
    for column in &*left {
        let at = others.iter().position(|it| it.name == column.name);
        right.push(at.map_or_else(|| null(column), |at| others.remove(at)));
    }
    left.extend(others.iter().map(null));
    right.extend(others);
    match left.len() <= MAX_COLUMNS {
        true => Ok(()),
        false => Err(Fault::TooLarge.because(format!("the query exceeds {MAX_COLUMNS} columns"))),
    }
}
