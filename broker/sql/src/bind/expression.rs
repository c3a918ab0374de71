//! Binds expressions.

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, CaseWhen, CastKind, CeilFloorKind, DateTimeField, Expr, UnaryOperator,
};
use values::{Type, Value};

use super::call::plain_arguments;
use super::literal::signed_number;
use super::{Binder, invalid, names, unsupported};
use crate::tree::{Kind, Mode, Scalar, Subquery};
use crate::{Fault, Result};

impl Binder<'_> {
    pub(super) fn bind_expr(&mut self, expression: &Expr) -> Result<Scalar> {
        self.runtime.cancellation.check()?;
        let start = self.references.len();
        self.bind_expr_inner(expression)
            .inspect_err(|_| self.note_failure(start))
    }

    fn bind_expr_inner(&mut self, expression: &Expr) -> Result<Scalar> {
        match expression {
            Expr::Identifier(name) => match self.bind_keyword_function(name)? {
                Some(value) => Ok(value),
                None => self.resolve_name(std::slice::from_ref(name)),
            },
            Expr::CompoundIdentifier(path) => self.resolve_name(path),
            Expr::QualifiedWildcard(table, _) => self.bind_whole_row(&names::parts(table)),
            Expr::CompoundFieldAccess { root, access_chain } => self.bind_access_chain(root, access_chain),
            Expr::Nested(inner) => self.bind_expr(inner),
            Expr::Value(literal) => self.bind_literal(&literal.value),
            Expr::TypedString(literal) => {
                let (value, (to, modifiers)) = (
                    self.bind_literal(&literal.value.value)?,
                    names::data_type(&literal.data_type)?,
                );
                // Unlike a cast, `char 'abc'` has no default length.
                let is_sized = literal.data_type.to_string().contains('(');
                self.cast(value, to, if is_sized { modifiers } else { Vec::new() })
            }
            Expr::Interval(interval) => self.bind_interval(interval),
            Expr::Cast {
                kind,
                expr,
                data_type,
                format: None,
            } => {
                let is_try = matches!(kind, CastKind::TryCast | CastKind::SafeCast);
                let cast = if is_try { Self::try_cast } else { Self::cast };
                let (to, modifiers) = names::data_type(data_type)?;
                match (&**expr, to.element()) {
                    (Expr::Array(array), Some(element)) if !is_try => {
                        let elements = array.elem.iter().map(|it| {
                            self.bind_expr(it)
                                .and_then(|it| self.cast(it, element, modifiers.clone()))
                        });
                        let elements = elements.collect::<Result<Vec<_>>>()?;
                        Ok(self.build_and_fold(to, Kind::Array, elements))
                    }
                    _ => self.bind_expr(expr).and_then(|value| cast(self, value, to, modifiers)),
                }
            }
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            } => self.bind_logical_op(Kind::Not, "NOT", &[expr]),
            Expr::UnaryOp { op, expr } => match signed_number(expression) {
                Some(text) => self.number_literal(&text),
                None => self.bind_call_with_exprs(&op.to_string(), &[expr]),
            },
            Expr::BinaryOp { left, op, right } => match op {
                BinaryOperator::And => self.bind_logical_op(Kind::And, "AND", &[left, right]),
                BinaryOperator::Or => self.bind_logical_op(Kind::Or, "OR", &[left, right]),
                _ => {
                    let left = self.bind_row(left)?;
                    let right = match &**right {
                        Expr::Subquery(query) if left.len() > 1 => self.bind_row_subquery(query)?,
                        _ => self.bind_row(right)?,
                    };
                    self.bind_row_operator(&op.to_string(), left, right)
                }
            },
            Expr::IsNull(value) => self.bind_is_null(value, false),
            Expr::IsNotNull(value) => self.bind_is_null(value, true),
            Expr::IsTrue(value) => self.bind_boolean_test(value, true.into(), false),
            Expr::IsNotTrue(value) => self.bind_boolean_test(value, true.into(), true),
            Expr::IsFalse(value) => self.bind_boolean_test(value, false.into(), false),
            Expr::IsNotFalse(value) => self.bind_boolean_test(value, false.into(), true),
            Expr::IsUnknown(value) => self.bind_boolean_test(value, Value::Null, false),
            Expr::IsNotUnknown(value) => self.bind_boolean_test(value, Value::Null, true),
            Expr::IsDistinctFrom(left, right) => self
                .bind_not_distinct(left, right)
                .map(|test| self.negate_if(true, test)),
            Expr::IsNotDistinctFrom(left, right) => self.bind_not_distinct(left, right),
            Expr::Between {
                expr,
                negated,
                low,
                high,
            } => self
                .bind_between(expr, low, high)
                .map(|it| self.negate_if(*negated, it)),
            Expr::InList { expr, list, negated } => {
                self.bind_in_list(expr, list).map(|test| self.negate_if(*negated, test))
            }
            Expr::InSubquery {
                expr,
                subquery,
                negated,
            } => self
                .bind_any_all_subquery(expr, "=", false, subquery)
                .map(|test| self.negate_if(*negated, test)),
            Expr::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => self.bind_any_all(left, &compare_op.to_string(), false, right),
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => self.bind_any_all(left, &compare_op.to_string(), true, right),
            Expr::Like {
                negated,
                any,
                expr,
                pattern,
                escape_char,
            }
            | Expr::ILike {
                negated,
                any,
                expr,
                pattern,
                escape_char,
            } => {
                let (not, any_case) = (
                    if *negated { "!" } else { "" },
                    if matches!(expression, Expr::ILike { .. }) {
                        "*"
                    } else {
                        ""
                    },
                );
                self.bind_like(
                    &format!("{not}~~{any_case}"),
                    *any,
                    expr,
                    pattern,
                    escape_char.as_deref(),
                )
            }
            Expr::SimilarTo {
                negated,
                expr,
                pattern,
                escape_char,
            } => {
                let arguments: Vec<_> = [&**pattern].into_iter().chain(escape_char.as_deref()).collect();
                let operands = vec![
                    self.bind_expr(expr)?,
                    self.bind_call_with_exprs("similar_to_escape", &arguments)?,
                ];
                self.bind_call(if *negated { "!~" } else { "~" }, operands)
            }
            Expr::Case {
                operand,
                conditions,
                else_result,
                ..
            } => self.bind_case(operand.as_deref(), conditions, else_result.as_deref()),
            Expr::Array(array) => {
                let (element, elements) = self
                    .bind_exprs(&array.elem)
                    .and_then(|all| self.coerce_to_common_type(all, "ARRAY"))?;
                if elements.is_empty() {
                    return Err(invalid(
                        "42P18",
                        "cannot determine type of empty array; cast it, as in ARRAY[]::integer[]",
                    ));
                }
                Ok(self.build_and_fold(array_of(element)?, Kind::Array, elements))
            }
            Expr::Tuple(fields) => self.bind_exprs(fields).and_then(|fields| self.make_record(fields)),
            Expr::Exists { subquery, negated } => self
                .bind_subquery_expr(subquery, Mode::Exists)
                .map(|it| self.negate_if(*negated, it)),
            Expr::Subquery(query) => self.bind_subquery_expr(query, Mode::Scalar),
            Expr::Function(function) => self.bind_function(function),
            other => self.bind_keyword_syntax_call(other),
        }
    }

    pub(super) fn bind_exprs<'e>(&mut self, expressions: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Scalar>> {
        expressions
            .into_iter()
            .map(|expression| self.bind_expr(expression))
            .collect()
    }

    /// Binds an expression in a clause that forbids aggregate, window and set-returning functions.
    pub(super) fn bind_per_row_expr(&mut self, expression: &Expr, clause: &str) -> Result<Scalar> {
        let scalar = self.bind_expr(expression)?;
        require_per_row_expr(&scalar, clause)?;
        Ok(scalar)
    }

    /// Binds calls with keyword syntax, such as `EXTRACT(year FROM x)`.
    fn bind_keyword_syntax_call(&mut self, expression: &Expr) -> Result<Scalar> {
        const NO_DATETIME_FIELD: CeilFloorKind = CeilFloorKind::DateTimeField(DateTimeField::NoDateTime);
        match expression {
            Expr::AtTimeZone { timestamp, time_zone } => self.bind_call_with_exprs("timezone", &[time_zone, timestamp]),
            Expr::Ceil { expr, field } if *field == NO_DATETIME_FIELD => self.bind_call_with_exprs("ceil", &[expr]),
            Expr::Floor { expr, field } if *field == NO_DATETIME_FIELD => self.bind_call_with_exprs("floor", &[expr]),
            Expr::Position { expr, r#in } => self.bind_call_with_exprs("position", &[r#in, expr]),
            Expr::Extract { field, expr, .. } => {
                let field = Scalar::constant(Type::Text, field.to_string().trim_matches(['\'', '"']).to_lowercase());
                let operands = vec![field, self.bind_expr(expr)?];
                self.bind_call("extract", operands)
            }
            Expr::Substring {
                expr,
                substring_from,
                substring_for,
                shorthand,
                ..
            } => {
                let mut operands = self.bind_exprs(
                    [expr]
                        .into_iter()
                        .chain(substring_from)
                        .chain(substring_for)
                        .map(|it| &**it),
                )?;
                if substring_from.is_none() && substring_for.is_some() {
                    operands.insert(1, Scalar::constant(Type::Int4, 1));
                    operands[2] = self.convert(operands[2].clone(), Type::Int4)?;
                }
                self.bind_call(if *shorthand { "substr" } else { "substring" }, operands)
            }
            Expr::Trim {
                trim_where,
                trim_what,
                expr,
                trim_characters,
            } => {
                let arguments = [&**expr]
                    .into_iter()
                    .chain(trim_what.as_deref())
                    .chain(trim_characters.iter().flatten());
                self.bind_call_with_exprs(names::trim_function_name(*trim_where), &arguments.collect::<Vec<_>>())
            }
            Expr::Overlay {
                expr,
                overlay_what,
                overlay_from,
                overlay_for,
            } => {
                let arguments = [expr, overlay_what, overlay_from].into_iter().chain(overlay_for);
                self.bind_call_with_exprs("overlay", &arguments.map(|it| &**it).collect::<Vec<_>>())
            }
            Expr::Collate { collation, .. } => Err(unsupported(format!("the collation {collation}"))),
            other => Err(unsupported(format!("the expression {other}"))),
        }
    }

    fn bind_logical_op(&mut self, kind: Kind, name: &str, arguments: &[&Expr]) -> Result<Scalar> {
        let operands = arguments
            .iter()
            .map(|it| self.bind_expr(it).and_then(|it| self.require_boolean(it, name)));
        let operands = operands.collect::<Result<Vec<_>>>()?;
        Ok(self.build_and_fold(Type::Bool, kind, operands))
    }

    pub(super) fn negate_if(&mut self, negated: bool, test: Scalar) -> Scalar {
        if negated {
            self.build_and_fold(Type::Bool, Kind::Not, [test])
        } else {
            test
        }
    }

    fn bind_is_null(&mut self, value: &Expr, negated: bool) -> Result<Scalar> {
        let value = self.bind_expr(value)?;
        Ok(match value.kind {
            // Leave the parameter untyped, because a later use may determine its type.
            Kind::Parameter(number) => Scalar::boolean(self.parameters[number].bytes.is_none() != negated),
            _ => self.build_and_fold(Type::Bool, Kind::IsNull { negated }, [value]),
        })
    }

    fn bind_boolean_test(&mut self, value: &Expr, expected: Value, negated: bool) -> Result<Scalar> {
        let value = self
            .bind_expr(value)
            .and_then(|value| self.require_boolean(value, "IS"))?;
        let test = self.build_and_fold(
            Type::Bool,
            Kind::NotDistinct,
            [value, Scalar::constant(Type::Bool, expected)],
        );
        Ok(self.negate_if(negated, test))
    }

    fn bind_like(
        &mut self,
        operator: &str,
        is_any: bool,
        value: &Expr,
        pattern: &Expr,
        escape: Option<&Expr>,
    ) -> Result<Scalar> {
        let pattern = match (is_any, pattern, escape) {
            (false, Expr::Function(list), None) if matches!(&*names::unqualified(&list.name), "all" | "some") => {
                let [patterns] = plain_arguments(list)?[..] else {
                    return Err(unsupported(list));
                };
                return self.bind_any_all(value, operator, names::unqualified(&list.name) == "all", patterns);
            }
            (true, _, None) => return self.bind_any_all(value, operator, false, pattern),
            (true, ..) => return Err(unsupported("LIKE ANY with ESCAPE")),
            (false, _, Some(escape)) => self.bind_call_with_exprs("like_escape", &[pattern, escape])?,
            (false, _, None) => self.bind_expr(pattern)?,
        };
        let operands = vec![self.bind_expr(value)?, pattern];
        self.bind_call(operator, operands)
    }

    fn bind_case(&mut self, operand: Option<&Expr>, branches: &[CaseWhen], default: Option<&Expr>) -> Result<Scalar> {
        let build = |this: &mut Self, operand: Option<Scalar>| {
            let (mut conditions, mut results) = (Vec::new(), Vec::new());
            for branch in branches {
                let condition = this.bind_expr(&branch.condition)?;
                conditions.push(match &operand {
                    Some(operand) => this
                        .clone_within_budget(operand)
                        .and_then(|operand| this.bind_operator("=", operand, condition))?,
                    None => this.require_boolean(condition, "CASE/WHEN")?,
                });
                results.push(this.bind_expr(&branch.result)?);
            }
            // The default comes first when the common type is chosen.
            results.insert(
                0,
                default.map_or(Ok(Scalar::null(Type::Unknown)), |it| this.bind_expr(it))?,
            );
            let (of, mut results) = this.coerce_to_common_type(results, "CASE")?;
            let default = results.remove(0);
            let operands: Vec<_> = conditions
                .into_iter()
                .zip(results)
                .flat_map(<[_; 2]>::from)
                .chain([default])
                .collect();
            if operands.iter().any(|operand| operand.contains(Kind::returns_set)) {
                return Err(unsupported("a set-returning function in CASE"));
            }
            Ok(this.build_and_fold(of, Kind::Case, operands))
        };
        match operand {
            Some(operand) => {
                let operand = self
                    .bind_expr(operand)
                    .and_then(|operand| self.coerce_unknown_to_text(operand))?;
                self.eval_once(operand, |this, operand| build(this, Some(operand)))
            }
            None => build(self, None),
        }
    }

    /// Builds an expression that uses a value several times, and evaluates that value once.
    pub(super) fn eval_once(
        &mut self,
        value: Scalar,
        build: impl FnOnce(&mut Self, Scalar) -> Result<Scalar>,
    ) -> Result<Scalar> {
        // Inline a simple value, so that comparisons and pushdown can still inspect it.
        if !value.is_volatile() && !value.contains(|kind| matches!(kind, Kind::Case | Kind::And | Kind::Or | Kind::Let))
        {
            return build(self, value);
        }
        let body = build(self, Scalar::new(value.of, Kind::Local(0), []))?;
        Ok(self.build_and_fold(body.of, Kind::Let, [value, body]))
    }

    pub(super) fn make_record(&mut self, fields: Vec<Scalar>) -> Result<Scalar> {
        let names = (1..=fields.len()).map(|number| format!("f{number}")).collect();
        let fields = fields
            .into_iter()
            .map(|field| self.coerce_unknown_to_text(field))
            .collect::<Result<Vec<_>>>()?;
        Ok(Scalar::new(Type::Record, Kind::Record(names), fields))
    }

    pub(super) fn bind_subquery_expr(&mut self, query: &ast::Query, mode: Mode) -> Result<Scalar> {
        // A repeated subquery must be the same expression, so that it matches `GROUP BY` and `DISTINCT`.
        let is_shared = self
            .scopes
            .last()
            .is_some_and(|scope| scope.cte_count == self.ctes.len());
        let mut earlier = self
            .scopes
            .last()
            .filter(|_| is_shared)
            .into_iter()
            .flat_map(|scope| &scope.subqueries);
        if let Some((.., scalar)) = earlier.find(|(known, known_mode, _)| *known_mode == mode && known == query) {
            return Ok(scalar.clone());
        }
        let (relation, _) = self.bind_subquery(query)?;
        let is_repeatable = is_shared && !relation.is_volatile();
        let (of, relation) = match (mode, &relation.columns[..]) {
            (Mode::Exists, _) => (Type::Bool, self.project(relation, Vec::new())),
            (Mode::Array, [only]) => (array_of(only.of)?, relation),
            (_, [only]) => (only.of, relation),
            _ => return Err(Fault::Syntax.because("subquery must return only one column")),
        };
        let scalar = Subquery::build_expr(of, mode, relation, &mut self.next_id);
        if let Some(scope) = self.scopes.last_mut().filter(|_| is_repeatable) {
            scope.subqueries.push((query.clone(), mode, scalar.clone()));
        }
        Ok(scalar)
    }

    /// The columns of a subquery's only row.
    fn bind_row_subquery(&mut self, query: &ast::Query) -> Result<Vec<Scalar>> {
        let (relation, _) = self.bind_subquery(query)?;
        let columns = relation.columns.clone();
        let record = self.make_record(columns.iter().map(|column| column.to_scalar()).collect())?;
        let row = Subquery::build_expr(
            Type::Record,
            Mode::Scalar,
            self.project(relation, vec![record]),
            &mut self.next_id,
        );
        Ok(columns
            .iter()
            .enumerate()
            .map(|(at, it)| Scalar::new(it.of, Kind::Field(at), [row.clone()]))
            .collect())
    }
}

pub(super) fn require_per_row_expr(scalar: &Scalar, clause: &str) -> Result<()> {
    let (code, what) = match scalar {
        _ if scalar.contains(Kind::is_aggregate) => ("42803", "aggregate"),
        _ if scalar.contains(Kind::is_window) => ("42P20", "window"),
        _ if scalar.contains(Kind::returns_set) => ("0A000", "set-returning"),
        _ => return Ok(()),
    };
    Err(invalid(code, format!("{what} functions are not allowed in {clause}")))
}

pub(super) fn array_of(element: Type) -> Result<Type> {
    element
        .array()
        .ok_or_else(|| unsupported("an array with several dimensions"))
}
