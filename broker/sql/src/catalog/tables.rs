//! The rows of the catalog tables that depend on topics and on the session.

use model::columns::Scalar;
use values::{Interval, Type, Value, Zone};

use super::builtin::{Attribute, PG_TYPE_ROWS, Row, TableDef, builtin_rows, row};
use super::objects::{PROCEDURES, namespace_oid, type_modifier};
use super::{Catalog, ClassKind, DATABASE_OID, OWNER, OWNER_OID, PG_CATALOG, PUBLIC, PgClass, keys};

pub(super) const UTF8_ENCODING_ID: i32 = 6;
const HEAP_AM_OID: i32 = 2;
const DEFAULT_TABLESPACE: i32 = 1663;
const MAX_TEXT_BYTES: i32 = 1 << 30;

pub(super) fn is_column_catalog(layout: &TableDef) -> bool {
    matches!(layout.name, "pg_attribute" | "columns")
}

/// Builds the rows of a catalog table. `columns` holds the columns of each class if [`is_column_catalog`] is true.
#[rustfmt::skip]
pub(super) fn rows(layout: &TableDef, catalog: &Catalog, columns: &[Vec<Attribute>]) -> Vec<Row> {
    let (database, user) = (catalog.settings.database(), catalog.settings.user.as_str());
    let classes = || catalog.classes().all.iter();
    let attributes = || classes().zip(columns).flat_map(|(class, all)| all.iter().zip(1..).map(move |(it, at)| (class, it, at)));
    let mut rows = match layout.name {
        "pg_attribute" => attributes().map(|(class, column, number)| attribute_row(class, column, number)).collect(),
        "pg_class" => classes().map(|it| class_row(it, catalog.has_key(it))).collect(),
        "pg_database" => vec![row! {
            oid: DATABASE_OID, datname: database, datdba: OWNER_OID, encoding: UTF8_ENCODING_ID, datlocprovider: "c", datallowconn: true,
            datconnlimit: -1, dattablespace: DEFAULT_TABLESPACE, datcollate: "C.UTF-8", datctype: "C.UTF-8",
        }],
        "pg_proc" => PROCEDURES.clone(),
        "pg_roles" => catalog.roles().map(|(oid, name)| row! {
            oid: oid, rolname: name, rolsuper: false, rolinherit: true, rolcreaterole: false, rolcreatedb: false,
            rolcanlogin: name == user, rolreplication: false, rolconnlimit: -1, rolpassword: "********", rolbypassrls: false,
        }).collect(),
        "pg_settings" => catalog.settings.pg_settings_rows().map(|it| row! {
            name: it.name, setting: it.value, unit: it.unit, vartype: it.kind, boot_val: it.default, pending_restart: false,
        }).collect(),
        "pg_stat_user_tables" => classes().filter(|it| it.schema == PUBLIC).map(|it| row! {
            relid: it.oid, schemaname: PUBLIC, relname: &*it.name,
        }).collect(),
        "pg_tables" => classes().filter(|it| !it.is_view()).map(|it| row! {
            schemaname: it.schema, tablename: &*it.name, tableowner: OWNER, hasindexes: catalog.has_key(it), hasrules: false,
            hastriggers: false, rowsecurity: false,
        }).collect(),
        "pg_timezone_names" => values::zone_names().filter_map(|name| timezone_row(name, catalog.started)).collect(),
        "pg_user" => catalog.roles().filter(|(_, name)| *name == user).map(|(oid, name)| row! {
            usename: name, usesysid: oid, usecreatedb: false, usesuper: false, userepl: false, usebypassrls: false, passwd: "********",
        }).collect(),
        "pg_views" => classes().filter(|it| it.is_view()).map(|it| row! {
            schemaname: it.schema, viewname: &*it.name, viewowner: OWNER,
        }).collect(),
        "columns" => attributes().map(|(class, it, number)| column_row(database, class, it, number)).collect(),
        "schemata" => builtin_rows("pg_namespace").iter().map(|it| row! {
            catalog_name: database, schema_name: it.text("nspname"), schema_owner: OWNER,
        }).collect(),
        "table_privileges" => classes().filter(|it| it.schema == PUBLIC && catalog.may_read(it)).map(|it| row! {
            grantor: OWNER, grantee: user, table_catalog: database, table_schema: PUBLIC, table_name: &*it.name,
            privilege_type: "SELECT", is_grantable: "NO", with_hierarchy: "YES",
        }).collect(),
        "tables" => classes().map(|it| row! {
            table_catalog: database, table_schema: it.schema, table_name: &*it.name,
            table_type: if it.is_view() { "VIEW" } else { "BASE TABLE" }, is_insertable_into: "NO", is_typed: "NO",
        }).collect(),
        "views" => classes().filter(|it| it.is_view()).map(|it| row! {
            table_catalog: database, table_schema: it.schema, table_name: &*it.name, check_option: "NONE", is_updatable: "NO",
            is_insertable_into: "NO", is_trigger_updatable: "NO", is_trigger_deletable: "NO", is_trigger_insertable_into: "NO",
        }).collect(),
        _ => layout.rows.clone(),
    };
    rows.extend(keys::rows(layout.name, catalog));
    rows
}

