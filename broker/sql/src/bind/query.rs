//! Binds `WITH`, set operations, `VALUES` and `LIMIT`.

use datafusion::functions_aggregate::count::count_udaf;
use datafusion::sql::sqlparser::ast::{self, Cte, Expr, LimitClause, OrderByKind, SetExpr, SetOperator, SetQuantifier};
use values::Type;

use super::coerce::{common_type, text_if_unknown};
use super::from::apply_column_aliases;
use super::names::normalize_ident;
use super::scope::{NamedColumn, Scope};
use super::select::distinct;
use super::{Binder, invalid, reject_clauses, unsupported};
use crate::tree::{AggregateCall, AggregateImpl, Column, Kind, Op, Relation, Scalar, compares_natively};
use crate::{Fault, Result};

/// A bound query. Its columns are expressions over the relation, and may be unknown literals.
pub(super) struct QueryOutput {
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

impl QueryOutput {
    pub(super) fn new(relation: Relation, names: Vec<String>) -> Self {
        let columns = names
            .into_iter()
            .zip(&relation.columns)
            .map(|(name, column)| NamedColumn {
                name,
                value: column.to_scalar(),
            });
        QueryOutput {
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
    pub(super) fn bind_subquery(&mut self, query: &ast::Query) -> Result<(Relation, Vec<String>)> {
        let uses: Vec<_> = self.ctes.iter().map(|table| table.uses).collect();
        let (relation, names) = self.bind_query(query).and_then(|output| self.project_output(output))?;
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

    fn project_output(&mut self, output: QueryOutput) -> Result<(Relation, Vec<String>)> {
        let (names, types) = (
            output.names(),
            output
                .columns
                .iter()
                .map(|column| text_if_unknown(column.value.of))
                .collect::<Vec<_>>(),
        );
        Ok((self.project_as(output, &types)?, names))
    }

    fn project_as(&mut self, output: QueryOutput, types: &[Type]) -> Result<Relation> {
        let converted = output
            .columns
            .into_iter()
            .zip(types)
            .map(|(column, to)| self.convert(column.value, *to));
        let converted = converted.collect::<Result<_>>()?;
        Ok(self.project(output.relation, converted))
    }

    pub(super) fn project(&mut self, input: Relation, scalars: Vec<Scalar>) -> Relation {
        input.project_or_aggregate(Op::Project, scalars.into_iter().map(|scalar| self.column_for(scalar)))
    }

    fn bind_query(&mut self, query: &ast::Query) -> Result<QueryOutput> {
        // `FOR UPDATE` and `FOR SHARE` lock nothing, because no SQL statement writes.
        let has_others = query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some();
        reject_clauses([(has_others || !query.pipe_operators.is_empty(), "this clause of a query")])?;
        let visible = self.ctes.len();
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = normalize_ident(&table.alias.name);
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
                .extend(later.map(|it| (normalize_ident(&it.alias.name), visible)));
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
            SetExpr::Select(select) => self.bind_select(select, order)?,
            body if order.is_empty() => self.bind_query_body(body)?,
            body => {
                let (relation, names) = self
                    .bind_query_body(body)
                    .and_then(|output| self.project_output(output))?;
                let QueryOutput { relation, columns } = QueryOutput::new(relation, names);
                let mut scope = Scope {
                    columns: columns.clone(),
                    ..Scope::default()
                };
                let (keys, directions) = self.in_scope(&mut scope, |this| this.bind_order_by(order, &columns))?;
                keys.iter()
                    .try_for_each(|key| super::expression::require_per_row_expr(key, "this ORDER BY"))?;
                QueryOutput {
                    relation: relation.apply_op(Op::Sort(directions), self.ordered_keys(keys)?, &[]),
                    columns,
                }
            }
        };
        output.relation = self.bind_limit(output.relation, query)?;
        self.ctes.truncate(visible);
        Ok(output)
    }

    fn bind_limit(&mut self, input: Relation, query: &ast::Query) -> Result<Relation> {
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
            .map(|it| self.bind_per_row_expr(it, "LIMIT"))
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
        Ok(input.apply_op(Op::Limit, scalars, &[]))
    }

    fn bind_query_body(&mut self, body: &SetExpr) -> Result<QueryOutput> {
        match body {
            SetExpr::Select(select) => self.bind_select(select, &[]),
            SetExpr::Query(query) => self.bind_query(query),
            SetExpr::Values(values) => self.bind_values(values),
            SetExpr::SetOperation {
                left,
                op,
                set_quantifier,
                right,
            } => {
                let (left, right) = (self.bind_query_body(left)?, self.bind_query_body(right)?);
                self.bind_set_operation(*op, keeps_duplicates(*set_quantifier)?, left, right)
            }
            SetExpr::Table(_) => Err(unsupported("TABLE inside a query")),
            _ => Err(Fault::ReadOnly.because("the query would write, but SQL is read-only")),
        }
    }

    fn bind_values(&mut self, values: &ast::Values) -> Result<QueryOutput> {
        let width = values.rows.first().map_or(0, |row| row.len());
        if values.rows.iter().any(|row| row.len() != width) {
            return Err(Fault::Syntax.because("VALUES lists must all be the same length"));
        }
        let cells = values
            .rows
            .iter()
            .flat_map(|row| row.iter())
            .map(|cell| self.bind_per_row_expr(cell, "VALUES"));
        let cells = cells.collect::<Result<Vec<_>>>()?;
        let types =
            (0..width).map(|at| common_type(cells.iter().skip(at).step_by(width).map(|cell| cell.of), "VALUES"));
        let types = types.collect::<Result<Vec<_>>>()?;
        let cells = cells
            .into_iter()
            .zip(types.iter().cycle())
            .map(|(cell, to)| self.convert(cell, *to))
            .collect::<Result<_>>()?;
        let relation = Relation::new(Op::Values(values.rows.len()), [], cells, self.new_columns(&types));
        Ok(QueryOutput::new(
            relation,
            (1..=width).map(|number| format!("column{number}")).collect(),
        ))
    }

    pub(super) fn new_columns(&mut self, types: &[Type]) -> Vec<Column> {
        types.iter().map(|of| self.new_column(*of)).collect()
    }

    fn bind_set_operation(
        &mut self,
        op: SetOperator,
        is_all: bool,
        left: QueryOutput,
        right: QueryOutput,
    ) -> Result<QueryOutput> {
        let (names, types) = (left.names(), self.common_column_types(op, &left, &right)?);
        if op != SetOperator::Union || !is_all {
            types.iter().try_for_each(|of| self.require_sortable(*of))?;
        }
        let (left, right, columns) = (
            self.project_as(left, &types)?,
            self.project_as(right, &types)?,
            self.new_columns(&types),
        );
        for (at, column) in columns.iter().enumerate() {
            let sides = [left.columns[at].to_scalar(), right.columns[at].to_scalar()];
            self.text_orders.insert(column.id, self.common_text_order(&sides));
            let fields = self.common_fields(&sides);
            self.record_fields.extend(fields.map(|fields| (column.id, fields)));
        }
        if op == SetOperator::Union {
            let union = Relation::new(Op::Union, [left, right], Vec::new(), columns);
            return Ok(QueryOutput::new(if is_all { union } else { distinct(union) }, names));
        }
        // Counts how often each row occurs on each side.
        let is_left = self.new_column(Type::Bool);
        let sides = [(left, true), (right, false)]
            .map(|(side, is_left)| side.append_columns([self.column_for(Scalar::boolean(is_left))]));
        let union = Relation::new(Op::Union, sides, Vec::new(), [&columns[..], &[is_left]].concat());
        let counts = [is_left.to_scalar(), Scalar::predicate(Kind::Not, [is_left.to_scalar()])].map(|filter| {
            let call = AggregateCall {
                reducer: AggregateImpl::Native(count_udaf()),
                is_distinct: false,
                order: Vec::new(),
            };
            self.column_for(Scalar::new(
                Type::Int8,
                Kind::Aggregate(call),
                [Scalar::boolean(true), filter],
            ))
        });
        let [in_left, in_right] = [counts[0].0.to_scalar(), counts[1].0.to_scalar()];
        let groups = union.project_or_aggregate(
            Op::Aggregate,
            columns.iter().map(|column| (*column, column.to_scalar())).chain(counts),
        );
        let number = |number: i64| Scalar::constant(Type::Int8, number);
        let copies = match op {
            SetOperator::Intersect => self.bind_call_by_name("least", vec![in_left, in_right])?,
            _ if is_all => self.bind_call("-", vec![in_left, in_right])?,
            _ => in_left.null_unless(self.bind_operator("=", in_right, number(0))?),
        };
        let relation = match is_all {
            true => self
                .bind_call("generate_series", vec![number(1), copies])
                .map(|mut copies| self.expand_set_returning_calls(groups, &mut [&mut copies]))?,
            false => groups.filter(self.bind_operator(">", copies, number(0))?),
        };
        Ok(QueryOutput::new(relation, names))
    }

    fn common_column_types(&self, op: SetOperator, left: &QueryOutput, right: &QueryOutput) -> Result<Vec<Type>> {
        if left.columns.len() != right.columns.len() {
            return Err(Fault::Syntax.because(format!("each {op} query must have the same number of columns")));
        }
        let pairs = left.columns.iter().zip(&right.columns);
        pairs
            .map(|(left, right)| self.inferred_common_type(&[left.value.clone(), right.value.clone()], &op.to_string()))
            .collect()
    }

    fn bind_cte(&mut self, table: &Cte, may_recurse: bool) -> Result<BoundCte> {
        let (query, name) = (&table.query, normalize_ident(&table.alias.name));
        let is_plain =
            query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
        let (relation, mut columns) = match &*query.body {
            SetExpr::SetOperation {
                left,
                op: SetOperator::Union,
                set_quantifier,
                right,
            } if may_recurse && is_plain => {
                self.bind_recursive_union(table, keeps_duplicates(*set_quantifier)?, left, right)?
            }
            _ => self.bind_subquery(query)?,
        };
        apply_column_aliases(&mut columns, Some(&table.alias))?;
        Ok(BoundCte {
            name,
            relation,
            columns,
            uses: 0,
        })
    }

    fn bind_recursive_union(
        &mut self,
        table: &Cte,
        is_all: bool,
        seed: &SetExpr,
        step: &SetExpr,
    ) -> Result<(Relation, Vec<String>)> {
        let seed = self.bind_query_body(seed)?;
        let (mut names, types) = (
            seed.names(),
            seed.columns
                .iter()
                .map(|column| text_if_unknown(column.value.of))
                .collect::<Vec<_>>(),
        );
        apply_column_aliases(&mut names, Some(&table.alias))?;
        let (id, name) = (self.new_column(Type::Record).id, normalize_ident(&table.alias.name));
        let relation = Relation::new(Op::WorkTable(id), [], Vec::new(), self.new_columns(&types));
        self.ctes.push(BoundCte {
            name,
            relation,
            columns: names.clone(),
            uses: 0,
        });
        let step = self.bind_query_body(step)?;
        let uses = self.ctes.pop().map_or(0, |table| table.uses);
        if uses == 0 {
            return self
                .bind_set_operation(SetOperator::Union, is_all, seed, step)
                .and_then(|output| self.project_output(output));
        }
        if uses > 1
            || !step
                .relation
                .contains_op(|op| matches!(op, Op::WorkTable(table) if *table == id))
        {
            return Err(invalid(
                "42P19",
                "a recursive query must use itself once, and not within a subquery",
            ));
        }
        if self.common_column_types(SetOperator::Union, &seed, &step)? != types {
            return Err(invalid(
                "42804",
                "the types of a recursive query differ from those of its first term; cast that term",
            ));
        }
        let is_identity = |of: &Type| {
            values::is_ordered(*of) && (compares_natively(*of) || of.element().is_some_and(values::is_canonical))
        };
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
                self.new_columns(&types),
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
        self.count_copied_nodes(relation.weighted_node_count())?;
        let columns = relation.columns.iter().map(|column| column.to_scalar()).collect();
        Ok(Some((self.project(relation, columns), names)))
    }
}

fn keeps_duplicates(quantifier: SetQuantifier) -> Result<bool> {
    match quantifier {
        SetQuantifier::All => Ok(true),
        SetQuantifier::Distinct | SetQuantifier::None => Ok(false),
        other => Err(unsupported(other)),
    }
}
