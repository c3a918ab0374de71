//! `has_table_privilege` and its relatives. The user may connect, use schemas and read what the ACLs allow, and nothing else.

use values::Type::{Bool, Int2, Name, Oid, RegClass, RegNamespace, Text};
use values::{Body, Call, Error, Function, Objects, Result, Type, Value};

use super::functions::catalog;
use super::{Catalog, DATABASE_OID};

/// An optional role, an object and the privileges.
#[rustfmt::skip]
const ON_OBJECT: &[&[Type]] = &[
    &[Text, Text], &[Oid, Text], &[Name, Text, Text], &[Name, Oid, Text], &[Oid, Text, Text], &[Oid, Oid, Text],
];
/// The same with a column after the table.
#[rustfmt::skip]
const ON_COLUMN: &[&[Type]] = &[
    &[Text, Text, Text], &[Text, Int2, Text], &[Oid, Text, Text], &[Oid, Int2, Text],
    &[Name, Text, Text, Text], &[Name, Text, Int2, Text], &[Name, Oid, Text, Text], &[Name, Oid, Int2, Text],
    &[Oid, Text, Text, Text], &[Oid, Text, Int2, Text], &[Oid, Oid, Text, Text], &[Oid, Oid, Int2, Text],
];
const ON_ROLE: &[&[Type]] = &[&[Name, Text], &[Oid, Text], &[Name, Name, Text], &[Name, Oid, Text]];

const COLUMN_PRIVILEGES: &str = "select insert update references";
const TABLE_PRIVILEGES: &str = "select insert update references delete truncate trigger";

#[rustfmt::skip]
pub(super) fn functions() -> impl Iterator<Item = Function> {
    let all: [(&str, &[&[Type]], Body); 6] = [
        ("has_table_privilege", ON_OBJECT, |it, call| on_table(it, 2, TABLE_PRIVILEGES, call)),
        ("has_any_column_privilege", ON_OBJECT, |it, call| on_table(it, 2, COLUMN_PRIVILEGES, call)),
        ("has_column_privilege", ON_COLUMN, on_column),
        ("has_schema_privilege", ON_OBJECT, on_schema),
        ("has_database_privilege", ON_OBJECT, on_database),
        ("pg_has_role", ON_ROLE, on_role),
    ];
    all.into_iter().flat_map(|(name, overloads, body)| overloads.iter().map(move |it| Function::new(name, it, Bool, body)))
}

fn on_table(arguments: &[Value], count: usize, known: &str, call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let oid = oid_of(catalog, RegClass, object(catalog, arguments, count)?)?;
    let is_asked = asks_for(arguments, &["select"], known)?;
    let class = catalog.classes().with_oid(oid);
    Ok(class.map(|class| is_asked && catalog.may_read(class)).into())
}

fn on_column(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (catalog, granted) = (catalog(call), on_table(arguments, 3, COLUMN_PRIVILEGES, call)?);
    let (oid, classes) = (
        oid_of(catalog, RegClass, object(catalog, arguments, 3)?)?,
        catalog.classes(),
    );
    let Some(at) = classes
        .by_oid
        .get(&oid)
        .filter(|at| catalog.may_read(&classes.all[**at]))
    else {
        return Ok(granted);
    };
    let columns = &catalog
        .columns
        .get()
        .expect("sampled for a query that names this function")
        .0[*at];
    match &arguments[arguments.len() - 2] {
        Value::Text(name) if !columns.iter().any(|column| column.name == *name) => {
            Err(Error::new("42703", format!("column \"{name}\" does not exist")))
        }
        Value::Int(number) if !(1..=columns.len() as i64).contains(number) => Ok(Value::Null),
        _ => Ok(granted),
    }
}

fn on_schema(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let oid = match object(catalog, arguments, 2)? {
        Value::Text(name) => catalog.oid(RegNamespace, &values::quote_identifier(name))?,
        oid => oid.int(),
    };
    let is_asked = asks_for(arguments, &["usage"], "usage create")?;
    Ok(catalog.name(RegNamespace, oid).map(|_| is_asked).into())
}

fn on_database(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let is_asked = asks_for(arguments, &["connect"], "connect create temporary temp")?;
    match object(catalog, arguments, 2)? {
        Value::Text(name) if name != catalog.settings.database() => {
            Err(Error::new("3D000", format!("database \"{name}\" does not exist")))
        }
        Value::Int(oid) if *oid != DATABASE_OID => Ok(Value::Null),
        _ => Ok(is_asked.into()),
    }
}

fn on_role(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let is_member = role(catalog, object(catalog, arguments, 2)?)? == catalog.settings.user;
    Ok((asks_for(arguments, &["usage", "member"], "usage member")? && is_member).into())
}

/// The first of the last `count` arguments. A role before it must be the user.
fn object<'v>(catalog: &Catalog, arguments: &'v [Value], count: usize) -> Result<&'v Value> {
    if arguments.len() > count && role(catalog, &arguments[0])? != catalog.settings.user {
        return Err(Error::unsupported("asking for the privileges of another role"));
    }
    Ok(&arguments[arguments.len() - count])
}

fn role<'c>(catalog: &'c Catalog, role: &Value) -> Result<&'c str> {
    let found = (catalog.roles()).find(|(oid, name)| *role == Value::Int(*oid) || *role == Value::from(*name));
    let missing = || Error::new("42704", "the role does not exist, or is not visible");
    found.map(|(_, name)| name).ok_or_else(missing)
}

fn oid_of(catalog: &Catalog, of: Type, object: &Value) -> Result<i64> {
    match object {
        Value::Text(name) => catalog.oid(of, name),
        oid => Ok(oid.int()),
    }
}

/// Whether the list in the last argument has one of the granted privileges.
fn asks_for(arguments: &[Value], granted: &[&str], known: &str) -> Result<bool> {
    let mut is_asked = false;
    for privilege in arguments[arguments.len() - 1].text().split(',').map(str::trim) {
        let lower = privilege.to_ascii_lowercase();
        let plain = lower
            .trim_end_matches(" with grant option")
            .trim_end_matches(" with admin option");
        if !known.split(' ').any(|it| it == plain) {
            return Err(Error::invalid(format!("unrecognized privilege type: \"{privilege}\"")));
        }
        is_asked |= granted.contains(&lower.as_str());
    }
    Ok(is_asked)
}
