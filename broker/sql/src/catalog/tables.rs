//! The tables of the catalogs.

use serde_json::{Value, json};

use super::Catalog;
use crate::Result;
use crate::bind::Table;
use crate::execute::arrays;
use crate::read::Column;
use values::Type;

const PG_CATALOG: i64 = 11;
const PUBLIC: i64 = 2_200;
const SCHEMAS: [(i64, &str); 3] = [
    (PG_CATALOG, "pg_catalog"),
    (PUBLIC, "public"),
    (13_000, "information_schema"),
];

/// Each table's columns. `name=value` says its type, and what a row has that says nothing else; without a value that is NULL, and the type
/// text, or with `#` a number.
const FILLED: &[(&str, &str)] = &[
    ("pg_am", "oid=2 amname=heap amtype=t"),
    (
        "pg_attribute",
        "attrelid# attname atttypid# attnum# attlen# atttypmod=-1 attndims=0 attnotnull=false atthasdef=false attidentity= \
         attgenerated= attisdropped=false attislocal=true attcollation=0 attstorage=p attcompression= attstattarget=-1 attacl",
    ),
    (
        "pg_class",
        "oid# relname relnamespace=2200 reltype=0 reloftype=0 relowner=10 relam=2 reltablespace=0 relpages=0 reltuples=-1 \
         reltoastrelid=0 relhasindex=false relpersistence=p relkind=r relchecks=0 relhasrules=false relhastriggers=false \
         relhassubclass=false relrowsecurity=false relforcerowsecurity=false relreplident=d relispartition=false relacl reloptions \
         relpartbound",
    ),
    (
        "pg_database",
        "oid=1 datname datdba=10 encoding=6 datcollate=C datctype=C datistemplate=false datallowconn=true datacl",
    ),
    ("pg_namespace", "oid# nspname nspowner=10 nspacl"),
    ("pg_roles", "oid=10 rolname rolsuper=false rolcanlogin=true"),
    ("pg_settings", "name setting"),
    (
        "pg_tables",
        "schemaname=public tablename tableowner=weir tablespace hasindexes=false hasrules=false hastriggers=false",
    ),
    (
        "pg_type",
        "oid# typname typnamespace=11 typowner=10 typlen# typtype=b typdelim=, typrelid=0 typelem=0 typarray# typinput \
         typnotnull=false typbasetype=0 typtypmod=-1 typcollation=0 typdefault",
    ),
    (
        "information_schema.columns",
        "table_catalog table_schema=public table_name column_name ordinal_position# column_default is_nullable=YES data_type \
         character_maximum_length# numeric_precision# numeric_scale# datetime_precision# udt_schema=pg_catalog udt_name \
         is_identity=NO is_generated=NEVER is_updatable=NO",
    ),
    (
        "information_schema.schemata",
        "catalog_name schema_name schema_owner=weir",
    ),
    (
        "information_schema.tables",
        "table_catalog table_schema=public table_name table_type is_insertable_into=NO",
    ),
];

/// The same of those that have no rows.
const EMPTY: &[(&str, &str)] = &[
    ("pg_attrdef", "oid# adrelid# adnum# adbin"),
    ("pg_collation", "oid# collname collnamespace#"),
    (
        "pg_constraint",
        "oid# conname connamespace# contype conrelid# conindid# confrelid# conkey confkey",
    ),
    ("pg_description", "objoid# classoid# objsubid# description"),
    ("pg_enum", "oid# enumtypid# enumsortorder# enumlabel"),
    ("pg_extension", "oid# extname extversion"),
    ("pg_foreign_table", "ftrelid# ftserver#"),
    (
        "pg_index",
        "indexrelid# indrelid# indisunique=false indisprimary=false indkey",
    ),
    ("pg_indexes", "schemaname tablename indexname indexdef"),
    ("pg_inherits", "inhrelid# inhparent# inhseqno#"),
    ("pg_matviews", "schemaname matviewname"),
    ("pg_policy", "oid# polname polrelid#"),
    ("pg_proc", "oid# proname pronamespace#"),
    ("pg_publication", "oid# pubname"),
    ("pg_rewrite", "oid# rulename ev_class#"),
    ("pg_stat_user_tables", "relid# schemaname relname n_live_tup#"),
    ("pg_statistic_ext", "oid# stxrelid# stxname"),
    ("pg_trigger", "oid# tgrelid# tgname"),
    ("pg_views", "schemaname viewname definition"),
    (
        "information_schema.key_column_usage",
        "constraint_schema constraint_name table_schema table_name column_name ordinal_position#",
    ),
    (
        "information_schema.table_constraints",
        "constraint_schema constraint_name table_schema table_name constraint_type",
    ),
    (
        "information_schema.views",
        "table_catalog table_schema table_name view_definition",
    ),
];

