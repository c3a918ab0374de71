//! Binds calls of functions and operators.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident};
use values::{Function, Resolved, Signature, Type, Value};

use super::names::{self, normalize_ident};
use super::{Binder, invalid, replacements, unsupported};
use crate::tree::{Kind, Mode, Overload, Scalar};
use crate::{Result, catalog};

static OVERLOADS: LazyLock<HashMap<&str, Vec<&Function>>> = LazyLock::new(|| {
    let mut overloads = HashMap::<_, Vec<_>>::new();
    for function in values::functions().chain(catalog::functions()).chain(INEXACT_FUNCTIONS) {
        overloads.entry(function.name).or_default().push(function);
    }
    overloads
});

/// Their last digit can differ from PostgreSQL's, which no function of [`values`] may do.
#[rustfmt::skip]
static INEXACT_FUNCTIONS: &[Function] = &[
    Function::new("cbrt", &[Type::Float8], Type::Float8, |it, _| inexact(it, f64::cbrt)),
    Function::new("asinh", &[Type::Float8], Type::Float8, |it, _| inexact(it, f64::asinh)),
    Function::new("acosh", &[Type::Float8], Type::Float8, |it, _| inexact(it, f64::acosh)),
    Function::new("atanh", &[Type::Float8], Type::Float8, |it, _| inexact(it, f64::atanh)),
];

fn inexact(arguments: &[Value], compute: fn(f64) -> f64) -> values::Result<Value> {
    match (arguments[0].float(), compute(arguments[0].float())) {
        (x, _) if x.is_nan() => Ok(x.into()),
        (_, result) if result.is_nan() => Err(values::Error::new("22003", "input is out of range")),
        (_, result) => Ok(result.into()),
    }
}

const INTERVAL_ARGUMENTS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// The arguments of a call that has no names, `*`, `DISTINCT` or other clauses.
pub(super) fn plain_arguments(function: &ast::Function) -> Result<Vec<&Expr>> {
    let has_clauses =
        function.filter.is_some() || function.null_treatment.is_some() || !function.within_group.is_empty();
    match &function.args {
        FunctionArguments::None => Ok(Vec::new()),
        FunctionArguments::List(list)
            if !has_clauses && list.duplicate_treatment.is_none() && list.clauses.is_empty() =>
        {
            list.args.iter().map(positional_argument).collect()
        }
        _ => Err(invalid(
            "42809",
            format!("{} is not an aggregate function, or is not supported", function.name),
        )),
    }
}

pub(super) fn positional_argument(argument: &FunctionArg) -> Result<&Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expression)) => Ok(expression),
        other => Err(unsupported(format!("the argument {other}"))),
    }
}

