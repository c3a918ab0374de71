//! Binds one `SELECT`, with the `ORDER BY` that follows it.

use datafusion::logical_expr::{JoinType, WindowFrame};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Distinct, ExcludeSelectItem, Expr, GroupByExpr, Ident, NamedWindowDefinition,
    NamedWindowExpr, OrderByExpr, Select, SelectItem, SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
    WindowSpec,
};
use values::{Type, Value};

use super::aggregate::sort_direction;
use super::names::{self, normalize_ident};
use super::query::QueryOutput;
use super::scope::{NamedColumn, Scope, find_column_in};
use super::window::OverClause;
use super::{Binder, MAX_COLUMNS, invalid, reject_clauses, unsupported};
use crate::tree::{Comparison, Kind, Op, Relation, Scalar, SortDirection};
use crate::{Fault, Result};

/// The expressions that are computed after `WHERE`.
struct SelectExprs {
    outputs: Vec<NamedColumn>,
    sort_keys: Vec<Scalar>,
    distinct_on: Vec<Scalar>,
    having: Scalar,
    qualify: Scalar,
}

impl SelectExprs {
    fn all_exprs_mut(&mut self) -> Vec<&mut Scalar> {
        let outputs = self.outputs.iter_mut().map(|output| &mut output.value);
        outputs
            .chain(&mut self.sort_keys)
            .chain(&mut self.distinct_on)
            .chain([&mut self.having, &mut self.qualify])
            .collect()
    }
}

