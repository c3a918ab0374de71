//! Binds comparisons of values, rows, lists and subqueries.

use datafusion::sql::sqlparser::ast::{self, Expr};
use values::Type;

use super::call::plain_arguments;
use super::coerce::text_if_unknown;
use super::expression::array_of;
use super::{Binder, invalid, names};
use crate::read::TextOrder;
use crate::tree::{Cache, Comparison, Kind, Mode, Scalar, Subquery};
use crate::{Fault, Result};

/// The type in which PostgreSQL's operators compare two types.
fn comparison_type(left: Type, right: Type) -> Option<Type> {
    let is_string = |of: Type| matches!(of.category(), 'S' | 'Z');
    let of = match (left, right) {
        (Type::Unknown, other) | (other, Type::Unknown) => text_if_unknown(other),
        _ if left == right => left,
        (Type::Bpchar, Type::Varchar) | (Type::Varchar, Type::Bpchar) => Type::Bpchar,
        _ if is_string(left) && is_string(right) => Type::Text,
        (oid, other) | (other, oid) if oid.is_oid() && (other.is_oid() || other.is_integer()) => Type::Oid,
        (Type::Float4, other) | (other, Type::Float4) if other.category() == 'N' && !other.is_oid() => Type::Float8,
        (Type::Time, Type::Interval) | (Type::Interval, Type::Time) => Type::Interval,
        (Type::Array(_), _) | (_, Type::Array(_)) => return None,
        _ => values::common_type(&[left, right])?,
    };
    // Topic names can be longer than a `name`.
    Some(if matches!(of, Type::Name | Type::Varchar) {
        Type::Text
    } else {
        of
    })
    .filter(|of| values::is_ordered(*of))
}

fn is_equality(symbol: &str) -> bool {
    matches!(
        Comparison::from_symbol(symbol),
        Some(Comparison::Equal | Comparison::NotEqual)
    )
}

