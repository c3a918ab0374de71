//! Declared primary keys. As in PostgreSQL, each is a constraint and an index, which share one OID here.

use std::collections::BTreeMap;

use values::{Call, Result, Value, quote_identifier};

use super::builtin::{Row, row};
use super::functions::catalog;
use super::objects::namespace_oid;
use super::{Catalog, ClassKind, OID_COUNT, OWNER_OID, PUBLIC, PgClass};
use crate::read::TopicSchema;

const BTREE_AM_OID: i32 = 403;
/// The distance from a table's OID to that of its key. It leaves room for collisions, and keeps OIDs below 2^31.
const OID_OFFSET: i64 = 2 * OID_COUNT as i64;

pub(super) struct PrimaryKey {
    oid: i64,
    pub(super) name: String,
    table: String,
    /// The name and `attnum` of each column.
    columns: Vec<(String, i64)>,
}

impl Catalog {
    /// The keys of the tables that the user may read, by OID.
    pub(super) fn keys(&self) -> &BTreeMap<i64, PrimaryKey> {
        self.keys.get_or_init(|| {
            let keys = self.classes().all.iter().filter_map(|class| self.key_of(class));
            keys.map(|key| (key.oid, key)).collect()
        })
    }

    pub(super) fn has_key(&self, class: &PgClass) -> bool {
        self.keys().contains_key(&(class.oid + OID_OFFSET))
    }

    pub(super) fn find_key(&self, name: &str) -> Option<i64> {
        let name = name.strip_prefix("public.").unwrap_or(name);
        self.keys().values().find(|key| key.name == name).map(|key| key.oid)
    }

    fn key_of(&self, class: &PgClass) -> Option<PrimaryKey> {
        let ClassKind::Topic(topic) = &class.kind else {
            return None;
        };
        let declared = self.source.declared_columns(topic)?;
        if !topic.is_table || declared.key.is_empty() || !self.may_read(class) {
            return None;
        }
        let all = TopicSchema::cached(&*self.source, &self.schemas, topic).visible_columns(topic);
        let numbered = |name: &String| Some((name.clone(), 1 + all.iter().position(|it| it.name == *name)? as i64));
        let mut name = format!("{}_pkey", topic.name);
        while self.classes().find_by_name(PUBLIC, &name).is_some() {
            name.push('1');
        }
        Some(PrimaryKey {
            oid: class.oid + OID_OFFSET,
            name,
            table: topic.name.clone(),
            columns: declared.key.iter().map(numbered).collect::<Option<_>>()?,
        })
    }
}

/// The rows that keys add to a catalog table.
#[rustfmt::skip]
pub(super) fn rows(table: &str, catalog: &Catalog) -> Vec<Row> {
    let (keys, database) = (|| catalog.keys().values(), catalog.settings.database());
    let columns = || keys().flat_map(|key| key.columns.iter().zip(1..).map(move |((name, _), at)| (key, name.as_str(), at)));
    let numbers = |key: &PrimaryKey| Vec::from_iter(key.columns.iter().map(|(_, number)| Value::Int(*number)));
    let zeros = |key: &PrimaryKey| vec![Value::Int(0); key.columns.len()];
    let constraint = |key: &PrimaryKey, more: Row| Row([more.0, row! {
        constraint_catalog: database, constraint_schema: PUBLIC, constraint_name: &*key.name, table_catalog: database,
        table_schema: PUBLIC, table_name: &*key.table,
    }.0].concat());
    match table {
        "pg_am" => keys().take(1).map(|_| row! { oid: BTREE_AM_OID, amname: "btree", amtype: "i" }).collect(),
        "pg_class" => keys().map(|it| row! {
            oid: it.oid, relname: &*it.name, relnamespace: namespace_oid(PUBLIC), relowner: OWNER_OID, relam: BTREE_AM_OID,
            relpersistence: "p", relkind: "i", relnatts: it.columns.len() as i64, relispopulated: true, relreplident: "n",
        }).collect(),
        "pg_constraint" => keys().map(|it| row! {
            oid: it.oid, conname: &*it.name, connamespace: namespace_oid(PUBLIC), contype: "p", convalidated: true,
            conrelid: it.oid - OID_OFFSET, conindid: it.oid, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
            conislocal: true, connoinherit: true, conkey: numbers(it),
        }).collect(),
        "pg_index" => keys().map(|it| row! {
            indexrelid: it.oid, indrelid: it.oid - OID_OFFSET, indnatts: it.columns.len() as i64, indnkeyatts: it.columns.len() as i64,
            indisunique: true, indisprimary: true, indimmediate: true, indisvalid: true, indisready: true, indislive: true,
            indkey: numbers(it), indcollation: zeros(it), indclass: zeros(it), indoption: zeros(it),
        }).collect(),
        "pg_indexes" => keys().map(|it| row! {
            schemaname: PUBLIC, tablename: &*it.table, indexname: &*it.name, indexdef: it.create_index("public."),
        }).collect(),
        "table_constraints" => keys().map(|it| constraint(it, row! {
            constraint_type: "PRIMARY KEY", is_deferrable: "NO", initially_deferred: "NO", enforced: "YES",
        })).collect(),
        "key_column_usage" => columns().map(|(key, name, at)| constraint(key, row! { column_name: name, ordinal_position: at })).collect(),
        "constraint_column_usage" => columns().map(|(key, name, _)| constraint(key, row! { column_name: name })).collect(),
        _ => Vec::new(),
    }
}

/// `pg_get_constraintdef`.
pub(super) fn constraint_definition(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let key = catalog(call).keys().get(&arguments[0].int());
    Ok(key.map(|key| format!("PRIMARY KEY ({})", key.column_list())).into())
}

/// `pg_get_indexdef`.
pub(super) fn index_definition(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let definition = catalog(call)
        .keys()
        .get(&arguments[0].int())
        .map(|key| match arguments {
            [_, Value::Int(0), Value::Bool(true)] => key.create_index(""),
            [_, Value::Int(number), _] if *number != 0 => {
                let column = usize::try_from(number - 1).ok().and_then(|at| key.columns.get(at));
                column.map_or_else(String::new, |(name, _)| quote_identifier(name))
            }
            _ => key.create_index("public."),
        });
    Ok(definition.into())
}

impl PrimaryKey {
    fn create_index(&self, schema: &str) -> String {
        let (name, table) = (quote_identifier(&self.name), quote_identifier(&self.table));
        format!(
            "CREATE UNIQUE INDEX {name} ON {schema}{table} USING btree ({})",
            self.column_list()
        )
    }

    fn column_list(&self) -> String {
        Vec::from_iter(self.columns.iter().map(|(name, _)| quote_identifier(name))).join(", ")
    }
}