impl Binder<'_> {
    pub(super) fn bind_select(&mut self, select: &Select, order: &[OrderByExpr]) -> Result<QueryOutput> {
        if select.into.is_some() {
            return Err(Fault::ReadOnly.because("cannot execute SELECT INTO: SQL is read-only"));
        }
        reject_clauses([
            (select.top.is_some(), "TOP"),
            (
                select.exclude.is_some() || select.value_table_mode.is_some() || select.select_modifiers.is_some(),
                "this SELECT",
            ),
            (!select.lateral_views.is_empty(), "LATERAL VIEW"),
            (select.prewhere.is_some(), "PREWHERE"),
            (!select.connect_by.is_empty(), "CONNECT BY"),
            (
                !select.cluster_by.is_empty() || !select.distribute_by.is_empty() || !select.sort_by.is_empty(),
                "this BY clause",
            ),
        ])?;
        let (input, mut scope) = self.bind_from(&select.from)?;
        self.in_scope(&mut scope, |this| {
            let input = this.bind_where(input, select.selection.as_ref())?;
            this.bind_clauses_after_where(input, select, order)
        })
    }

    fn current_scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("a SELECT has a scope")
    }

    fn bind_clauses_after_where(
        &mut self,
        mut relation: Relation,
        select: &Select,
        order: &[OrderByExpr],
    ) -> Result<QueryOutput> {
        for NamedWindowDefinition(name, definition) in &select.named_window {
            let spec = match definition {
                NamedWindowExpr::WindowSpec(spec) => self.inherit_window(spec)?,
                NamedWindowExpr::NamedWindow(base) => self.inherit_window(&WindowSpec {
                    window_name: Some(base.clone()),
                    partition_by: Vec::new(),
                    order_by: Vec::new(),
                    window_frame: None,
                })?,
            };
            self.current_scope().windows.push((normalize_ident(name), spec));
        }
        let mut outputs = self.bind_select_list(&select.projection)?;
        let is_distinct = select.distinct == Some(Distinct::Distinct);
        if is_distinct {
            for output in &mut outputs {
                output.value = self.sortable_key(output.value.clone())?;
            }
        }
        self.current_scope().fallbacks.extend(outputs.iter().cloned());
        let grouping = self.bind_group_by(&select.group_by, &outputs)?;
        let (sort_keys, directions) = self.bind_order_by(order, &outputs)?;
        let on = if let Some(Distinct::On(keys)) = &select.distinct {
            &keys[..]
        } else {
            &[]
        };
        let on = on.iter().map(|key| {
            self.bind_output_ref_or_expr(key, &outputs, "DISTINCT ON")
                .and_then(|key| self.sortable_key(key))
        });
        let distinct_on = on.collect::<Result<Vec<_>>>()?;
        let (having, qualify) = (
            self.bind_condition(select.having.as_ref(), "HAVING")?,
            self.bind_condition(select.qualify.as_ref(), "QUALIFY")?,
        );
        if having.contains(|kind| kind.is_window() || kind.returns_set()) || qualify.contains(Kind::returns_set) {
            return Err(invalid(
                "42P20",
                "window and set-returning functions are not allowed in HAVING",
            ));
        }
        if is_distinct && !sort_keys.iter().all(|key| outputs.iter().any(|it| it.value == *key)) {
            return Err(invalid(
                "42P10",
                "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
            ));
        }
        let leading = sort_keys.iter().take_while(|key| distinct_on.contains(key)).count();
        if leading < sort_keys.len() && !distinct_on.iter().all(|key| sort_keys[..leading].contains(key)) {
            return Err(invalid(
                "42P10",
                "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
            ));
        }
        let mut computed = SelectExprs {
            outputs,
            sort_keys,
            distinct_on,
            having,
            qualify,
        };
        let has_keys = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        if has_keys
            || select.having.is_some()
            || computed
                .all_exprs_mut()
                .iter()
                .any(|it| it.contains(Kind::is_aggregate))
        {
            relation = self
                .apply_grouping(relation, grouping, &mut computed.all_exprs_mut())?
                .filter(computed.having.clone());
        }
        relation = self
            .apply_windows(relation, &mut computed.all_exprs_mut())
            .filter(computed.qualify.clone());
        relation = self.expand_set_returning_calls(relation, &mut computed.all_exprs_mut());
        self.finish_select(relation, computed, directions, is_distinct)
    }

    /// Computes the outputs, then applies `DISTINCT` and sorts.
    fn finish_select(
        &mut self,
        input: Relation,
        mut computed: SelectExprs,
        order: Vec<SortDirection>,
        is_distinct: bool,
    ) -> Result<QueryOutput> {
        let mut columns: Vec<(_, Scalar)> = Vec::new();
        let (outputs, mut scalars) = (computed.outputs.len(), computed.all_exprs_mut());
        scalars.truncate(scalars.len() - 2);
        // A literal stays untyped until a UNION or the client gives it a type.
        for (at, scalar) in scalars
            .into_iter()
            .enumerate()
            .filter(|(_, scalar)| scalar.of != Type::Unknown)
        {
            let known = columns.iter().position(|(_, known)| at >= outputs && known == scalar);
            if known.is_none() {
                columns.push(self.column_for(scalar.clone()));
            }
            *scalar = columns[known.unwrap_or(columns.len() - 1)].0.to_scalar();
        }
        let mut relation = input.project_or_aggregate(Op::Project, columns);
        if is_distinct {
            relation = distinct(relation);
        }
        computed.sort_keys = self.ordered_keys(computed.sort_keys)?;
        if !computed.distinct_on.is_empty() {
            let keys = [&computed.distinct_on[..], &computed.sort_keys].concat();
            let mut number = OverClause {
                keys,
                order: order.clone(),
                frame: WindowFrame::new(None),
                ignores_nulls: false,
            }
            .row_number()?;
            relation = self.apply_windows(relation, &mut [&mut number]);
            relation = relation.filter(Scalar::predicate(
                Kind::Compare(Comparison::Equal),
                [number, Scalar::constant(Type::Int8, 1)],
            ));
        }
        if !order.is_empty() {
            relation = relation.apply_op(Op::Sort(order), computed.sort_keys, &[]);
        }
        Ok(QueryOutput {
            relation,
            columns: computed.outputs,
        })
    }

    fn bind_condition(&mut self, condition: Option<&Expr>, clause: &str) -> Result<Scalar> {
        condition.map_or(Ok(Scalar::boolean(true)), |it| {
            self.bind_expr(it).and_then(|it| self.require_boolean(it, clause))
        })
    }

    /// Applies `WHERE`. Its `EXISTS` and `IN` conditions become joins where they can.
    fn bind_where(&mut self, mut input: Relation, condition: Option<&Expr>) -> Result<Relation> {
        let (mut pending, mut filters, mut joins) = (Vec::from_iter(condition), Vec::new(), Vec::new());
        while let Some(condition) = pending.pop() {
            match condition {
                Expr::Nested(inner) => pending.push(inner),
                Expr::BinaryOp {
                    left,
                    op: BinaryOperator::And,
                    right,
                } => pending.extend([&**right, &**left]),
                _ => {
                    let bound = self
                        .bind_per_row_expr(condition, "WHERE")
                        .and_then(|it| self.require_boolean(it, "WHERE"))?;
                    match super::semi_join::from_condition(&bound, &input) {
                        Some(join) => joins.push(join),
                        None => filters.push(bound),
                    }
                }
            }
        }
        input = input.filter(Scalar::conjunction(filters));
        Ok(joins
            .into_iter()
            .fold(input, |input, (right, kind, on): (_, JoinType, _)| {
                input.join(right, kind, on)
            }))
    }

    fn bind_select_list(&mut self, items: &[SelectItem]) -> Result<Vec<NamedColumn>> {
        let mut outputs = Vec::new();
        for item in items {
            self.trace.needs_all_fields |= matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
            match item {
                SelectItem::UnnamedExpr(expression) => {
                    let column = match expression {
                        Expr::Identifier(name) => self.find_column(std::slice::from_ref(name))?,
                        Expr::CompoundIdentifier(path) => self.find_column(path)?,
                        _ => None,
                    };
                    let name = column.map_or_else(|| names::column_name(expression), |column| column.name);
                    outputs.push(NamedColumn {
                        name,
                        value: self.bind_expr(expression)?,
                    });
                }
                // Reject `'a' 'b'`, which sqlparser reads as an alias. PostgreSQL would concatenate the strings or
                // fail.
                SelectItem::ExprWithAlias {
                    expr: Expr::Value(literal),
                    alias,
                } if literal.value.clone().into_string().is_some() && alias.quote_style == Some('\'') => {
                    return Err(Fault::Syntax.because(format!("syntax error at or near {alias}")));
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    // An alias that is spelled like a mixed-case field keeps its case.
                    self.trace.needs_all_fields |= alias.value != normalize_ident(alias);
                    let field = self
                        .find_column(std::slice::from_ref(alias))
                        .ok()
                        .flatten()
                        .filter(|field| field.name == alias.value);
                    outputs.push(NamedColumn {
                        name: field.map_or_else(|| normalize_ident(alias), |it| it.name),
                        value: self.bind_expr(expr)?,
                    });
                }
                SelectItem::Wildcard(_) if self.current_scope().ranges.is_empty() => {
                    return Err(Fault::Syntax.because("SELECT * with no tables specified is not valid"));
                }
                SelectItem::Wildcard(options) => {
                    outputs.extend(without_excluded(self.current_scope().columns.clone(), options)?)
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options) => {
                    outputs.extend(without_excluded(
                        self.resolve_table(&names::parts(table))?.columns.clone(),
                        options,
                    )?);
                }
                other => return Err(unsupported(format!("the select item {other}"))),
            }
            if outputs.len() > MAX_COLUMNS {
                return Err(Fault::TooLarge.because(format!("the query exceeds {MAX_COLUMNS} columns")));
            }
        }
        Ok(outputs)
    }

    pub(super) fn bind_order_by(
        &mut self,
        keys: &[OrderByExpr],
        outputs: &[NamedColumn],
    ) -> Result<(Vec<Scalar>, Vec<SortDirection>)> {
        let bound = |key: &OrderByExpr| {
            let scalar = self.bind_output_ref_or_expr(&key.expr, outputs, "ORDER BY")?;
            Ok((self.sortable_key(scalar)?, sort_direction(key)?))
        };
        keys.iter().map(bound).collect()
    }

    /// An output column by its position or name, or else an expression.
    pub(super) fn bind_output_ref_or_expr(
        &mut self,
        key: &Expr,
        outputs: &[NamedColumn],
        clause: &str,
    ) -> Result<Scalar> {
        let output = match key {
            Expr::Nested(inner) => return self.bind_output_ref_or_expr(inner, outputs, clause),
            Expr::Identifier(name) => {
                let output = find_column_in(outputs, std::slice::from_ref(name), self.has_exact_match(name))?;
                self.trace.has_uncertain_name |= output.is_some_and(|it| it.name != normalize_ident(name));
                output
            }
            Expr::Value(literal) if !matches!(literal.value, ast::Value::Placeholder(_) | ast::Value::Boolean(_)) => {
                let constant = self.bind_expr(key)?;
                let Some(Value::Int(position)) = constant.as_constant() else {
                    return Err(Fault::Syntax.because(format!("non-integer constant in {clause}")));
                };
                let output = usize::try_from(position - 1).ok().and_then(|at| outputs.get(at));
                Some(
                    output.ok_or_else(|| {
                        invalid("42P10", format!("{clause} position {position} is not in select list"))
                    })?,
                )
            }
            _ => None,
        };
        output
            .map_or_else(|| self.bind_expr(key), |output| Ok(output.value.clone()))
            .and_then(|key| self.clone_within_budget(&key))
    }
}

pub(super) fn distinct(relation: Relation) -> Relation {
    let keys: Vec<_> = relation
        .columns
        .iter()
        .map(|column| (*column, column.to_scalar()))
        .collect();
    relation.project_or_aggregate(Op::Aggregate, keys)
}

fn without_excluded(mut columns: Vec<NamedColumn>, options: &WildcardAdditionalOptions) -> Result<Vec<NamedColumn>> {
    let has_others = options.opt_ilike.is_some() || options.opt_replace.is_some() || options.opt_rename.is_some();
    reject_clauses([(has_others || options.opt_except.is_some(), "this option of *")])?;
    let excluded: Vec<Vec<Ident>> = match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => vec![names::parts(name)],
        Some(ExcludeSelectItem::Multiple(all)) => all.iter().map(names::parts).collect(),
        None => Vec::new(),
    };
    for path in excluded {
        let missing = || Fault::NoColumn.because("a column in EXCLUDE does not exist");
        let name = find_column_in(&columns, &path, false)?
            .ok_or_else(missing)?
            .name
            .clone();
        columns.retain(|column| column.name != name);
    }
    Ok(columns)
}