impl Binder<'_> {
    pub(super) fn bind_function(&mut self, function: &ast::Function) -> Result<Scalar> {
        let name = &*names::unqualified(&function.name);
        replacements::check_function(name, function)?;
        match &function.args {
            _ if function.over.is_some() => return self.bind_window_call(name, function),
            _ if super::aggregate::is_aggregate(name) => return self.bind_aggregate_call(name, function),
            FunctionArguments::Subquery(query) if name == "array" => {
                return self.bind_subquery_expr(query, Mode::Array);
            }
            FunctionArguments::List(list) if name == "make_interval" => return self.make_interval(&list.args),
            // A column named `user` takes precedence over the function.
            FunctionArguments::None if name == "user" => {
                if let Some(column) = self.find_column(&[Ident::new(name)])? {
                    return Ok(column.value);
                }
                self.trace.needs_all_fields = true;
            }
            FunctionArguments::List(list) => {
                if let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] = &list.args[..] {
                    return self
                        .bind_whole_row(&names::parts(table))
                        .and_then(|row| self.bind_call(name, vec![row]));
                }
            }
            _ => {}
        }
        let operands = self.bind_exprs(plain_arguments(function)?)?;
        self.bind_call_by_name(name, operands)
    }

    /// Binds a call by name, including constructs such as `COALESCE` that only look like functions.
    pub(super) fn bind_call_by_name(&mut self, name: &str, operands: Vec<Scalar>) -> Result<Scalar> {
        match (name, &operands[..]) {
            ("coalesce" | "greatest" | "least", [_, ..]) => {
                let (of, operands) = self.coerce_to_common_type(operands, &name.to_uppercase())?;
                let kind = match name {
                    "coalesce" if operands.iter().any(|it| it.contains(Kind::returns_set)) => {
                        return Err(unsupported("a set-returning function in COALESCE"));
                    }
                    "coalesce" => Kind::Coalesce,
                    _ => self
                        .require_sortable(of)
                        .and(self.reject_instants(&operands, name))
                        .map(|()| {
                            Kind::Extreme(if name == "least" {
                                Ordering::Less
                            } else {
                                Ordering::Greater
                            })
                        })?,
                };
                Ok(self.build_and_fold(of, kind, operands))
            }
            ("nullif", [value, other]) => {
                self.eval_once(value.clone(), |this, value| this.null_if(value, other.clone()))
            }
            ("row", _) => self.make_record(operands),
            ("grouping", [_, ..]) if operands.len() < 32 => Ok(Scalar::new(Type::Int4, Kind::Grouping, operands)),
            ("pg_typeof", [value]) => {
                // Keep the argument in the tree, because it may be an aggregate.
                let of = Scalar::constant(Type::RegType, value.of.oid());
                let value = self.coerce_unknown_to_text(value.clone())?;
                Ok(self.build_and_fold(Type::RegType, Kind::Let, [value, of]))
            }
            ("current_timestamp" | "localtimestamp" | "current_time" | "localtime" | "current_date", [] | [_]) => {
                let precision = operands
                    .iter()
                    .map(|it| it.as_constant().filter(|_| it.of.is_integer()).map(Value::int));
                let precision = precision
                    .collect::<Option<_>>()
                    .ok_or_else(|| unsupported("a variable precision"))?;
                let to = match name {
                    "current_timestamp" => Type::TimestampTz,
                    "localtimestamp" => Type::Timestamp,
                    "current_time" | "localtime" => Type::Time,
                    _ => Type::Date,
                };
                self.cast(
                    Scalar::constant(Type::TimestampTz, self.runtime.session.now),
                    to,
                    precision,
                )
            }
            // The origin is optional, unlike in PostgreSQL.
            ("date_bin", [stride, time, origin @ ..]) if origin.len() < 2 => {
                let of = match time.of {
                    Type::Timestamp | Type::Text => Type::Timestamp,
                    _ => Type::TimestampTz,
                };
                let origin = origin.first().cloned().unwrap_or(Scalar::constant(of, 0));
                let stride = self.convert(stride.clone(), Type::Interval)?;
                self.bind_call(name, vec![stride, time.clone(), origin])
            }
            ("to_char" | "to_timestamp" | "to_date", [value, pattern]) if value.of.category() != 'N' => {
                replacements::check_time_pattern(pattern)?;
                self.bind_call(name, operands)
            }
            (_, [value])
                if !OVERLOADS.contains_key(name)
                    && let Some(to) = Type::by_name(name) =>
            {
                self.convert(value.clone(), to)
            }
            _ => self.bind_call(name, operands),
        }
    }

    /// The result has the type that the `=` operator gives its left side.
    fn null_if(&mut self, value: Scalar, other: Scalar) -> Result<Scalar> {
        let keeps_type = |left: Type, right: Type| match left.category() {
            'N' => (left.is_integer() && right.is_integer()) || matches!(left, Type::Float4 | Type::Float8),
            category => category == 'D' || left == Type::Name,
        };
        let (copy, is_kept) = (
            self.clone_within_budget(&value)?,
            keeps_type(value.of, other.of) || value.kind == Kind::JsonText,
        );
        let pair = self.coerce_pair("=", copy, other)?;
        let result = if is_kept {
            value
        } else {
            self.convert(value, pair[0].of)?
        };
        let is_equal = self.build_and_fold(Type::Bool, Kind::Compare(crate::tree::Comparison::Equal), pair);
        Ok(self.build_and_fold(result.of, Kind::Case, [is_equal, Scalar::null(result.of), result]))
    }

    /// Binds the functions without parentheses that the parser treats as column names.
    pub(super) fn bind_keyword_function(&mut self, name: &Ident) -> Result<Option<Scalar>> {
        match &*normalize_ident(name) {
            name_ @ ("current_schema" | "current_role") if name.quote_style.is_none() => {
                self.bind_call(name_, Vec::new()).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn make_interval(&mut self, arguments: &[FunctionArg]) -> Result<Scalar> {
        let mut operands = vec![Scalar::constant(Type::Int4, 0); INTERVAL_ARGUMENTS.len()];
        for (position, argument) in arguments.iter().enumerate() {
            let (at, value) = match argument {
                FunctionArg::Named {
                    name,
                    arg: FunctionArgExpr::Expr(value),
                    ..
                }
                | FunctionArg::ExprNamed {
                    name: Expr::Identifier(name),
                    arg: FunctionArgExpr::Expr(value),
                    ..
                } => (
                    INTERVAL_ARGUMENTS.iter().position(|it| *it == normalize_ident(name)),
                    value,
                ),
                other => (Some(position), positional_argument(other)?),
            };
            let missing = || invalid("42883", format!("make_interval has no argument {argument}"));
            *at.and_then(|at| operands.get_mut(at)).ok_or_else(missing)? = self.bind_expr(value)?;
        }
        self.bind_call("make_interval", operands)
    }

    pub(super) fn bind_call_with_exprs(&mut self, name: &str, arguments: &[&Expr]) -> Result<Scalar> {
        let operands = self.bind_exprs(arguments.iter().copied())?;
        self.bind_call(name, operands)
    }

    pub(super) fn bind_call(&mut self, name: &str, operands: Vec<Scalar>) -> Result<Scalar> {
        let overloads = OVERLOADS.get(name).map_or(&[][..], Vec::as_slice);
        let signatures: Vec<_> = overloads.iter().map(|function| function.signature).collect();
        let returns_json_text =
            matches!(name, "->" | "#>" | "json_extract_path") && operands.first().is_some_and(|it| it.of == Type::Text);
        let (resolved, operands) = self.resolve_overload(name, &signatures, operands)?;
        let function = overloads[resolved.index];
        let overload = Overload {
            function,
            types: resolved.arguments,
        };
        let element = overload.types.first().and_then(|of| of.element());
        let call = self.build_and_fold(resolved.returns, Kind::Function(overload), operands);
        if returns_json_text {
            return Ok(Scalar::new(Type::Text, Kind::JsonText, [call]));
        }
        if function.columns.len() < 2 {
            return Ok(call);
        }
        // A function with several OUT parameters returns them as an array, which becomes a record here. Each field
        // repeats the call, but identical set-returning calls are evaluated once.
        let mut fields = Vec::new();
        for (at, (_, of)) in function.columns.iter().enumerate() {
            fields.push(Scalar::new(
                element.filter(|_| *of == Type::AnyElement).unwrap_or(*of),
                Kind::Field(at),
                [self.clone_within_budget(&call)?],
            ));
        }
        Ok(Scalar::new(
            Type::Record,
            Kind::Record(function.columns.iter().map(|(name, _)| (*name).to_owned()).collect()),
            fields,
        ))
    }

    /// Chooses an overload, and converts the operands for it.
    pub(super) fn resolve_overload(
        &mut self,
        name: &str,
        signatures: &[Signature],
        operands: Vec<Scalar>,
    ) -> Result<(Resolved, Vec<Scalar>)> {
        let is_operator = !name.starts_with(|first: char| first.is_alphabetic() || first == '_');
        let given: Vec<_> = operands.iter().map(|operand| operand.of).collect();
        let found = values::resolve(signatures, &given, is_operator).or_else(|left| {
            let mut relaxed = self
                .fallback_argument_types(name, &operands)
                .into_iter()
                .filter(|_| left == 0);
            relaxed
                .find_map(|types| values::resolve(signatures, &types, is_operator).ok())
                .ok_or(left)
        });
        let resolved = found.map_err(|left| {
            let types: Vec<_> = given.iter().map(Type::to_string).collect();
            let call = match &types[..] {
                [left, right] if is_operator => format!("operator {left} {name} {right}"),
                [only] if is_operator => format!("operator {name} {only}"),
                _ => format!("function {name}({})", types.join(", ")),
            };
            match left {
                _ if signatures.is_empty() => invalid("42883", format!("{call} does not exist, or is not supported")),
                0 => invalid("42883", format!("{call} does not exist; add explicit type casts")),
                _ => invalid("42725", format!("{call} is not unique; add explicit type casts")),
            }
        })?;
        let operands = operands
            .into_iter()
            .zip(&resolved.arguments)
            .map(|(operand, to)| self.coerce_argument(operand, *to));
        let operands = operands.collect::<Result<_>>()?;
        Ok((resolved, operands))
    }
}
