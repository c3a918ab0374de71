//! Builds the CREATE TABLE statement for an export: one column per field, with a type that holds all its values.

use files::columns::{EXPIRES, KEY, REST, VALUE};
use files::{Field, Rows, quoted};
use model::Values;

use super::WriteOptions;
use super::infer::{InferredType, NewColumns};
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::{Result, TableAddress};

pub(super) fn build_sql(rows: &mut Rows, target: &TableAddress, options: &WriteOptions) -> Result<String> {
    let dialect = target.address.dialect();
    let mut new_columns = NewColumns::new(dialect, &[]);
    for name in &options.keys {
        if new_columns.add(name).is_none() {
            let name = quoted(name);
            bail!("cannot create a column named {name}: choose another with --key");
        }
    }
    let (is_json, mut are_texts) = (options.layout.values == Values::Json, true);
    rows.each(|row| {
        are_texts &= str::from_utf8(row.key).is_ok_and(|key| !key.contains('\0'));
        let fields = is_json.then(|| Field::all(row.value)).flatten();
        fields.iter().flatten().for_each(|field| new_columns.observe(field));
        Ok(())
    })?;

    let format = options.layout.keys.to_string();
    let parts: Vec<_> = format
        .split('/')
        .map(|it| matches!(it, "int" | "integer" | "long"))
        .collect();
    let named = &new_columns.fields[..options.keys.len()];
    let own = [(KEY.to_owned(), InferredType::Unknown)];
    let key = if named.is_empty() { &own[..] } else { named };
    let mut columns = Vec::new();
    for (at, (name, inferred)) in key.iter().enumerate() {
        let kind = match inferred.kind() {
            Kind::Integer => Kind::Integer,
            _ if parts.len() == key.len() && parts[at] => Kind::Integer,
            _ if named.is_empty() && !are_texts => Kind::Bytes,
            _ => Kind::Text,
        };
        columns.push((
            name.as_str(),
            format!("{} NOT NULL", dialect.type_of_key(kind, key.len())),
        ));
    }
    columns.extend(new_columns.columns().skip(named.len()));
    columns.push(match (is_json, dialect) {
        (false, _) => (VALUE, dialect.type_of(Kind::Bytes)),
        // These types accept any row, unlike JSONB and MySQL's JSON.
        (true, Dialect::Postgres) => (REST, "JSON".to_owned()),
        (true, _) => (REST, dialect.type_of(Kind::Text)),
    });
    columns.push((EXPIRES, dialect.type_of(Kind::Integer)));

    let columns = columns
        .iter()
        .map(|(name, rest)| format!("{} {rest}", dialect.quote(name)));
    let key: Vec<_> = key.iter().map(|(name, _)| dialect.quote(name)).collect();
    Ok(format!(
        "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({})){}",
        target.quoted_name(),
        columns.collect::<Vec<_>>().join(", "),
        key.join(", "),
        dialect.table_options()
    ))
}
