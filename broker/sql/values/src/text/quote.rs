//! Quoting of identifiers and literals.

use crate::Type::{AnyElement, Array, Bool, Text};
use crate::{Call, Error, Function, Result, Value, cast};

/// The keywords that must be quoted as identifiers, sorted for binary search.
#[rustfmt::skip]
const KEYWORDS: &[&str] = &[
    "all", "analyse", "analyze", "and", "any", "array", "as", "asc", "asymmetric", "authorization", "between",
    "bigint", "binary", "bit", "boolean", "both", "case", "cast", "char", "character", "check", "coalesce", "collate",
    "collation", "column", "concurrently", "constraint", "create", "cross", "current_catalog", "current_date",
    "current_role", "current_schema", "current_time", "current_timestamp", "current_user", "dec", "decimal", "default",
    "deferrable", "desc", "distinct", "do", "else", "end", "except", "exists", "extract", "false", "fetch", "float",
    "for", "foreign", "freeze", "from", "full", "grant", "greatest", "group", "grouping", "having", "ilike", "in",
    "initially", "inner", "inout", "int", "integer", "intersect", "interval", "into", "is", "isnull", "join",
    "lateral", "leading", "least", "left", "like", "limit", "localtime", "localtimestamp", "national", "natural",
    "nchar", "none", "normalize", "not", "notnull", "null", "nullif", "numeric", "offset", "on", "only", "or", "order",
    "out", "outer", "overlaps", "overlay", "placing", "position", "precision", "primary", "real", "references",
    "returning", "right", "row", "select", "session_user", "setof", "similar", "smallint", "some", "substring",
    "symmetric", "table", "tablesample", "then", "time", "timestamp", "to", "trailing", "treat", "trim", "true",
    "union", "unique", "user", "using", "values", "varchar", "variadic", "verbose", "when", "where", "window", "with",
    "xmlattributes", "xmlconcat", "xmlelement", "xmlexists", "xmlforest", "xmlnamespaces", "xmlparse", "xmlpi",
    "xmlroot", "xmlserialize", "xmltable",
];
const SPACES: [char; 5] = [' ', '\t', '\n', '\r', '\x0c'];

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("quote_ident", &[Text], Text, |a, _| Ok(quote_identifier(a[0].text()).into())),
    Function::new("quote_literal", &[Text], Text, quote_value),
    Function::new("quote_literal", &[AnyElement], Text, quote_value),
    Function::new("quote_nullable", &[Text], Text, quote_value).accepts_null(),
    Function::new("quote_nullable", &[AnyElement], Text, quote_value).accepts_null(),
    Function::new("parse_ident", &[Text], Array(&Text), parse_ident),
    Function::new("parse_ident", &[Text, Bool], Array(&Text), parse_ident),
];

/// Quotes a name if SQL requires it.
pub fn quote_identifier(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    match is_plain && KEYWORDS.binary_search(&name).is_err() {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

pub(super) fn literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', "\\\\"))
}

fn quote_value(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let quoted = match cast(&a[0], call.types[0], Text, call.session)? {
        Value::Null => "NULL".to_owned(),
        text => literal(text.text()),
    };
    call.session.check_size(quoted.len())?;
    Ok(quoted.into())
}

fn parse_ident(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let invalid = || Error::invalid(format!("string is not a valid identifier: \"{}\"", a[0].text()));
    let mut next = Some(a[0].text());
    let names = std::iter::from_fn(|| {
        let Some((name, rest)) = split_leading_identifier(next.take()?.trim_start_matches(SPACES)) else {
            return Some(Err(invalid()));
        };
        let rest = rest.trim_start_matches(SPACES);
        next = rest.strip_prefix('.');
        let is_valid = next.is_some() || rest.is_empty() || a.get(1).is_some_and(|is_strict| !is_strict.bool());
        Some(if is_valid { Ok(name.into()) } else { Err(invalid()) })
    });
    crate::array::collect(names, call.session)
}

/// The identifier that the text starts with, and what follows it.
fn split_leading_identifier(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let is_start = |c: char| c == '_' || c.is_ascii_alphabetic() || !c.is_ascii();
        let rest = text.trim_start_matches(|c: char| is_start(c) || c.is_ascii_digit() || c == '$');
        return (text.starts_with(is_start)).then(|| (text[..text.len() - rest.len()].to_ascii_lowercase(), rest));
    };
    let mut end = quoted.find('"')?;
    while quoted[end..].starts_with("\"\"") {
        end += 2 + quoted[end + 2..].find('"')?;
    }
    (end > 0).then(|| (quoted[..end].replace("\"\"", "\""), &quoted[end + 1..]))
}
