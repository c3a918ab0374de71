//! Session and catalog information functions.

use std::any::Any;
use std::sync::LazyLock;

use values::Type::{
    Array, Bool, Char, Int4, Int8, Name, Oid, Record, RegClass, RegNamespace, RegProc, RegType, Text, TimestampTz,
};
use values::{Call, Error, Function, Objects, Result, Value};

use super::builtin::{PG_TYPE_ROWS, Row, builtin_rows, keywords};
use super::objects::{format_type, procedure, type_name};
use super::tables::UTF8_ENCODING_ID;
use super::{Catalog, ClassKind, PG_CATALOG, PUBLIC, keys, privileges};
use crate::settings::{Change, POSTGRES_VERSION};

#[rustfmt::skip]
static SESSION_FUNCTIONS: &[Function] = &[
    Function::new("version", &[], Text, |_, _| Ok(format!("PostgreSQL {POSTGRES_VERSION} (Weir {})", env!("CARGO_PKG_VERSION")).into())),
    Function::new("current_user", &[], Name, current_user),
    Function::new("current_role", &[], Name, current_user),
    Function::new("session_user", &[], Name, current_user),
    Function::new("user", &[], Name, current_user),
    Function::new("current_database", &[], Name, |_, call| Ok(catalog(call).settings.database().into())),
    Function::new("current_catalog", &[], Name, |_, call| Ok(catalog(call).settings.database().into())),
    Function::new("current_schema", &[], Name, |_, call| Ok(current_schemas(false, call).swap_remove(0))),
    Function::new("current_schemas", &[Bool], Array(&Name), |it, call| Ok(current_schemas(it[0].bool(), call).into())),
    Function::new("current_setting", &[Text], Text, current_setting),
    Function::new("current_setting", &[Text, Bool], Text, current_setting),
    Function::new("set_config", &[Text, Text, Bool], Text, set_config).accepts_null().volatile(),
    Function::new("statement_timestamp", &[], TimestampTz, |_, call| Ok(catalog(call).started.into())),
    Function::new("pg_backend_pid", &[], Int4, |_, call| Ok(catalog(call).settings.backend_pid.into())),
    Function::new("pg_client_encoding", &[], Name, |_, call| current_setting(&["client_encoding".into()], call)),
    Function::new("getdatabaseencoding", &[], Name, |_, _| Ok("UTF8".into())),
    Function::new("pg_is_in_recovery", &[], Bool, |_, _| Ok(false.into())),
    Function::new("pg_my_temp_schema", &[], Oid, |_, _| Ok(0.into())),
    Function::new("pg_is_other_temp_schema", &[Oid], Bool, |_, _| Ok(false.into())),
    // A no-op: there are no advisory locks. PostgreSQL returns `void`, which also prints as an empty string.
    Function::new("pg_advisory_unlock_all", &[], Text, |_, _| Ok("".into())),
];

