//! Binds literals.

use datafusion::sql::sqlparser::ast::{self, DateTimeField, Expr, UnaryOperator};
use values::{Numeric, Type, Value};

use super::{Binder, unsupported};
use crate::tree::Scalar;
use crate::{Fault, Result};

impl Binder<'_> {
    pub(super) fn bind_literal(&mut self, literal: &ast::Value) -> Result<Scalar> {
        use ast::Value::{DollarQuotedString, EscapedStringLiteral, SingleQuotedString, UnicodeStringLiteral};
        let text = match literal {
            ast::Value::Null => return Ok(Scalar::null(Type::Unknown)),
            ast::Value::Boolean(truth) => return Ok(Scalar::boolean(*truth)),
            ast::Value::Number(digits, _) => return self.number_literal(digits),
            ast::Value::HexStringLiteral(digits) => {
                let text = format!("\\x{}{digits}", "0".repeat(digits.len() % 2));
                return self.convert(Scalar::constant(Type::Unknown, text), Type::Bytea);
            }
            ast::Value::Placeholder(name) => {
                let number = name
                    .strip_prefix('$')
                    .and_then(|number| number.parse::<usize>().ok()?.checked_sub(1));
                return self.bind_parameter(
                    number.ok_or_else(|| Fault::Syntax.because(format!("syntax error at or near \"{name}\"")))?,
                );
            }
            SingleQuotedString(text) | EscapedStringLiteral(text) | UnicodeStringLiteral(text) => text,
            DollarQuotedString(text) => &text.value,
            other => return Err(unsupported(format!("the literal {other}"))),
        };
        match text.contains('\0') {
            true => Err(Fault::Data.with_code("22021", "invalid byte sequence for encoding \"UTF8\": 0x00")),
            false => Ok(Scalar::constant(Type::Unknown, text.as_str())),
        }
    }

    pub(super) fn number_literal(&self, text: &str) -> Result<Scalar> {
        Ok(match text.parse::<i64>() {
            Ok(number) if i32::try_from(number).is_ok() => Scalar::constant(Type::Int4, number),
            Ok(number) => Scalar::constant(Type::Int8, number),
            Err(_) => Scalar::constant(Type::Numeric, Numeric::parse(text)?),
        })
    }

    pub(super) fn bind_interval(&mut self, interval: &ast::Interval) -> Result<Scalar> {
        let value = self.bind_expr(&interval.value)?;
        let unit = |field: &DateTimeField| field.to_string().to_lowercase().trim_end_matches('s').to_owned();
        let Some(first) = interval.leading_field.as_ref().map(unit) else {
            let value = if value.of.category() == 'N' {
                self.convert(value, Type::Text)?
            } else {
                value
            };
            return self.convert(value, Type::Interval);
        };
        let value = self.convert(value, Type::Text)?;
        let Some(Value::Text(text)) = value.as_constant() else {
            return Err(unsupported("a variable interval with a unit"));
        };
        let value = match &*first {
            "year" | "month" | "day" | "hour" | "minute" | "second" => {
                values::interval_with_fields(text, &first, &interval.last_field.as_ref().map_or(first.clone(), unit))?
                    .into()
            }
            _ => values::from_text(Type::Interval, &format!("{text} {first}"), &self.runtime.session)?,
        };
        let precision = interval.fractional_seconds_precision.or(interval.leading_precision);
        self.cast(
            Scalar::constant(Type::Interval, value),
            Type::Interval,
            precision.iter().map(|it| *it as i64).collect(),
        )
    }
}

/// Folds a unary minus into a numeric literal, so that `-2147483648` is an `integer`.
pub(super) fn signed_number(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Value(ast::ValueWithSpan {
            value: ast::Value::Number(digits, false),
            ..
        }) => Some(digits.clone()),
        Expr::Nested(inner) => signed_number(inner),
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => signed_number(expr).map(|text| text.strip_prefix('-').map_or_else(|| format!("-{text}"), str::to_owned)),
        _ => None,
    }
}
