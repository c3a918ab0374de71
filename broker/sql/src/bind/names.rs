//! Identifiers, type names, and the names of result columns.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Ident, ObjectName, SelectItem, SetExpr, TrimWhereField,
};
use values::Type;

use super::{TableName, invalid};
use crate::Result;

const SCHEMAS: [&str; 2] = ["public", "information_schema"];

/// Folds an unquoted identifier to lower case.
pub(super) fn normalize_ident(name: &Ident) -> String {
    match name.quote_style {
        Some(_) => name.value.clone(),
        None => name.value.to_ascii_lowercase(),
    }
}

pub(super) fn parts(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(|part| part.as_ident().cloned()).collect()
}

pub(super) fn unqualified(name: &ObjectName) -> String {
    parts(name).last().map(normalize_ident).unwrap_or_default()
}

/// Dots that do not follow a database or schema are part of a topic's name.
pub(super) fn table_name(path: &[Ident]) -> TableName {
    let mut parts: Vec<_> = path.iter().map(normalize_ident).collect();
    let schema = parts
        .iter()
        .take(path.len().saturating_sub(1).min(2))
        .position(|part| SCHEMAS.contains(&part.as_str()));
    let name = parts.split_off(schema.map_or(0, |at| at + 1)).join(".");
    TableName {
        schema: parts.pop(),
        name,
    }
}

/// A type and its modifiers.
pub(super) fn data_type(data_type: &DataType) -> Result<(Type, Vec<i64>)> {
    let written = data_type.to_string().to_lowercase().replace(" array", "[]");
    let unknown = || invalid("42704", format!("type {written} does not exist, or is not supported"));
    let (element, is_array) = written
        .split_once('[')
        .map_or((&*written, false), |(element, _)| (element, true));
    let (name, mut modifiers) = match element
        .split_once('(')
        .and_then(|(start, rest)| Some((start, rest.split_once(')')?)))
    {
        Some((start, (list, end))) => {
            let list = list
                .split(',')
                .map(|it| it.trim().trim_matches('\'').parse().map_err(|_| unknown()));
            (
                format!("{}{end}", start.trim_end()),
                list.collect::<Result<Vec<i64>>>()?,
            )
        }
        None => (element.to_owned(), Vec::new()),
    };
    let of = match (&*name, &modifiers[..]) {
        ("float", [bits @ 1..=53]) => {
            let of = if *bits <= 24 { Type::Float4 } else { Type::Float8 };
            modifiers.clear();
            of
        }
        ("char" | "character", []) => {
            modifiers.push(1);
            Type::Bpchar
        }
        _ => Type::by_name(&name)
            .or(Type::by_name(name.trim_matches('"')))
            .ok_or_else(unknown)?,
    };
    // A display width, as in `int(11)`.
    if of.is_integer() {
        modifiers.clear();
    }
    Ok((if is_array { of.array().ok_or_else(unknown)? } else { of }, modifiers))
}

/// What PostgreSQL calls a result column without an alias.
pub(super) fn column_name(expression: &Expr) -> String {
    preferred_column_name(expression)
        .or_else(|| fallback_column_name(expression))
        .unwrap_or_else(|| "?column?".to_owned())
}

fn preferred_column_name(expression: &Expr) -> Option<String> {
    let fixed = match expression {
        Expr::Identifier(name) => return Some(normalize_ident(name)),
        Expr::CompoundIdentifier(path) => return path.last().map(normalize_ident),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            return preferred_column_name(field.unwrap_or(root));
        }
        Expr::Function(function) => return Some(unqualified(&function.name)),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } | Expr::Collate { expr: inner, .. } => {
            return preferred_column_name(inner);
        }
        Expr::Case { else_result, .. } => return preferred_column_name(else_result.as_ref()?),
        Expr::Subquery(query) => return first_column_name(&query.body),
        Expr::Exists { negated: false, .. } => "exists",
        Expr::BinaryOp {
            op: BinaryOperator::Overlaps,
            ..
        } => "overlaps",
        Expr::Array(_) => "array",
        Expr::Tuple(_) => "row",
        Expr::Extract { .. } => "extract",
        Expr::Floor { .. } => "floor",
        Expr::Ceil { .. } => "ceil",
        Expr::Position { .. } => "position",
        Expr::Overlay { .. } => "overlay",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where, .. } => trim_function_name(*trim_where),
        _ => return None,
    };
    Some(fixed.to_owned())
}

fn fallback_column_name(expression: &Expr) -> Option<String> {
    let of = match expression {
        Expr::Nested(inner) | Expr::CompoundFieldAccess { root: inner, .. } => return fallback_column_name(inner),
        Expr::Case { .. } => return Some("case".to_owned()),
        Expr::Cast { data_type: of, .. } => data_type(of).ok()?.0,
        Expr::TypedString(literal) => data_type(&literal.data_type).ok()?.0,
        Expr::Interval(_) => Type::Interval,
        _ => return None,
    };
    Some(of.element().unwrap_or(of).short_name())
}

fn first_column_name(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::UnnamedExpr(expression) => Some(column_name(expression)),
            SelectItem::ExprWithAlias { alias, .. } => Some(normalize_ident(alias)),
            _ => None,
        },
        SetExpr::Query(query) => first_column_name(&query.body),
        SetExpr::SetOperation { left, .. } => first_column_name(left),
        _ => Some("column1".to_owned()),
    }
}

pub(super) fn trim_function_name(side: Option<TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        Some(TrimWhereField::Both) | None => "btrim",
    }
}