#[rustfmt::skip]
static CATALOG_FUNCTIONS: &[Function] = &[
    Function::new("to_regclass", &[Text], RegClass, lookup_oid),
    Function::new("to_regnamespace", &[Text], RegNamespace, lookup_oid),
    Function::new("to_regproc", &[Text], RegProc, lookup_oid),
    Function::new("to_regtype", &[Text], RegType, lookup_oid),
    Function::new("format_type", &[Oid, Int4], Text, |it, _| match it {
        [Value::Int(oid), modifier] => format_type(*oid, (!modifier.is_null()).then(|| modifier.int())).map(Into::into),
        _ => Ok(Value::Null),
    }).accepts_null(),
    Function::new("pg_table_is_visible", &[Oid], Bool, |it, call| {
        let classes = catalog(call).classes();
        let is_visible = classes.find_by_oid(it[0].int()).map(|class| classes.is_visible(class));
        Ok(is_visible.or_else(|| catalog(call).keys().get(&it[0].int()).map(|_| true)).into())
    }),
    Function::new("pg_type_is_visible", &[Oid], Bool, |it, _| Ok(PG_TYPE_ROWS.get(&it[0].int()).map(|_| true).into())),
    Function::new("pg_function_is_visible", &[Oid], Bool, |it, _| Ok(procedure(it[0].int()).map(|_| true).into())),
    Function::new("pg_collation_is_visible", &[Oid], Bool, |it, _| Ok(builtin_row_by_oid("pg_collation", &it[0]).map(|_| true).into())),
    Function::new("pg_tablespace_location", &[Oid], Text, |_, _| Ok("".into())),
    Function::new("pg_relation_is_publishable", &[RegClass], Bool, |_, _| Ok(false.into())),
    Function::new("pg_partition_ancestors", &[RegClass], RegClass, |_, _| Ok(Value::Array(Vec::new()))).set(&[("relid", RegClass)]),
    Function::new("pg_get_userbyid", &[Oid], Name, |it, call| {
        let name = catalog(call).roles().find(|(oid, _)| *oid == it[0].int());
        Ok(name.map_or_else(|| format!("unknown (OID={})", it[0].int()), |(_, name)| name.to_owned()).into())
    }),
    Function::new("pg_get_function_result", &[Oid], Text, |it, _| Ok(procedure(it[0].int()).and_then(function_result_type).into())),
    Function::new("pg_get_function_arguments", &[Oid], Text, function_arguments),
    Function::new("pg_get_function_identity_arguments", &[Oid], Text, function_arguments),
    Function::new("pg_get_serial_sequence", &[Text, Text], Text, |it, call| catalog(call).oid(RegClass, it[0].text()).map(|_| Value::Null)),
    Function::new("pg_get_constraintdef", &[Oid], Text, keys::constraint_definition),
    Function::new("pg_get_constraintdef", &[Oid, Bool], Text, keys::constraint_definition),
    Function::new("pg_get_indexdef", &[Oid], Text, keys::index_definition),
    Function::new("pg_get_indexdef", &[Oid, Int4, Bool], Text, keys::index_definition),
    Function::new("pg_get_viewdef", &[Oid], Text, view_definition),
    Function::new("pg_get_viewdef", &[Oid, Bool], Text, view_definition),
    // Every access control list in the catalogs is NULL.
    Function::new("aclexplode", &[Array(&Text)], Record, |_, _| Err(Error::unsupported("the type aclitem")))
        .set(&[("grantor", Oid), ("grantee", Oid), ("privilege_type", Text), ("is_grantable", Bool)]),
    Function::new("pg_get_keywords", &[], Record, list_keywords)
        .set(&[("word", Text), ("catcode", Char), ("barelabel", Bool), ("catdesc", Text), ("baredesc", Text)]),
    Function::new("pg_char_to_encoding", &[Name], Int4, |it, _| match it[0].text().eq_ignore_ascii_case("UTF8") {
        true => Ok(UTF8_ENCODING_ID.into()),
        false => Err(Error::unsupported("an encoding other than UTF8")),
    }),
    Function::new("pg_encoding_to_char", &[Int4], Name, |it, _| match it[0].int() {
        ..0 => Ok("".into()),
        number if number == i64::from(UTF8_ENCODING_ID) => Ok("UTF8".into()),
        _ => Err(Error::unsupported("an encoding other than UTF8")),
    }),
];

/// Functions that return NULL: there are no comments, defaults or triggers, and sizes are unknown.
#[rustfmt::skip]
static ALWAYS_NULL_FUNCTIONS: &[(&str, &[&[values::Type]], values::Type)] = &[
    ("obj_description", &[&[Oid], &[Oid, Name]], Text),
    ("shobj_description", &[&[Oid, Name]], Text),
    ("col_description", &[&[Oid, Int4]], Text),
    ("pg_get_expr", &[&[Text, Oid], &[Text, Oid, Bool]], Text),
    ("pg_get_ruledef pg_get_triggerdef", &[&[Oid], &[Oid, Bool]], Text),
    ("pg_get_function_sqlbody pg_get_partkeydef pg_get_statisticsobjdef pg_get_statisticsobjdef_columns", &[&[Oid]], Text),
    ("pg_opclass_is_visible pg_conversion_is_visible pg_statistics_obj_is_visible", &[&[Oid]], Bool),
    ("pg_indexam_has_property", &[&[Oid, Text]], Bool),
    ("pg_stat_get_numscans", &[&[Oid]], Int8),
    ("pg_indexes_size pg_relation_size pg_table_size pg_total_relation_size", &[&[RegClass]], Int8),
    ("pg_database_size pg_tablespace_size", &[&[Oid], &[Name]], Int8),
];

