//! Binds `FROM`: tables, subqueries, functions and joins.

use datafusion::logical_expr::JoinType;
use datafusion::sql::sqlparser::ast::{Ident, JoinConstraint, JoinOperator, TableAlias, TableFactor, TableWithJoins};
use values::Type;

use super::call::positional_argument;
use super::names::{self, normalize_ident};
use super::query::QueryOutput;
use super::scope::{NamedColumn, Scope, find_column_in};
use super::{Binder, Table, invalid, reject_clauses, unsupported};
use crate::tree::{Kind, Mode, Op, Relation, Scalar, Subquery};
use crate::{Fault, Result};

pub(super) type FromItem = (Relation, Scope);

impl Binder<'_> {
    pub(super) fn bind_from(&mut self, items: &[TableWithJoins]) -> Result<FromItem> {
        let Some((first, others)) = items.split_first() else {
            return Ok((Relation::single_empty_row(), Scope::default()));
        };
        let mut left = self.bind_table_with_joins(first, &Scope::default())?;
        for item in others {
            let right = self.bind_table_with_joins(item, &left.1)?;
            left = self.bind_join(left, right, JoinType::Inner, &JoinConstraint::None)?;
        }
        Ok(left)
    }

    /// Binds a table and its joins. `lateral_scope` holds the earlier `FROM` items, which `LATERAL` may reference.
    fn bind_table_with_joins(&mut self, item: &TableWithJoins, lateral_scope: &Scope) -> Result<FromItem> {
        let mut left = self.bind_table_factor(&item.relation, lateral_scope)?;
        for join in &item.joins {
            let (kind, constraint) = match &join.join_operator {
                JoinOperator::CrossJoin(constraint @ JoinConstraint::None) => (JoinType::Inner, constraint),
                JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinType::Inner, constraint),
                JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinType::Left, constraint),
                JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (JoinType::Right, constraint),
                JoinOperator::FullOuter(constraint) => (JoinType::Full, constraint),
                JoinOperator::LeftSemi(_)
                | JoinOperator::RightSemi(_)
                | JoinOperator::LeftAnti(_)
                | JoinOperator::RightAnti(_) => {
                    return Err(
                        Fault::Unsupported.because("SEMI and ANTI joins are not supported; use WHERE [NOT] EXISTS")
                    );
                }
                JoinOperator::AsOf { .. } => {
                    return Err(
                        Fault::Unsupported.because("ASOF JOIN is not supported; use LATERAL with ORDER BY and LIMIT 1")
                    );
                }
                _ => return Err(unsupported(join.to_string().trim())),
            };
            if *constraint == JoinConstraint::None && !matches!(join.join_operator, JoinOperator::CrossJoin(_)) {
                return Err(Fault::Syntax.because("syntax error: JOIN requires ON or USING, unless it is a CROSS JOIN"));
            }
            let right =
                self.bind_table_factor(&join.relation, &merge_scopes(lateral_scope.clone(), left.1.clone())?)?;
            left = self.bind_join(left, right, kind, constraint)?;
        }
        Ok(left)
    }

    fn bind_table_factor(&mut self, factor: &TableFactor, lateral_scope: &Scope) -> Result<FromItem> {
        self.count_copied_nodes(lateral_scope.columns.len() / 8)?;
        let lateral_scope = &mut lateral_scope.clone();
        match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                Err(Fault::Unsupported.because("TABLESAMPLE is not supported; use WHERE random() < 0.1"))
            }
            TableFactor::Table {
                name,
                alias,
                args: None,
                with_hints,
                version: None,
                with_ordinality: false,
                ..
            } if with_hints.is_empty() => {
                let name = names::table_name(&names::parts(name));
                let common = if name.schema.is_none() {
                    self.inline_cte(&name.name)?
                } else {
                    None
                };
                let (relation, columns) = match (common, self.tables.get_key_value(&name)) {
                    (Some(common), _) => common,
                    (None, Some((name, Table::Topic(table)))) => return self.bind_topic(name, table, alias.as_ref()),
                    (None, Some((_, Table::Catalog(provider, columns)))) => {
                        let (names, types): (Vec<_>, Vec<_>) = columns.iter().cloned().unzip();
                        (
                            Relation::new(Op::Scan(provider.clone()), [], Vec::new(), self.new_columns(&types)),
                            names,
                        )
                    }
                    (None, None) => {
                        self.missing = Some(name);
                        return Err(Fault::Internal.because("a table is not open"));
                    }
                };
                new_from_item(relation, columns, name.name, alias.as_ref())
            }
            TableFactor::Derived {
                lateral,
                subquery,
                alias,
                ..
            } => {
                let (relation, columns) = if *lateral {
                    self.in_scope(lateral_scope, |this| this.bind_subquery(subquery))?
                } else {
                    self.bind_subquery(subquery)?
                };
                new_from_item(relation, columns, String::new(), alias.as_ref())
            }
            TableFactor::Table {
                name,
                alias,
                args: Some(ast_arguments),
                with_ordinality,
                ..
            } => {
                let arguments = ast_arguments
                    .args
                    .iter()
                    .map(positional_argument)
                    .collect::<Result<Vec<_>>>()?;
                self.in_scope(lateral_scope, |this| {
                    this.bind_table_function(&names::unqualified(name), &arguments, *with_ordinality, alias.as_ref())
                })
            }
            TableFactor::Function {
                name,
                args,
                with_ordinality,
                alias,
                ..
            } => {
                let arguments = args.iter().map(positional_argument).collect::<Result<Vec<_>>>()?;
                self.in_scope(lateral_scope, |this| {
                    this.bind_table_function(&names::unqualified(name), &arguments, *with_ordinality, alias.as_ref())
                })
            }
            TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset: false,
                with_ordinality,
                ..
            } => {
                let arguments: Vec<_> = array_exprs.iter().collect();
                self.in_scope(lateral_scope, |this| {
                    this.bind_table_function("unnest", &arguments, *with_ordinality, alias.as_ref())
                })
            }
            TableFactor::NestedJoin {
                table_with_joins,
                alias,
            } => match (self.bind_table_with_joins(table_with_joins, lateral_scope)?, alias) {
                (source, None) => Ok(source),
                ((relation, scope), Some(_)) => {
                    Ok((relation, aliased_scope(scope.columns, String::new(), alias.as_ref())?))
                }
            },
            other => Err(unsupported(format!("{other} in FROM"))),
        }
    }

    fn bind_join(
        &mut self,
        mut left: FromItem,
        mut right: FromItem,
        kind: JoinType,
        constraint: &JoinConstraint,
    ) -> Result<FromItem> {
        let left_ranges = left.1.ranges.len();
        let is_lateral = right.0.outer_columns().keys().any(|id| left.0.has_column(*id));
        if matches!(kind, JoinType::Right | JoinType::Full) {
            left = self.add_outer_join_marker(left);
        }
        let shared: Vec<Vec<Ident>> = match constraint {
            JoinConstraint::Using(columns) => columns.iter().map(names::parts).collect(),
            JoinConstraint::Natural => {
                self.trace.needs_all_fields = true;
                let shared = left
                    .1
                    .columns
                    .iter()
                    .filter(|it| right.1.columns.iter().any(|other| other.name == it.name));
                shared
                    .map(|column| vec![Ident::with_quote('"', &column.name)])
                    .collect()
            }
            JoinConstraint::On(_) | JoinConstraint::None => Vec::new(),
        };
        let (mut conditions, mut columns) = (Vec::new(), Vec::new());
        for name in shared {
            let (one, other) = (
                take_using_column(&mut left.1, &name, "left")?,
                take_using_column(&mut right.1, &name, "right")?,
            );
            self.trace.needs_all_fields |= one.name != other.name || one.name != normalize_ident(&name[0]);
            conditions.push(self.bind_operator("=", one.value.clone(), other.value.clone())?);
            let types = [one.value.of, other.value.of];
            let (of, mut both) = self.coerce_to_common_type(vec![one.value, other.value], "JOIN/USING")?;
            let value = match kind {
                JoinType::Full => Scalar::new(of, Kind::Coalesce, both),
                // Prefer the side that needs no conversion.
                JoinType::Inner => both.remove(usize::from(types[0] != of && types[1] == of)),
                _ => both.remove(usize::from(kind == JoinType::Right)),
            };
            columns.push(NamedColumn {
                name: one.name,
                value: self.clone_within_budget(&value)?,
            });
        }
        if matches!(kind, JoinType::Left | JoinType::Full) && !is_lateral {
            right = self.add_outer_join_marker(right);
        }
        let mut scope = merge_scopes(left.1, right.1)?;
        scope.columns.splice(0..0, columns);
        if let JoinConstraint::On(condition) = constraint {
            let condition = self.in_scope(&mut scope, |this| this.bind_per_row_expr(condition, "JOIN conditions"))?;
            conditions.push(self.require_boolean(condition, "JOIN/ON")?);
        }
        let on = Scalar::conjunction(conditions);
        match kind {
            _ if !is_lateral => Ok((left.0.join(right.0, kind, on), scope)),
            JoinType::Inner => Ok((self.lateral_join(left.0, right.0, false).0.filter(on), scope)),
            JoinType::Left => {
                let (relation, is_present) = self.lateral_join(left.0, right.0.filter(on), true);
                let marked = scope.ranges[left_ranges..]
                    .iter_mut()
                    .filter(|range| range.is_present.as_constant().is_some());
                marked.for_each(|range| range.is_present = is_present.clone());
                Ok((relation, scope))
            }
            _ => Err(invalid("42P10", "a LATERAL reference requires an inner or left join")),
        }
    }

    /// Adds a marker column that distinguishes a table's rows from the NULL-extended rows of an outer join.
    fn add_outer_join_marker(&mut self, (relation, mut scope): FromItem) -> FromItem {
        let (marker, truth) = self.column_for(Scalar::boolean(true));
        scope
            .ranges
            .iter_mut()
            .filter(|range| range.is_present == truth)
            .for_each(|range| range.is_present = marker.to_scalar());
        (relation.append_columns([(marker, truth)]), scope)
    }

    /// Joins each left row with the rows that the right side returns for it. Also returns a condition that is false for
    /// the NULL-extended rows of an outer join.
    fn lateral_join(&mut self, left: Relation, right: Relation, is_outer: bool) -> (Relation, Scalar) {
        let is_present = |number: Scalar| Scalar::predicate(Kind::IsNull { negated: true }, [number]);
        if matches!(right.op, Op::Unnest { .. }) && right.inputs[0].is_single_empty_row() {
            let number = right.columns[right.columns.len() - 1].to_scalar();
            return (
                left.apply_op(Op::Unnest { is_outer }, right.scalars, &right.columns),
                is_present(number),
            );
        }
        let (row, number) = (self.new_column(Type::Record), self.new_column(Type::Int8));
        let fields = right
            .columns
            .iter()
            .enumerate()
            .map(|(at, it)| (*it, Scalar::new(it.of, Kind::Field(at), [row.to_scalar()])));
        let fields: Vec<_> = fields.collect();
        let rows = Subquery::build_expr(Type::Array(&Type::Record), Mode::Rows, right, &mut self.next_id);
        (
            left.apply_op(Op::Unnest { is_outer }, vec![rows], &[row, number])
                .append_columns(fields),
            is_present(number.to_scalar()),
        )
    }
}