#[rustfmt::skip]
fn class_row(class: &PgClass, has_index: bool) -> Row {
    let (kind, method, identity) = if class.is_view() { ("v", 0, "n") } else { ("r", HEAP_AM_OID, "d") };
    // NULL for topics, because counting their columns would require sampling every topic.
    let columns = match class.kind {
        ClassKind::Builtin(layout) => Some(layout.columns.len() as i64),
        ClassKind::Topic(_) => None,
    };
    row! {
        oid: class.oid, relname: &*class.name, relnamespace: namespace_oid(class.schema), relowner: OWNER_OID, relam: method,
        reltuples: -1.0, relpersistence: "p", relkind: kind, relnatts: columns, relispopulated: true, relreplident: identity,
        relhasindex: has_index,
    }
}

#[rustfmt::skip]
fn attribute_row(class: &PgClass, column: &Attribute, number: i32) -> Row {
    let of = PG_TYPE_ROWS[&column.of.oid().into()];
    row! {
        attrelid: class.oid, attname: &*column.name, atttypid: column.of.oid(), attstattarget: -1, attnum: number,
        attlen: i32::from(column.of.length()), attndims: i32::from(column.of.element().is_some()), attcacheoff: -1,
        atttypmod: column.declared.and_then(type_modifier).unwrap_or(-1),
        attbyval: of.get("typbyval").is_some(), attalign: of.text("typalign"), attstorage: of.text("typstorage"),
        attnotnull: column.is_not_null, attislocal: true, attcollation: of.get("typcollation").map_or(0, Value::int),
    }
}

/// A row of `information_schema.columns`.
#[rustfmt::skip]
fn column_row(database: &str, class: &PgClass, column: &Attribute, number: i32) -> Row {
    let of = column.of;
    let declared = column.declared.filter(|it| !it.is_array);
    let (precision, radix, scale) = match (of, declared.map(|it| it.scalar)) {
        (_, Some(Scalar::Numeric(Some((precision, scale))))) => (Some(precision), Some(10), Some(scale)),
        (Type::Numeric, _) => (None, Some(10), None),
        (Type::Float4, _) => (Some(24), Some(2), None),
        (Type::Float8, _) => (Some(53), Some(2), None),
        _ if of.is_integer() => (Some(8 * of.length() as u32), Some(2), Some(0)),
        _ => (None, None, None),
    };
    let length = match declared.map(|it| it.scalar) {
        Some(Scalar::Varchar(Some(length)) | Scalar::Char(length)) => Some(length as i32),
        _ => None,
    };
    let time_digits = match of {
        Type::Date => Some(0),
        _ => matches!(of.category(), 'D' | 'T').then(|| declared.and_then(type_modifier).unwrap_or(6)),
    };
    row! {
        table_catalog: database, table_schema: class.schema, table_name: &*class.name, column_name: &*column.name,
        ordinal_position: number, is_nullable: if column.is_not_null { "NO" } else { "YES" },
        data_type: of.element().map_or_else(|| of.to_string(), |_| "ARRAY".to_owned()),
        character_maximum_length: length,
        character_octet_length: length.map(|it| 4 * it).or(matches!(of, Type::Text | Type::Varchar).then_some(MAX_TEXT_BYTES)),
        numeric_precision: precision, numeric_precision_radix: radix, numeric_scale: scale, datetime_precision: time_digits,
        udt_catalog: database, udt_schema: PG_CATALOG, udt_name: of.short_name(), dtd_identifier: number.to_string(),
        is_self_referencing: "NO", is_identity: "NO", identity_cycle: "NO", is_generated: "NEVER", is_updatable: "NO",
    }
}

fn timezone_row(name: &str, now: i64) -> Option<Row> {
    let (abbreviation, seconds, is_dst) = Zone::parse(name).ok()?.describe(now);
    let offset = Interval {
        months: 0,
        days: 0,
        micros: seconds * 1_000_000,
    };
    Some(row! { name: name, abbrev: abbreviation, utc_offset: offset, is_dst: is_dst })
}
