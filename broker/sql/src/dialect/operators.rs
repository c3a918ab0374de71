//! Rewrites the PostgreSQL operators and casts that DataFusion lacks as calls of [functions](crate::catalog::functions).

use std::mem;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, ObjectName, Query, SetExpr, SetOperator, SetQuantifier, Subscript, TableFactor,
    UnaryOperator, Value, VisitorMut,
};

use super::{GO_ON, Visited, last, meant, null, string};
use crate::catalog::arrays;
use crate::memory::strings::JOINED;
use crate::{Error, Fault};

/// Characters that a function may be told to make.
const LONGEST_MADE: usize = 10_000;

pub(super) struct OperatorRewriter;

impl VisitorMut for OperatorRewriter {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> Visited {
        let mut bodies = vec![&*query.body];
        while let Some(body) = bodies.pop() {
            if let SetExpr::SetOperation {
                op,
                set_quantifier,
                left,
                right,
            } = body
            {
                // DataFusion does not count how often a row is on each side.
                if *op != SetOperator::Union && *set_quantifier == SetQuantifier::All {
                    return unsupported(format!("{op} ALL is not supported; omit ALL or use EXISTS"));
                }
                bodies.extend([&**left, &**right]);
            }
        }
        GO_ON
    }

    fn pre_visit_table_factor(&mut self, relation: &mut TableFactor) -> Visited {
        match relation {
            // DataFusion would pass it over.
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                unsupported("TABLESAMPLE is not supported; use WHERE random() < 0.1")
            }
            _ => GO_ON,
        }
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> Visited {
        let written = match expression {
            Expr::BinaryOp {
                op: BinaryOperator::StringConcat,
                ..
            } => Some(call(JOINED, vec![take(expression)])),
            Expr::BinaryOp { left, op, right } if compares(op) => return by_seconds([&mut **left, &mut **right]),
            Expr::Between { expr, low, high, .. } => return by_seconds([&mut **expr, &mut **low, &mut **high]),
            Expr::Identifier(name) if meant(name) == "current_schema" && name.quote_style.is_none() => {
                Some(call("current_schema", Vec::new()))
            }
            Expr::BinaryOp { left, op, right } => json(op).map(|name| call(name, vec![take(left), take(right)])),
            Expr::AnyOp {
                left,
                compare_op: BinaryOperator::Eq,
                right,
                ..
            } => among(left, right, false),
            Expr::AllOp {
                left,
                compare_op: BinaryOperator::NotEq,
                right,
            } => among(left, right, true),
            Expr::CompoundFieldAccess { root, access_chain } => match &mut access_chain[..] {
                [AccessExpr::Subscript(Subscript::Index { index })] => {
                    Some(call("array_element", vec![take(root), take(index)]))
                }
                _ => None,
            },
            Expr::Cast { expr, data_type, .. } => cast(expr, data_type),
            // DataFusion's have no sign, so one could not be taken from another.
            Expr::Function(function)
                if matches!(&*last(&function.name), "row_number" | "rank" | "dense_rank" | "ntile") =>
            {
                Some(Expr::Cast {
                    kind: CastKind::Cast,
                    expr: Box::new(take(expression)),
                    data_type: DataType::BigInt(None),
                    format: None,
                })
            }
            Expr::Function(function) => return adapt(function),
            _ => None,
        };
        if let Some(written) = written {
            *expression = written;
        }
        GO_ON
    }
}

fn unsupported(problem: impl Into<String>) -> Visited {
    ControlFlow::Break(Fault::Unsupported.because(problem))
}

fn compares(operator: &BinaryOperator) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(operator, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// Has intervals compared by their lengths: to DataFusion any number of hours is less than a day.
fn by_seconds<const N: usize>(sides: [&mut Expr; N]) -> Visited {
    if sides.iter().any(|side| is_interval(side)) {
        for side in sides {
            *side = call("date_part", vec![string("epoch"), take(side)]);
        }
    }
    GO_ON
}

fn is_interval(expression: &Expr) -> bool {
    match expression {
        Expr::Interval(_) => true,
        Expr::Cast { data_type, .. } => matches!(data_type, DataType::Interval { .. }),
        Expr::Nested(inner) => is_interval(inner),
        _ => false,
    }
}

fn json(operator: &BinaryOperator) -> Option<&'static str> {
    match operator {
        BinaryOperator::Arrow => Some("json_extract_path"),
        BinaryOperator::LongArrow => Some("json_extract_path_text"),
        BinaryOperator::HashArrow => Some("json_at"),
        BinaryOperator::HashLongArrow => Some("json_text_at"),
        _ => None,
    }
}