fn new_from_item(relation: Relation, names: Vec<String>, name: String, alias: Option<&TableAlias>) -> Result<FromItem> {
    let QueryOutput { relation, columns } = QueryOutput::new(relation, names);
    let scope = aliased_scope(columns, name, alias)?;
    Ok((relation, scope))
}

pub(super) fn aliased_scope(mut columns: Vec<NamedColumn>, name: String, alias: Option<&TableAlias>) -> Result<Scope> {
    let mut names: Vec<_> = columns.iter().map(|column| column.name.clone()).collect();
    apply_column_aliases(&mut names, alias)?;
    columns
        .iter_mut()
        .zip(names)
        .for_each(|(column, name)| column.name = name);
    Ok(Scope::for_table(
        alias.map_or(name, |alias| normalize_ident(&alias.name)),
        columns,
    ))
}

pub(super) fn apply_column_aliases(names: &mut [String], alias: Option<&TableAlias>) -> Result<()> {
    let aliases = alias.map_or(&[][..], |alias| &alias.columns);
    reject_clauses([(
        aliases.iter().any(|column| column.data_type.is_some()),
        "a column definition list",
    )])?;
    if aliases.len() > names.len() {
        return Err(invalid(
            "42P10",
            format!("the table has {} columns, but {} are named", names.len(), aliases.len()),
        ));
    }
    names
        .iter_mut()
        .zip(aliases)
        .for_each(|(name, alias)| *name = normalize_ident(&alias.name));
    Ok(())
}

fn merge_scopes(mut left: Scope, right: Scope) -> Result<Scope> {
    if let Some(range) = right
        .ranges
        .iter()
        .find(|it| !it.name.is_empty() && left.ranges.iter().any(|other| other.name == it.name))
    {
        return Err(invalid(
            "42712",
            format!("table name \"{}\" specified more than once", range.name),
        ));
    }
    left.ranges.extend(right.ranges);
    left.columns.extend(right.columns);
    Ok(left)
}

/// Removes a `USING` column from the unqualified names of one side.
fn take_using_column(scope: &mut Scope, name: &[Ident], side: &str) -> Result<NamedColumn> {
    let missing = || {
        Fault::NoColumn.because(format!(
            "column {} in USING does not exist in the {side} table",
            name[0]
        ))
    };
    let column = find_column_in(&scope.columns, name, false)?
        .ok_or_else(missing)?
        .clone();
    scope.columns.retain(|other| other.name != column.name);
    Ok(column)
}