impl Binder<'_> {
    /// Binds a row constructor to its fields, and any other expression to a single value.
    pub(super) fn bind_row(&mut self, expression: &Expr) -> Result<Vec<Scalar>> {
        match expression {
            Expr::Nested(inner) => self.bind_row(inner),
            Expr::Tuple(fields) => self.bind_exprs(fields),
            Expr::Function(function) if names::unqualified(&function.name) == "row" => {
                let fields = self.bind_exprs(plain_arguments(function)?)?;
                if fields.len() > 1 {
                    Ok(fields)
                } else {
                    Ok(vec![self.make_record(fields)?])
                }
            }
            _ => Ok(vec![self.bind_expr(expression)?]),
        }
    }

    fn row_to_scalar(&mut self, mut row: Vec<Scalar>) -> Result<Scalar> {
        if row.len() == 1 {
            Ok(row.remove(0))
        } else {
            self.make_record(row)
        }
    }

    pub(super) fn bind_operator(&mut self, symbol: &str, left: Scalar, right: Scalar) -> Result<Scalar> {
        match Comparison::from_symbol(symbol) {
            Some(comparison) => self
                .coerce_pair(symbol, left, right)
                .map(|pair| self.build_and_fold(Type::Bool, Kind::Compare(comparison), pair)),
            None => self.bind_call(symbol, vec![left, right]),
        }
    }

    /// Converts both sides of a comparison to one type.
    pub(super) fn coerce_pair(&mut self, symbol: &str, left: Scalar, right: Scalar) -> Result<[Scalar; 2]> {
        let of = self.comparison_type(symbol, &left, &right)?;
        let pair = [self.convert(left, of)?, self.convert(right, of)?];
        self.comparable_pair(pair, is_equality(symbol))
    }

    fn comparison_type(&self, symbol: &str, left: &Scalar, right: &Scalar) -> Result<Type> {
        let missing = || {
            invalid(
                "42883",
                format!("operator does not exist: {} {symbol} {}", left.of, right.of),
            )
        };
        self.inferred_comparison_type(left, right)
            .or(comparison_type(left.of, right.of))
            .ok_or_else(missing)
    }

    pub(super) fn bind_row_operator(&mut self, symbol: &str, left: Vec<Scalar>, right: Vec<Scalar>) -> Result<Scalar> {
        if let ([left], [right]) = (&left[..], &right[..])
            && [left, right]
                .iter()
                .all(|it| matches!(&it.kind, Kind::Record(names) if names == &["f1"]))
        {
            return self.bind_operator(symbol, left.operands[0].clone(), right.operands[0].clone());
        }
        let comparison = Comparison::from_symbol(symbol).filter(|_| left.len() > 1 && right.len() > 1);
        let Some(comparison) = comparison else {
            if symbol == "OVERLAPS" {
                return self.bind_call("overlaps", [left, right].concat());
            }
            let (left, right) = (self.row_to_scalar(left)?, self.row_to_scalar(right)?);
            return self.bind_operator(symbol, left, right);
        };
        let mut pairs = self.coerce_pairs(symbol, left, right)?;
        let compare = |comparison, pair: [Scalar; 2]| Scalar::predicate(Kind::Compare(comparison), pair);
        if let Comparison::Equal | Comparison::NotEqual = comparison {
            let tests: Vec<_> = pairs.into_iter().map(|pair| compare(comparison, pair)).collect();
            return Ok(Scalar::predicate(
                if comparison == Comparison::Equal {
                    Kind::And
                } else {
                    Kind::Or
                },
                tests,
            ));
        }
        // The first pair that is unequal or contains a NULL determines the result.
        let (last, mut operands) = (pairs.pop().expect("a row has fields"), Vec::new());
        for [left, right] in pairs {
            let is_equal = compare(
                Comparison::Equal,
                [self.clone_within_budget(&left)?, self.clone_within_budget(&right)?],
            );
            operands.push(Scalar::predicate(
                Kind::Not,
                [Scalar::predicate(Kind::NotDistinct, [is_equal, Scalar::boolean(true)])],
            ));
            operands.push(compare(comparison, [left, right]));
        }
        operands.push(compare(comparison, last));
        Ok(Scalar::predicate(Kind::Case, operands))
    }

    fn coerce_pairs(&mut self, symbol: &str, left: Vec<Scalar>, right: Vec<Scalar>) -> Result<Vec<[Scalar; 2]>> {
        if left.len() != right.len() {
            return Err(Fault::Syntax.because("unequal number of entries in row expressions"));
        }
        left.into_iter()
            .zip(right)
            .map(|(left, right)| self.coerce_pair(symbol, left, right))
            .collect()
    }

    pub(super) fn bind_not_distinct(&mut self, left: &Expr, right: &Expr) -> Result<Scalar> {
        let (mut left, mut right) = (self.bind_row(left)?, self.bind_row(right)?);
        if left.len() == 1 || right.len() == 1 {
            (left, right) = (vec![self.row_to_scalar(left)?], vec![self.row_to_scalar(right)?]);
        }
        let pairs = self.coerce_pairs("=", left, right)?.into_iter();
        Ok(Scalar::conjunction(
            pairs.map(|pair| self.build_and_fold(Type::Bool, Kind::NotDistinct, pair)),
        ))
    }

    /// Binds a value or row that `build` may use several times.
    fn with_bound_row(
        &mut self,
        value: &Expr,
        build: impl FnOnce(&mut Self, &[Scalar]) -> Result<Scalar>,
    ) -> Result<Scalar> {
        match <[_; 1]>::try_from(self.bind_row(value)?) {
            Ok([value]) => self.eval_once(value, |this, value| build(this, &[value])),
            Err(row) => build(self, &row),
        }
    }

    fn compare_cloned_row(&mut self, symbol: &str, left: &[Scalar], right: Vec<Scalar>) -> Result<Scalar> {
        let left = left
            .iter()
            .map(|field| self.clone_within_budget(field))
            .collect::<Result<_>>()?;
        self.bind_row_operator(symbol, left, right)
    }

    pub(super) fn bind_between(&mut self, value: &Expr, low: &Expr, high: &Expr) -> Result<Scalar> {
        self.with_bound_row(value, |this, value| {
            let (low, high) = (this.bind_row(low)?, this.bind_row(high)?);
            let tests = [
                this.compare_cloned_row(">=", value, low)?,
                this.compare_cloned_row("<=", value, high)?,
            ];
            Ok(this.build_and_fold(Type::Bool, Kind::And, tests))
        })
    }

    pub(super) fn bind_in_list(&mut self, value: &Expr, list: &[Expr]) -> Result<Scalar> {
        self.with_bound_row(value, |this, value| {
            let items = list
                .iter()
                .map(|item| this.bind_row(item))
                .collect::<Result<Vec<_>>>()?;
            let is_fixed = |item: &Vec<Scalar>| item.len() == 1 && !item[0].has_columns();
            let (fixed, mut others): (Vec<_>, Vec<_>) = items.into_iter().partition(is_fixed);
            // If the list has several constants, put them in one array. Its element type is the common type of the
            // constants and the tested value.
            let types: Vec<_> = value.iter().chain(fixed.iter().flatten()).map(|it| it.of).collect();
            let is_listed = value.len() == 1
                && value[0].kind != Kind::JsonText
                && fixed.len() > 1
                && *this.text_order(&value[0]) != TextOrder::Instants;
            let element = values::common_type(&types).filter(|of| is_listed && *of != Type::Record);
            let mut tests = Vec::new();
            match element
                .and_then(|of| comparison_type(of, of))
                .and_then(|of| Some((of, of.array()?)))
            {
                Some((element, array)) => {
                    let elements = fixed.into_iter().flatten().map(|item| this.convert(item, element));
                    let elements = elements.collect::<Result<Vec<_>>>()?;
                    let (value, array) = (
                        this.clone_within_budget(&value[0])?,
                        this.build_and_fold(array, Kind::Array, elements),
                    );
                    tests.push(this.bind_any_all_array(value, "=", false, array)?);
                }
                None => others.extend(fixed),
            }
            for item in others {
                tests.push(this.compare_cloned_row("=", value, item)?);
            }
            Ok(if tests.len() == 1 {
                tests.remove(0)
            } else {
                this.build_and_fold(Type::Bool, Kind::Or, tests)
            })
        })
    }

    /// Binds `op ANY (...)` and `op ALL (...)`.
    pub(super) fn bind_any_all(&mut self, value: &Expr, symbol: &str, is_all: bool, right: &Expr) -> Result<Scalar> {
        if let Expr::Subquery(query) = right {
            return self.bind_any_all_subquery(value, symbol, is_all, query);
        }
        let (value, array) = (self.bind_expr(value)?, self.bind_expr(right)?);
        self.bind_any_all_array(value, symbol, is_all, array)
    }

    fn bind_any_all_array(&mut self, value: Scalar, symbol: &str, is_all: bool, mut array: Scalar) -> Result<Scalar> {
        if array.of == Type::Unknown {
            array = self.convert(
                array,
                array_of(comparison_type(value.of, Type::Unknown).unwrap_or(value.of))?,
            )?;
        }
        let element = array
            .of
            .element()
            .ok_or_else(|| invalid("42809", "op ANY/ALL (array) requires array on right side"))?;
        let element = Scalar::new(element, Kind::Local(0), []);
        let is_comparison = Comparison::from_symbol(symbol).is_some();
        let of = if is_comparison {
            self.comparison_type(symbol, &value, &element)?
        } else {
            text_if_unknown(value.of)
        };
        let value = self.convert(value, of)?;
        if is_equality(symbol) {
            self.has_instants([&value], true)?;
        } else if is_comparison {
            self.reject_instants([&value], "ANY or ALL")?;
        }
        if let (Some(Comparison::Equal), false) | (Some(Comparison::NotEqual), true) =
            (Comparison::from_symbol(symbol), is_all)
        {
            let array = self.convert(array, array_of(of)?)?;
            let varies = array.has_columns()
                || array.is_volatile()
                || array.contains(|it| it.is_aggregate() || it.is_window() || it.returns_set());
            let test = self.build_and_fold(Type::Bool, Kind::In((!varies).then(Cache::default)), [value, array]);
            return Ok(self.negate_if(is_all, test));
        }
        let element = if is_comparison {
            self.convert(element, of)?
        } else {
            element
        };
        let test = self.bind_operator(symbol, Scalar::new(of, Kind::Local(1), []), element)?;
        let test = self.require_boolean(test, "ANY or ALL")?;
        Ok(self.build_and_fold(Type::Bool, Kind::Quantified { is_all }, [value, array, test]))
    }

    pub(super) fn bind_any_all_subquery(
        &mut self,
        value: &Expr,
        symbol: &str,
        is_all: bool,
        query: &ast::Query,
    ) -> Result<Scalar> {
        let (row, (relation, _)) = (self.bind_row(value)?, self.bind_subquery(query)?);
        if row.len() != relation.columns.len() {
            return Err(Fault::Syntax.because("subquery has the wrong number of columns"));
        }
        if let ([value], [column]) = (&row[..], &relation.columns[..])
            && let Some(of) = column.of.array()
        {
            // Cast inside the subquery, so that each value is cast only once.
            let to = self
                .comparison_type(symbol, value, &column.to_scalar())
                .ok()
                .filter(|_| Comparison::from_symbol(symbol).is_some());
            let converted = self.convert(column.to_scalar(), to.unwrap_or(column.of))?;
            let (of, relation) = (
                converted.of.array().unwrap_or(of),
                self.project(relation, vec![converted]),
            );
            let array = Subquery::build_expr(of, Mode::Array, relation, &mut self.next_id);
            return self.bind_any_all_array(value.clone(), symbol, is_all, array);
        }
        if symbol == "=" && !is_all && relation.outer_columns().is_empty() {
            let pairs = self.coerce_pairs(
                symbol,
                row,
                relation.columns.iter().map(|column| column.to_scalar()).collect(),
            )?;
            let (mut values, columns): (Vec<_>, _) = pairs.into_iter().map(<(_, _)>::from).unzip();
            let relation = self.project(relation, columns);
            let rows = Subquery::build_expr(Type::Array(&Type::Record), Mode::Rows, relation, &mut self.next_id);
            values.push(rows);
            return Ok(Scalar::predicate(Kind::InRows(Cache::default()), values));
        }
        let field =
            |local, at, of| Scalar::new(of, Kind::Field(at), [Scalar::new(Type::Record, Kind::Local(local), [])]);
        let (mut values, mut left, mut right) = (Vec::new(), Vec::new(), Vec::new());
        for (at, (value, column)) in row.into_iter().zip(&relation.columns).enumerate() {
            self.require_sortable(column.of)?;
            let of = self.comparison_type(symbol, &value, &column.to_scalar())?;
            values.push(self.convert(value, of)?);
            left.push(field(1, at, of));
            right.push(self.convert(field(0, at, column.of), of)?);
        }
        let (values, test) = (self.make_record(values)?, self.bind_row_operator(symbol, left, right)?);
        let rows = Subquery::build_expr(Type::Array(&Type::Record), Mode::Rows, relation, &mut self.next_id);
        Ok(Scalar::predicate(
            Kind::Quantified { is_all },
            [values, rows, self.require_boolean(test, "ANY or ALL")?],
        ))
    }
}
