//! The names and OIDs of tables, types, functions and schemas.

use std::sync::LazyLock;

use model::columns::{ColumnType, Scalar};
use values::{Error, Objects, Result, Signature, Type, quote_identifier};

use super::builtin::{PG_TYPE_ROWS, Row, builtin_rows, row};
use super::{Catalog, OWNER_OID, PG_CATALOG, PUBLIC, PgClass};
use crate::read::Column;
use crate::settings::split_names;

const SCHEMAS: [&str; 3] = [PG_CATALOG, PUBLIC, "information_schema"];
/// Callable functions are numbered from here, in a range that PostgreSQL 15 leaves unused.
const FIRST_FUNCTION_OID: i64 = 7_000;
const INTERNAL_LANGUAGE_OID: i32 = 12;
/// A type modifier of strings and `numeric` includes the size of a length header.
const VARLENA_HEADER_BYTES: i64 = 4;

/// The rows of `pg_proc`.
pub(super) static PROCEDURES: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let functions = values::functions().chain(super::functions());
    let functions = functions.filter(|it| it.name.starts_with(|first: char| first.is_alphabetic()));
    let functions = functions.map(|it| (it.name, it.signature, "f", it.is_strict, it.returns_set, it.is_volatile));
    let aggregates = values::aggregates().map(|it| (it.name, it.signature, "a", false, false, false));
    let callable = functions.chain(aggregates).zip(FIRST_FUNCTION_OID..).map(|(procedure, oid)| {
        let (name, Signature { arguments, returns, .. }, kind, is_strict, returns_set, is_volatile) = procedure;
        let types: Vec<_> = arguments.iter().map(|of| type_oid(*of).to_string()).collect();
        row! {
            oid: oid, proname: name, pronamespace: namespace_oid(PG_CATALOG), proowner: OWNER_OID, prolang: INTERNAL_LANGUAGE_OID,
            procost: 1.0, prokind: kind, proisstrict: is_strict, proretset: returns_set, proparallel: "s", prosrc: name,
            provolatile: if is_volatile { "v" } else { "s" }, pronargs: types.len() as i64, prorettype: type_oid(returns),
            proargtypes: types.join(" "),
        }
    });
    builtin_rows("pg_proc").iter().cloned().chain(callable).collect()
});

impl Objects for Catalog {
    fn options(&self) -> values::Options {
        self.options
    }

    fn is_canceled(&self) -> bool {
        self.cancellation.is_requested()
    }

    fn oid(&self, of: Type, name: &str) -> Result<i64> {
        let (code, what, found) = match of {
            Type::RegClass => (
                "42P01",
                "relation",
                match self.find_class(name)? {
                    Some(class) => Some(class.oid),
                    None => self.find_key(&name_parts(name)?.join(".")),
                },
            ),
            Type::RegType => ("42704", "type", find_type(name)?),
            Type::RegProc => ("42883", "function", find_procedure(name)?),
            _ => ("3F000", "schema", namespace_oid(&name_parts(name)?.join("."))),
        };
        found.ok_or_else(|| Error::new(code, format!("{what} \"{name}\" does not exist")))
    }

    fn name(&self, of: Type, oid: i64) -> Option<String> {
        match of {
            Type::RegClass => self
                .classes()
                .find_by_oid(oid)
                .map(|class| match self.classes().is_visible(class) {
                    true => quote_identifier(&class.name),
                    false => format!("{}.{}", class.schema, quote_identifier(&class.name)),
                })
                .or_else(|| self.keys().get(&oid).map(|key| quote_identifier(&key.name))),
            Type::RegType => type_name(oid),
            Type::RegProc => {
                let name = procedure(oid)?.text("proname");
                let schema = if overloads(name).count() > 1 { "pg_catalog." } else { "" };
                Some(format!("{schema}{}", quote_identifier(name)))
            }
            _ => SCHEMAS
                .into_iter()
                .find(|it| namespace_oid(it) == Some(oid))
                .map(str::to_owned),
        }
    }
}

impl Catalog {
    /// As in `FROM`, dots that do not follow a database or schema are part of a topic's name.
    pub(super) fn find_class(&self, name: &str) -> Result<Option<&PgClass>> {
        let (parts, classes) = (name_parts(name)?, self.classes());
        let schema = parts[..parts.len() - 1].iter().take(2).enumerate();
        let mut schema = schema.filter_map(|(at, part)| Some((at, SCHEMAS.into_iter().find(|it| it == part)?)));
        Ok(match schema.next() {
            Some((at, schema)) => classes.find_by_name(schema, &parts[at + 1..].join(".")),
            None => (SCHEMAS[..2].iter()).find_map(|schema| classes.find_by_name(schema, &parts.join("."))),
        })
    }
}

pub(super) fn namespace_oid(name: &str) -> Option<i64> {
    let mut schemas = builtin_rows("pg_namespace").iter();
    schemas.find(|row| row.text("nspname") == name).map(Row::oid)
}

pub(super) fn procedure(oid: i64) -> Option<&'static Row> {
    PROCEDURES.iter().find(|row| row.oid() == oid)
}

pub(super) fn type_name(oid: i64) -> Option<String> {
    let known = Type::by_oid(oid.try_into().ok()?).map(|of| of.to_string());
    known.or_else(|| PG_TYPE_ROWS.get(&oid).map(|row| quote_identifier(row.text("typname"))))
}