/// `= ANY (list)` and `<> ALL (list)`.
fn among(value: &mut Expr, list: &mut Expr, negated: bool) -> Option<Expr> {
    let elements = match list {
        Expr::Subquery(_) => return None,
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => return among(value, inner, negated),
        Expr::Array(array) => Some(mem::take(&mut array.elem)),
        _ => text(list).and_then(arrays::read).map(|elements| {
            let each = elements.into_iter();
            each.map(|element| element.map_or_else(null, string)).collect()
        }),
    };
    Some(match elements {
        Some(list) if list.is_empty() => Expr::value(Value::Boolean(negated)),
        Some(list) => Expr::InList {
            expr: Box::new(take(value)),
            list,
            negated,
        },
        None if negated => Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr: Box::new(call("array_has", vec![take(list), take(value)])),
        },
        None => call("array_has", vec![take(list), take(value)]),
    })
}

fn cast(value: &mut Expr, to: &mut DataType) -> Option<Expr> {
    match to.to_string().to_lowercase().as_str() {
        "regclass" if text(value).is_some() || matches!(value, Expr::Function(_)) => {
            return Some(call("to_regclass", vec![take(value)]));
        }
        "regclass" => return Some(call("pg_class_name", vec![take(value)])),
        "regtype" if text(value).is_none() => return Some(call("format_type", vec![take(value)])),
        "oid" => *to = DataType::BigInt(None),
        "json" | "jsonb" | "name" | "bpchar" | "\"char\"" | "uuid" | "regtype" | "regproc" | "regnamespace"
        | "text[]" => {
            *to = DataType::Text;
        }
        _ => {}
    }
    None
}

fn adapt(function: &mut Function) -> Visited {
    let name = last(&function.name);
    // Each row would get a copy of all before it, in memory that is not counted.
    if function.over.is_some() && matches!(name.as_str(), "string_agg" | "array_agg") {
        return unsupported(format!("{name} cannot be a window function; use GROUP BY"));
    }
    let FunctionArguments::List(list) = &mut function.args else {
        return GO_ON;
    };
    let arguments = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => Some(argument),
        _ => None,
    });
    let mut arguments: Vec<_> = arguments.collect();
    let is_short = |count: &Expr| {
        count
            .to_string()
            .parse()
            .is_ok_and(|count: usize| count <= LONGEST_MADE)
    };
    match (name.as_str(), &mut arguments[..]) {
        // DataFusion's sum of whole numbers wraps around.
        ("sum", [value]) => **value = call("exact", vec![take(value)]),
        // DataFusion would answer with the pattern itself.
        ("to_char", [_, pattern]) if text(pattern).is_some_and(|pattern| !pattern.contains('%')) => {
            return unsupported("to_char requires a strftime pattern, such as '%Y-%m-%d %H:%M:%S'");
        }
        ("lpad" | "rpad", [_, count, ..]) if is_short(count) => {}
        ("repeat", [part, count]) if is_short(count) && text(part).is_some_and(|part| part.len() <= 10) => {}
        ("lpad" | "rpad" | "repeat", _) => {
            return ControlFlow::Break(Fault::TooLarge.because(format!(
                "{name} requires a literal count of at most {LONGEST_MADE}; repeat also requires a string of at most 10 bytes"
            )));
        }
        _ => {}
    }
    GO_ON
}

fn text(expression: &Expr) -> Option<&str> {
    let Expr::Value(value) = expression else { return None };
    match &value.value {
        Value::SingleQuotedString(text) => Some(text),
        _ => None,
    }
}

fn take(expression: &mut Expr) -> Expr {
    mem::replace(expression, null())
}

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let arguments = arguments.into_iter().map(FunctionArgExpr::Expr);
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: arguments.map(FunctionArg::Unnamed).collect(),
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    })
}
