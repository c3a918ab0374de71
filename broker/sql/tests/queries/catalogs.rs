//! The catalogs. The compatibility suite `sql` checks them with real clients.

use std::sync::Arc;

use serde_json::json;

use super::memory::{Memory, SECRET};
use super::{LIMITS, rows};
use sql::Engine;

#[tokio::test]
async fn pg_attribute_matches_describe_for_every_table() {
    let source = Arc::new(Memory::default().table("users", "", [r#"{"n":1}"#]));
    let engine = Engine::new(LIMITS);
    let query = "select attrelid::regclass, json_agg(array[attname::text, format_type(atttypid, null)] order by attnum) \
                 from pg_attribute group by 1";
    let tables = rows(&engine, &source, query).await;
    assert!(tables.as_array().unwrap().len() > 60);
    for table in tables.as_array().unwrap() {
        let columns: serde_json::Value = table[1].as_str().unwrap().parse().unwrap();
        let query = format!("describe {}", table[0].as_str().unwrap());
        assert_eq!(rows(&engine, &source, &query).await, columns, "{query}");
    }
}

#[tokio::test]
async fn topics_with_unusual_names_are_found() {
    let long = "x".repeat(200);
    let source = (Memory::default().table(&long, "", [r#"{"n":1}"#])).table("pg_type", "", ["{}"]);
    let (engine, source) = (Engine::new(LIMITS), Arc::new(source));
    let query = format!(
        "select count(*), 'public.pg_type'::regclass, 'pg_type'::regclass::oid from information_schema.columns where table_name = '{long}'"
    );
    assert_eq!(
        rows(&engine, &source, &query).await,
        json!([[3, "public.pg_type", 1247]])
    );
}

#[tokio::test]
async fn table_privileges_reflect_read_acls() {
    let source = Memory::default()
        .table(SECRET, "", [r#"{"pin":1}"#])
        .table("open", "", ["{}"]);
    let (engine, source) = (Engine::new(LIMITS), Arc::new(source));
    let query = "select relname, has_table_privilege(oid, 'select'), \
                   relname in (select table_name from information_schema.table_privileges), \
                   (select count(*) from pg_attribute where attrelid = c.oid) \
                 from pg_class c where relnamespace = 'public'::regnamespace order by 1";
    assert_eq!(
        rows(&engine, &source, query).await,
        json!([["open", true, true, 2], [SECRET, false, false, 2]])
    );
}