pub(crate) fn functions() -> impl Iterator<Item = &'static Function> {
    static GENERATED_FUNCTIONS: LazyLock<Vec<Function>> = LazyLock::new(|| {
        let mut all: Vec<_> = privileges::functions().collect();
        for (names, overloads, returns) in ALWAYS_NULL_FUNCTIONS {
            for name in names.split(' ') {
                all.extend((overloads.iter()).map(|it| Function::new(name, it, *returns, |_, _| Ok(Value::Null))));
            }
        }
        all
    });
    SESSION_FUNCTIONS
        .iter()
        .chain(CATALOG_FUNCTIONS)
        .chain(GENERATED_FUNCTIONS.iter())
}

pub(super) fn catalog<'c>(call: &Call<'c>) -> &'c Catalog {
    let objects: &dyn Any = &*call.session.objects;
    objects.downcast_ref().expect("a query's objects are its catalog")
}

fn current_user(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(catalog(call).settings.user.as_str().into())
}

/// Returns the existing schemas on the search path, which always include `public`.
fn current_schemas(with_implicit: bool, call: &Call<'_>) -> Vec<Value> {
    let path = catalog(call).settings.search_path();
    let position = |schema: &str| path.iter().position(|it| it == schema);
    let mut schemas = vec![PG_CATALOG, PUBLIC];
    schemas.retain(|schema| with_implicit || position(schema).is_some());
    schemas.sort_by_key(|schema| position(schema));
    schemas.into_iter().map(Value::from).collect()
}

fn current_setting(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    match catalog(call).settings.get(arguments[0].text()) {
        Ok(value) => Ok(value.into()),
        Err(_) if arguments.get(1).is_some_and(Value::bool) => Ok(Value::Null),
        Err(error) => Err(Error::new(error.code, error.message)),
    }
}

fn set_config(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let [Value::Text(name), Value::Text(value), is_local] = arguments else {
        return Err(Error::unsupported("set_config with a NULL name or value"));
    };
    let change = Change {
        name: name.clone(),
        value: Some(value.clone()),
        is_local: *is_local == Value::Bool(true),
    };
    let shown = catalog(call).settings.defer_change(change);
    shown
        .map(Into::into)
        .map_err(|error| Error::new(error.code, error.message))
}

/// Implements `to_regclass` and similar functions. An unknown name gives NULL; only a malformed name is an error.
fn lookup_oid(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    match catalog(call).oid(call.returns, arguments[0].text()) {
        Err(error) if error.code.starts_with("426") => Err(error),
        found => Ok(found.ok().into()),
    }
}

fn builtin_row_by_oid(table: &str, oid: &Value) -> Option<&'static Row> {
    builtin_rows(table).iter().find(|row| row.oid() == oid.int())
}

fn function_result_type(procedure: &Row) -> Option<String> {
    let returns_set = procedure.get("proretset").is_some_and(Value::bool);
    let name = type_name(procedure.get("prorettype")?.int())?;
    Some(if returns_set { format!("SETOF {name}") } else { name })
}

fn function_arguments(oid: &[Value], _: &Call<'_>) -> Result<Value> {
    let list = procedure(oid[0].int()).map(|row| {
        let types = row.text("proargtypes").split(' ');
        let names: Vec<_> = types.filter_map(|oid| type_name(oid.parse().ok()?)).collect();
        names.join(", ")
    });
    Ok(list.into())
}

fn view_definition(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    match catalog(call)
        .classes()
        .find_by_oid(arguments[0].int())
        .map(|class| &class.kind)
    {
        Some(ClassKind::Builtin(layout)) if layout.is_view => {
            Err(Error::unsupported("the definition of a system view"))
        }
        _ => Ok(Value::Null),
    }
}

fn list_keywords(_: &[Value], _: &Call<'_>) -> Result<Value> {
    let rows = keywords().map(|(word, code, is_bare)| {
        let category = match code {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if is_bare { "can be bare label" } else { "requires AS" };
        Value::Array(vec![
            word.into(),
            code.into(),
            is_bare.into(),
            category.into(),
            label.into(),
        ])
    });
    Ok(Value::Array(rows.collect()))
}
