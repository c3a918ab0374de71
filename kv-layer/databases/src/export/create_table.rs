//! Builds the CREATE TABLE statement for an export: one column per field, with a type that holds all its values.

use std::collections::BTreeSet;

use files::columns::{DETAILS, EXPIRES, KEY, REST, VALUE};
use files::{Field, Rows, quoted};
use model::Values;

use super::WriteOptions;
use super::infer::NewColumns;
use super::plan::Plan;
use crate::catalog::{Column, Table};
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::{Error, Result, TableAddress};

/// Returns the statement, and notes on where it departs from the declared columns.
pub(crate) fn build_sql(
    rows: &mut Rows,
    target: &TableAddress,
    options: &WriteOptions,
) -> Result<(String, BTreeSet<String>)> {
    let (dialect, declared) = (target.address.dialect(), options.layout.columns());
    let mut new_columns = NewColumns::new(dialect, &[], declared);
    let named = if options.keys == [KEY] { &[][..] } else { &options.keys };
    for name in named {
        if new_columns.add(name).is_none() {
            let name = quoted(name);
            bail!("cannot create a column named {name}: choose another with --key");
        }
    }
    new_columns.add_declared();
    let (is_json, mut are_texts) = (options.layout.values == Values::Json, true);
    rows.each(|row| {
        are_texts &= str::from_utf8(row.key).is_ok_and(|key| !key.contains('\0'));
        let fields = is_json.then(|| Field::all(row.value)).flatten();
        fields.iter().flatten().for_each(|field| new_columns.observe(field));
        Ok(())
    })?;

    let mut notes: BTreeSet<_> = new_columns.notes().collect();
    // Imports declare columns by default, so only a strict declaration may replace, move or narrow the key
    // columns: any other table accepts later keys that do not fit.
    let uses_declared_key = declared.is_strict && options.keys.is_empty();
    let wanted = if uses_declared_key { &declared.key } else { named };
    let key = match typed_key(wanted, &new_columns, dialect) {
        Some(key) if declared.is_strict && holds_all_keys(&key, rows, dialect, options)? => key,
        _ => {
            if wanted != named {
                notes.insert(format!(
                    "the primary key is {KEY}, because the declared one cannot hold the rows' keys"
                ));
            }
            inferred_key(named, &new_columns, are_texts, dialect, options)
        }
    };
    let mut columns: Vec<_> = key
        .iter()
        .map(|it| (it.name.as_str(), format!("{} NOT NULL", it.declared)))
        .collect();
    columns.extend(
        new_columns
            .columns()
            .filter(|(name, _)| key.iter().all(|it| it.name != *name)),
    );
    let fixed = if declared.is_strict { 0 } else { key.len() };
    columns[fixed..].sort_by_cached_key(|(name, _)| {
        let position = declared.columns.iter().position(|it| it.name == *name);
        (*name != KEY, position.unwrap_or(usize::MAX))
    });
    columns.push(match (is_json, dialect) {
        (false, _) => (VALUE, dialect.type_of(Kind::Bytes)),
        // These types accept any row, unlike JSONB and MySQL's JSON.
        (true, Dialect::Postgres) => (REST, "JSON".to_owned()),
        (true, _) => (REST, dialect.type_of(Kind::Text)),
    });
    columns.push((EXPIRES, dialect.type_of(Kind::Integer)));
    columns.extend(rows.has_details().then(|| (DETAILS, dialect.type_of(Kind::Text))));

    let columns = columns
        .iter()
        .map(|(name, rest)| format!("{} {rest}", dialect.quote(name)));
    let key: Vec<_> = key.iter().map(|it| dialect.quote(&it.name)).collect();
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({})){}",
        target.quoted_name(),
        columns.collect::<Vec<_>>().join(", "),
        key.join(", "),
        dialect.table_options()
    );
    Ok((sql, notes))
}

/// The key columns with their declared types, if each has one that suits a key.
fn typed_key(names: &[String], new_columns: &NewColumns, dialect: Dialect) -> Option<Vec<Column>> {
    let column = |name: &String| {
        let (_, kind, sql) = new_columns.get(name)?.declared.clone()?;
        let sql = match (kind, dialect) {
            (Kind::Text | Kind::Bytes, Dialect::MySql) => dialect.type_of_key(kind, names.len()),
            _ => sql,
        };
        kind.suits_key().then(|| Column::planned(name, kind, sql))
    };
    (!names.is_empty()).then(|| names.iter().map(column).collect())?
}

/// Whether all keys fit these columns, stay distinct in them, and agree with the rows' fields.
fn holds_all_keys(key: &[Column], rows: &mut Rows, dialect: Dialect, options: &WriteOptions) -> Result<bool> {
    // This table lacks the columns of the other fields.
    let options = WriteOptions {
        allows_loss: true,
        ..options.clone()
    };
    match Plan::new(Table::of_key(dialect, key.to_vec()), &options).and_then(|plan| plan.validate_rows(rows)) {
        Err(Error::Wrong(_) | Error::Rows(files::Error::File(_))) => Ok(false),
        other => other.map(|_| true),
    }
}

fn inferred_key(
    named: &[String],
    new_columns: &NewColumns,
    are_texts: bool,
    dialect: Dialect,
    options: &WriteOptions,
) -> Vec<Column> {
    let format = options.layout.keys.to_string();
    let parts: Vec<_> = format
        .split('/')
        .map(|it| matches!(it, "int" | "integer" | "long"))
        .collect();
    let own = [KEY.to_owned()];
    let names = if named.is_empty() { &own[..] } else { named };
    let column = |(at, name): (usize, &String)| {
        let kind = match new_columns.get(name).map(|it| it.inferred.kind()) {
            Some(Kind::Integer) => Kind::Integer,
            _ if parts.len() == names.len() && parts[at] => Kind::Integer,
            _ if named.is_empty() && !are_texts => Kind::Bytes,
            _ => Kind::Text,
        };
        Column::planned(name, kind, dialect.type_of_key(kind, names.len()))
    };
    names.iter().enumerate().map(column).collect()
}
