//! `has_table_privilege` and similar functions. The user may only connect, use schemas and read as the ACLs allow.

use values::Type::{Bool, Int2, Name, Oid, RegClass, RegNamespace, Text};
use values::{Body, Call, Error, Function, Objects, Result, Type, Value};

use super::functions::catalog;
use super::{Catalog, DATABASE_OID};

/// The arguments are an optional role, an object and a list of privileges.
#[rustfmt::skip]
const OBJECT_SIGNATURES: &[&[Type]] = &[
    &[Text, Text], &[Oid, Text], &[Name, Text, Text], &[Name, Oid, Text], &[Oid, Text, Text], &[Oid, Oid, Text],
];
/// Like [`OBJECT_SIGNATURES`], with a column after the table.
#[rustfmt::skip]
const COLUMN_SIGNATURES: &[&[Type]] = &[
    &[Text, Text, Text], &[Text, Int2, Text], &[Oid, Text, Text], &[Oid, Int2, Text],
    &[Name, Text, Text, Text], &[Name, Text, Int2, Text], &[Name, Oid, Text, Text], &[Name, Oid, Int2, Text],
    &[Oid, Text, Text, Text], &[Oid, Text, Int2, Text], &[Oid, Oid, Text, Text], &[Oid, Oid, Int2, Text],
];
const ROLE_SIGNATURES: &[&[Type]] = &[&[Name, Text], &[Oid, Text], &[Name, Name, Text], &[Name, Oid, Text]];

const COLUMN_PRIVILEGES: &str = "select insert update references";
const TABLE_PRIVILEGES: &str = "select insert update references delete truncate trigger";

#[rustfmt::skip]
pub(super) fn functions() -> impl Iterator<Item = Function> {
    let all: [(&str, &[&[Type]], Body); 6] = [
        ("has_table_privilege", OBJECT_SIGNATURES, |it, call| has_table_privilege(it, 2, TABLE_PRIVILEGES, call)),
        ("has_any_column_privilege", OBJECT_SIGNATURES, |it, call| has_table_privilege(it, 2, COLUMN_PRIVILEGES, call)),
        ("has_column_privilege", COLUMN_SIGNATURES, has_column_privilege),
        ("has_schema_privilege", OBJECT_SIGNATURES, has_schema_privilege),
        ("has_database_privilege", OBJECT_SIGNATURES, has_database_privilege),
        ("pg_has_role", ROLE_SIGNATURES, has_role),
    ];
    all.into_iter().flat_map(|(name, overloads, body)| overloads.iter().map(move |it| Function::new(name, it, Bool, body)))
}

fn has_table_privilege(arguments: &[Value], count: usize, known: &str, call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let oid = oid_of(catalog, RegClass, object_arg(catalog, arguments, count)?)?;
    let is_granted = any_granted(arguments, &["select"], known)?;
    let class = catalog.classes().find_by_oid(oid);
    Ok(class.map(|class| is_granted && catalog.may_read(class)).into())
}

fn has_column_privilege(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (catalog, granted) = (
        catalog(call),
        has_table_privilege(arguments, 3, COLUMN_PRIVILEGES, call)?,
    );
    let (oid, classes) = (
        oid_of(catalog, RegClass, object_arg(catalog, arguments, 3)?)?,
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

fn has_schema_privilege(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let oid = match object_arg(catalog, arguments, 2)? {
        Value::Text(name) => catalog.oid(RegNamespace, &values::quote_identifier(name))?,
        oid => oid.int(),
    };
    let is_granted = any_granted(arguments, &["usage"], "usage create")?;
    Ok(catalog.name(RegNamespace, oid).map(|_| is_granted).into())
}

fn has_database_privilege(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let is_granted = any_granted(arguments, &["connect"], "connect create temporary temp")?;
    match object_arg(catalog, arguments, 2)? {
        Value::Text(name) if name != catalog.settings.database() => {
            Err(Error::new("3D000", format!("database \"{name}\" does not exist")))
        }
        Value::Int(oid) if *oid != DATABASE_OID => Ok(Value::Null),
        _ => Ok(is_granted.into()),
    }
}

fn has_role(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = catalog(call);
    let is_member = resolve_role_name(catalog, object_arg(catalog, arguments, 2)?)? == catalog.settings.user;
    Ok((any_granted(arguments, &["usage", "member"], "usage member")? && is_member).into())
}

/// Returns the argument that names the object. `count` is the number of arguments without the optional leading role,
/// which must be the current user.
fn object_arg<'v>(catalog: &Catalog, arguments: &'v [Value], count: usize) -> Result<&'v Value> {
    if arguments.len() > count && resolve_role_name(catalog, &arguments[0])? != catalog.settings.user {
        return Err(Error::unsupported("asking for the privileges of another role"));
    }
    Ok(&arguments[arguments.len() - count])
}

fn resolve_role_name<'c>(catalog: &'c Catalog, role: &Value) -> Result<&'c str> {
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

/// Whether the comma-separated privileges in the last argument include one of `granted`.
fn any_granted(arguments: &[Value], granted: &[&str], known: &str) -> Result<bool> {
    let mut is_granted = false;
    for privilege in arguments[arguments.len() - 1].text().split(',').map(str::trim) {
        let lower = privilege.to_ascii_lowercase();
        let plain = lower
            .trim_end_matches(" with grant option")
            .trim_end_matches(" with admin option");
        if !known.split(' ').any(|it| it == plain) {
            return Err(Error::invalid(format!("unrecognized privilege type: \"{privilege}\"")));
        }
        is_granted |= granted.contains(&lower.as_str());
    }
    Ok(is_granted)
}