/// Whether it lists the columns of topics.
pub(super) fn has_columns(name: &str) -> bool {
    matches!(name, "pg_attribute" | "information_schema.columns")
}

/// The table of this name, if there is one. `columns`: those of each topic, where it lists them.
pub(super) fn make(name: &str, catalog: &Catalog, columns: &[Vec<Column>]) -> Result<Option<Table>> {
    let Some((_, layout)) = FILLED.iter().chain(EMPTY).find(|(known, _)| *known == name) else {
        return Ok(None);
    };
    let rows = rows(name, catalog, columns);
    let (columns, defaults): (Vec<_>, Vec<_>) = layout
        .split(' ')
        .map(|said| {
            let (name, default) = said.split_once('=').map_or((said, None), |(name, it)| (name, Some(it)));
            let default: Value = default.map_or(Value::Null, |it| it.parse().unwrap_or(it.into()));
            let of = if name.ends_with('#') || default.is_number() {
                Type::Int8
            } else if default.is_boolean() {
                Type::Bool
            } else {
                Type::Text
            };
            ((name.trim_end_matches('#').to_owned(), of), default)
        })
        .unzip();
    let cell = |row: &Value, at: usize| match row.get(&columns[at].0).unwrap_or(&defaults[at]) {
        Value::Bool(truth) => values::Value::from(*truth),
        Value::Number(number) => number.as_i64().into(),
        other => other.as_str().into(),
    };
    let rows: Vec<_> = rows
        .iter()
        .map(|row| (0..columns.len()).map(|at| cell(row, at)).collect())
        .collect();
    Ok(Some(Table {
        provider: arrays::table(&columns, &rows)?,
        columns,
    }))
}

fn rows(name: &str, catalog: &Catalog, columns: &[Vec<Column>]) -> Vec<Value> {
    let (database, topics) = (catalog.settings.database(), catalog.topics().iter());
    let columns = topics.clone().zip(columns).flat_map(|((oid, topic), columns)| {
        let each = columns.iter().zip(1..);
        each.map(move |(it, place)| (oid, &topic.name, &it.name, place, it.of()))
    });
    match name {
        "pg_am" => vec![json!({})],
        "pg_attribute" => columns
            .map(|(oid, _, name, place, of)| {
                json!({"attrelid": oid, "attname": name, "attnum": place, "atttypid": of.oid(), "attlen": of.length()})
            })
            .collect(),
        "pg_class" => topics.map(|(oid, it)| json!({"oid": oid, "relname": it.name})).collect(),
        "pg_database" => vec![json!({"datname": database})],
        "pg_namespace" => SCHEMAS.map(|(oid, name)| json!({"oid": oid, "nspname": name})).into(),
        "pg_roles" => vec![json!({"rolname": catalog.source.user()})],
        "pg_settings" => {
            let all = catalog.settings.all();
            all.map(|(name, value)| json!({"name": name, "setting": value})).collect()
        }
        "pg_tables" => topics.map(|(_, it)| json!({"tablename": it.name})).collect(),
        "pg_type" => Type::all().map(|it| json!({"oid": it.oid(), "typname": it.short_name()})).collect(),
        "information_schema.columns" => columns
            .map(|(_, topic, name, place, of)| {
                json!({
                    "table_catalog": database, "table_name": topic, "column_name": name, "ordinal_position": place,
                    "data_type": of.to_string(), "udt_name": of.short_name(),
                })
            })
            .collect(),
        "information_schema.schemata" => SCHEMAS.map(|(_, name)| json!({"catalog_name": database, "schema_name": name})).into(),
        "information_schema.tables" => topics
            .map(|(_, it)| json!({"table_catalog": database, "table_name": it.name, "table_type": "BASE TABLE"}))
            .collect(),
        _ => Vec::new(),
    }
}