/// `pg_attribute.atttypmod`, or `None` if the type has no modifier.
pub(super) fn type_modifier(of: ColumnType) -> Option<i64> {
    match of.scalar {
        Scalar::Varchar(Some(length)) | Scalar::Char(length) => Some(i64::from(length) + VARLENA_HEADER_BYTES),
        Scalar::Numeric(Some((precision, scale))) => Some(i64::from(precision << 16 | scale) + VARLENA_HEADER_BYTES),
        // SQL has only microseconds.
        Scalar::Time(digits) | Scalar::Timestamp(digits) | Scalar::TimestampTz(digits) => Some(digits?.min(6).into()),
        _ => None,
    }
}

/// A column's type with its modifiers.
pub(crate) fn declared_type_name(column: &Column) -> Result<String> {
    format_type(
        column.sql_type().oid().into(),
        column.declared_type().and_then(type_modifier),
    )
}

/// PostgreSQL's `format_type`.
pub(super) fn format_type(oid: i64, modifier: Option<i64>) -> Result<String> {
    let (Some(of), Some(modifier)) = (u32::try_from(oid).ok().and_then(Type::by_oid), modifier) else {
        return Ok(type_name(oid).unwrap_or_else(|| if oid == 0 { "-" } else { "???" }.to_owned()));
    };
    let size = modifier - VARLENA_HEADER_BYTES;
    Ok(match of {
        Type::Array(element) => format_type(element.oid().into(), Some(modifier))? + "[]",
        Type::Bpchar if modifier < 0 => of.short_name(),
        _ if modifier < 0 || of.is_integer() || matches!(of, Type::Bool | Type::Float4 | Type::Float8) => {
            of.to_string()
        }
        Type::Bpchar | Type::Varchar if size > 0 => format!("{of}({size})"),
        // The scale is a signed number of eleven bits.
        Type::Numeric if size >= 0 => format!("{of}({},{})", size >> 16, ((size & 0x7ff) ^ 0x400) - 0x400),
        Type::Bpchar | Type::Varchar | Type::Numeric => of.to_string(),
        Type::Time | Type::Timestamp | Type::TimestampTz => of.to_string().replacen(' ', &format!("({modifier}) "), 1),
        _ => return Err(Error::unsupported(format!("format_type with a modifier for {of}"))),
    })
}

/// The parts of a qualified name; at least one.
fn name_parts(name: &str) -> Result<Vec<String>> {
    split_names(name, '.').ok_or_else(|| Error::new("42602", "invalid name syntax"))
}

fn overloads(name: &str) -> impl Iterator<Item = &'static Row> {
    PROCEDURES.iter().filter(move |row| row.text("proname") == name)
}

fn find_procedure(name: &str) -> Result<Option<i64>> {
    let plain = name_parts(name)?.join(".");
    let mut found = overloads(plain.strip_prefix("pg_catalog.").unwrap_or(&plain));
    match (found.next(), found.next()) {
        (_, Some(_)) => Err(Error::new("42725", format!("more than one function named \"{name}\""))),
        (only, None) => Ok(only.map(Row::oid)),
    }
}

/// Reads a type name as a cast does. Modifiers and array bounds do not change the type.
fn find_type(written: &str) -> Result<Option<i64>> {
    let invalid = || Error::new("42601", format!("invalid type name \"{written}\""));
    let text = written.split_whitespace().collect::<Vec<_>>().join(" ");
    let bounds = text.find('[').or(text.to_ascii_lowercase().rfind(" array"));
    let (element, bounds) = text.split_at(bounds.unwrap_or(text.len()));
    let (name, modifier) = match element.split_once('(') {
        Some((start, rest)) => {
            let (modifier, end) = rest.split_once(')').ok_or_else(invalid)?;
            (
                format!("{} {}", start.trim(), end.trim()),
                modifier.trim().parse::<u32>().ok(),
            )
        }
        None => (element.to_owned(), None),
    };
    if !bounds.is_empty() && !bounds.ends_with(']') && !bounds.eq_ignore_ascii_case(" array") {
        return Err(invalid());
    }
    let name = name.trim();
    let by_sql_name = match (name.to_ascii_lowercase().as_str(), modifier) {
        ("float", Some(..=24)) => Some(Type::Float4),
        (name, _) if name.starts_with(['_', '"']) => None,
        (name, _) => Type::by_name(name),
    };
    let oid = match by_sql_name {
        Some(of) => Some(of.oid().into()),
        None if name.is_empty() => return Err(invalid()),
        None => split_names(name, '.').and_then(|parts| {
            let name = parts.join(".");
            let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
            PG_TYPE_ROWS
                .values()
                .find(|row| row.text("typname") == name)
                .map(|row| row.oid())
        }),
    };
    Ok(match bounds {
        "" => oid,
        _ => oid
            .and_then(|oid| PG_TYPE_ROWS.get(&oid)?.get("typarray"))
            .map(values::Value::int),
    })
}

/// Returns a type's OID, including those of the pseudo-types in function signatures.
fn type_oid(of: Type) -> u32 {
    match of {
        Type::Any => 2276,
        Type::AnyArray => 2277,
        Type::AnyElement => 2283,
        Type::AnyNonArray => 2776,
        _ => of.oid(),
    }
}
