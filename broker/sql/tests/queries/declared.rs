//! Declared columns, the reuse of samples, and warnings.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::{Value, json};

use super::memory::SECRET;
use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Fault, Record};

const COLUMNS: &str = "id integer, placed_at timestamptz(3) not null, shipped_at timestamptz, total numeric(12,2), paid numeric, \
                       credit numeric, value smallint, tags varchar(9)[], address jsonb, primary key (id)";
const ORDERS: [&str; 2] = [
    r#"{"id":7,"placed_at":"2026-03-01T12:30:00Z","shipped_at":"2026-03-02T15:00:00+01:00","total":0.3,"paid":0.1,"credit":"0.2",
        "value":99,"tags":["gift","b"],"address":{"zip":"0150"},"note":"x"}"#,
    r#"{"id":2000000000,"placed_at":"2026-03-01T19:00:00Z","total":1,"paid":1,"credit":0,"value":5,"tags":[],"note":"\n"}"#,
];

fn orders() -> Memory {
    Memory::default().table("t", "placed_at total", ORDERS)
}

async fn check(source: &Arc<Memory>, cases: &[(&str, Value)]) {
    let engine = Engine::new(LIMITS);
    for (query, expected) in cases {
        assert_eq!(&rows(&engine, source, query).await, expected, "{query}");
    }
}

async fn warnings(engine: &Engine, source: &Arc<Memory>, query: &str) -> Option<String> {
    let response = run(engine, source, query).await.unwrap();
    Some(response.get("warnings")?[0].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn declared_columns_give_postgresqls_results_without_a_sample() {
    let source = Arc::new(orders().declare(COLUMNS));
    let cases = [
        (
            "select id from t where placed_at >= '2026-03-01 12:00' and placed_at < '2026-03-01 18:00'",
            json!([[7]]),
        ),
        ("select count(*) from t where total - paid - credit <> 0", json!([[0]])),
        (
            "select paid / 2, total::text from t where id > 7",
            json!([[0.5, "1.00"]]),
        ),
        ("select max(value) from t", json!([[99]])),
        (
            "select shipped_at - placed_at from t where 'gift' = any(tags)",
            json!([["1 day 01:30:00"]]),
        ),
        (
            "select id, address, count(*) from t group by id order by id limit 1",
            json!([[7, r#"{"zip": "0150"}"#, 1]]),
        ),
        ("select value from t group by id order by 1", json!([[5], [99]])),
    ];
    check(&source, &cases).await;
    assert_eq!(source.requests[0].load(Relaxed), 0);
    let engine = Engine::new(LIMITS);
    for query in [
        "select total from t group by rollup (id)",
        "select b.total from t a, t b group by a.id",
    ] {
        assert_eq!(run(&engine, &source, query).await.unwrap_err().code, "42803", "{query}");
    }
}

#[tokio::test]
async fn queries_on_inferred_types_survive_a_declaration() {
    let (engine, inferred, declared) = (
        Engine::new(LIMITS),
        Arc::new(orders()),
        Arc::new(orders().declare(COLUMNS)),
    );
    for query in [
        "select substr(placed_at, 1, 13), coalesce(shipped_at, 'never') from t",
        "select id from t where placed_at like '2026-03-01T12%'",
        "select id from t where placed_at >= '2026-03'",
        "select left(last, 13) from (select max(placed_at) as last from t) x",
        "select tags ->> 0, json_array_length(tags), tags @> '[\"gift\"]' from t",
        "select address.zip, address ->> 'zip', note from t",
        "select value_, t.value_ + 1 from t where key = 'k0'",
        "select value_ from (select * from t) x",
        "select value ->> 'note', value_ from t",
        "select (select min(note) from t) from (select 'outer' as note) o",
    ] {
        assert_eq!(
            rows(&engine, &declared, query).await,
            rows(&engine, &inferred, query).await,
            "{query}"
        );
    }
    // Only the misused column loses its type.
    let query = "select total - paid - credit = 0 from t where placed_at like '%T12%'";
    assert_eq!(rows(&engine, &declared, query).await, json!([[true]]));
    assert!(
        warnings(&engine, &declared, query)
            .await
            .unwrap()
            .contains("\"placed_at\" of t is read as text")
    );
    let registered = Arc::new(orders().declare("value smallint").in_registry());
    check(
        &registered,
        &[(
            "select _value, pg_typeof(value_) from t limit 1",
            json!([[ORDERS[0], "bigint"]]),
        )],
    )
    .await;
}

#[tokio::test]
async fn registered_fields_stay_text_unless_the_query_needs_their_types() {
    let uuid = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11";
    let row = format!(r#"{{"tags":["a"],"o":{{"zip":1,"a":2}},"b":"aGk=","u":"{uuid}","at":"2026-03-01T12:30:00Z"}}"#);
    let columns = "tags text[], o jsonb, b bytea, u uuid, at timestamptz";
    let source = Memory::default().table("t", "b", [row]).declare(columns).in_registry();
    let cases = [
        (
            "select tags, o, b, u from t",
            json!([[r#"["a"]"#, r#"{"zip":1,"a":2}"#, "aGk=", uuid]]),
        ),
        (
            "select b, o.zip from t where b = 'aGk=' and at like '%T12%'",
            json!([["aGk=", 1]]),
        ),
        (
            "select tags[1] from t where 'a' = any(tags) and at < '2026-03-01 13:00'",
            json!([["a"]]),
        ),
        ("select encode(b, 'hex') from t", json!([["6869"]])),
    ];
    check(&Arc::new(source), &cases).await;
}

#[tokio::test]
async fn json_operators_read_the_record_despite_a_text_column_named_value() {
    let row = r#"{"id":1,"value":"{\"id\":2}"}"#;
    for (columns, expected) in [
        ("value text", "1"),
        ("value varchar", "1"),
        ("strict (value text)", "2"),
    ] {
        let cases = [
            (
                "select value ->> 'id', value_ ->> 'id' from t",
                json!([[expected, "2"]]),
            ),
            ("select value::json ->> 'id' from t", json!([["2"]])),
        ];
        check(
            &Arc::new(Memory::default().table("t", "", [row]).declare(columns)),
            &cases,
        )
        .await;
    }
}

#[tokio::test]
async fn a_strict_table_shows_only_its_columns() {
    let source = Arc::new(orders().declare("strict (value integer, tags text[])"));
    check(
        &source,
        &[("select * from t where key = 'k0'", json!([[99, "{gift,b}"]]))],
    )
    .await;
    assert_eq!(source.requests[0].load(Relaxed), 0);
    check(
        &source,
        &[(
            "select note, _value ->> 'id', t._key from t limit 1",
            json!([["x", "7", "k0"]]),
        )],
    )
    .await;
    let refused = run(&Engine::new(LIMITS), &source, "select json_array_length(tags) from t").await;
    assert_eq!(refused.unwrap_err().fault, Fault::Invalid);
}

#[tokio::test]
async fn an_invalid_value_is_kept_and_reported_until_it_is_corrected() {
    let engine = Engine::new(LIMITS);
    for (invalid, expected) in [
        ("1.005", json!(1.005)),
        ("1e10", json!(10_000_000_000_u64)),
        ("\"n/a\"", json!("n/a")),
        ("true", json!("true")),
    ] {
        let source = orders()
            .declare(COLUMNS)
            .put("odd", &format!(r#"{{"total":{invalid}}}"#));
        let query = "select total from t order by total desc limit 1";
        let odd = rows(&engine, &source, "select total from t where key = 'odd'").await;
        assert_eq!(odd, json!([[expected]]));
        match run(&engine, &source, query).await {
            Ok(greatest) => assert!(expected.is_number() && greatest["rows"] == odd),
            Err(error) => assert!(expected.is_string() && error.message.contains("key 'odd'"), "{error}"),
        }
        assert!(
            warnings(&engine, &source, "select * from t")
                .await
                .unwrap()
                .contains("key 'odd'")
        );
        assert_eq!(warnings(&engine, &source, "select id from t").await, None);
        assert_eq!(warnings(&engine, &source.put("odd", "{}"), query).await, None);
    }
}

#[tokio::test]
async fn a_sample_is_reused_until_the_table_changes() {
    let (engine, source) = (
        Engine::new(LIMITS),
        Arc::new(Memory::default().table("t", "", [r#"{"a":"x"}"#])),
    );
    for _ in 0..2 {
        assert_eq!(rows(&engine, &source, "select a from t").await, json!([["x"]]));
    }
    assert_eq!(source.requests[0].load(Relaxed), 1);
    let row = r#"{"a":1,"b":true}"#;
    assert_eq!(
        rows(&engine, &source.put("k0", row), "select * from t").await,
        json!([["k0", 1, true, row]])
    );
}

#[tokio::test]
async fn an_equality_on_a_declared_column_is_one_read_of_the_matching_rows() {
    for (columns, condition) in [
        (COLUMNS, "id = 7"),
        (COLUMNS, "total = 0.3"),
        (COLUMNS, "placed_at = '2026-03-01 13:30+01'"),
        (
            "id bigint, note text, primary key (note, id)",
            "id in (7, 8) and note in ('x', '1')",
        ),
    ] {
        let source = Arc::new(orders().declare(columns));
        check(
            &source,
            &[(&format!("select id from t where {condition}"), json!([[7]]))],
        )
        .await;
        assert_eq!(
            (source.requests[1].load(Relaxed), source.rows_read.load(Relaxed)),
            (1, 1),
            "{condition}"
        );
    }
}

#[tokio::test]
async fn names_resolve_as_they_do_with_a_sample() {
    let values = [
        r#"{"Name":"a","name":"z","x":1,"y":1}"#,
        r#"{"Name":"b","name":"y","x":1,"y":2}"#,
    ];
    let table = |columns| Arc::new(Memory::default().table("t", "", values).declare(columns));
    let cases = [
        ("select name from t", json!([["z"], ["y"]])),
        ("select t.name from t", json!([["z"], ["y"]])),
        (r#"select "Name" from t order by name"#, json!([["b"], ["a"]])),
        ("select x as y from t group by x having sum(y) = 3", json!([[1]])),
        ("select (select max(y) from t) from (select 0 as y) o", json!([[2]])),
        // These two consider only the columns of `*`.
        ("select x as y, count(*) from t group by x, y", json!([[1, 1], [1, 1]])),
        ("select x from t join (select 'z' as name) o using (name)", json!([[1]])),
    ];
    check(&table(r#""Name" text, x int"#), &cases).await;
    check(&table(r#"strict ("Name" text, x int)"#), &cases[..5]).await;
}

#[tokio::test]
async fn rows_that_share_a_primary_key_form_one_group() {
    let source = Memory::default().table("t", "", [r#"{"id":1,"a":"x"}"#, r#"{"id":1,"a":"y","b":2}"#]);
    let cases = [
        (
            "select id, a, b, count(*) from t group by id",
            json!([[1, "x", null, 2]]),
        ),
        (
            "select a, count(*) from t group by id, rollup (b) order by 1, 2",
            json!([["x", 1], ["x", 2], ["y", 1]]),
        ),
    ];
    check(
        &Arc::new(source.declare("id int, a text, b int, primary key (id)")),
        &cases,
    )
    .await;
}

#[tokio::test]
async fn one_restart_widens_all_invalid_columns_of_a_row() {
    let list = |item: fn(i32) -> String| Vec::from_iter((0..20).map(item)).join(",");
    let row = format!("{{{}}}", list(|at| format!(r#""c{at}":1.5"#)));
    let source = Arc::new(
        Memory::default()
            .table("t", "", [row])
            .declare(&list(|at| format!("c{at} int"))),
    );
    check(
        &source,
        &[("select * exclude (key, value) from t", json!([vec![1.5; 20]]))],
    )
    .await;
    // Two scans, and for each column up to two reads that check whether the row was corrected.
    assert!(source.requests[1].load(Relaxed) <= 42);
}

#[tokio::test]
async fn indexes_and_scans_agree_on_values_that_do_not_fit() {
    for (columns, values, condition, expected) in [
        ("c char(3)", json!(["a", "a ", "a      ", "b"]), "c = 'a'", 3),
        ("c char(3)", json!(["a ", "abc ", "too long"]), "c in ('a', 'abc')", 2),
        ("c char(3)", json!(["a", "too long"]), "c = 'too long'", 1),
        (
            "c timestamptz",
            json!(["2026-03-01T12:00:00Z", "n/a"]),
            "c = '2026-03-01 13:00+01'",
            1,
        ),
        ("c numeric(4,2)", json!(["1.50", "n/a"]), "c = '1.5'", 1),
        ("c numeric(4,2)", json!([1, 1.005]), "c = 1.005", 1),
    ] {
        let (query, mut responses) = (format!("select count(*) from t where {condition}"), Vec::new());
        for indexes in ["", "c"] {
            let values = values.as_array().unwrap().iter().map(|it| json!({ "c": it }));
            let source = Arc::new(Memory::default().table("t", indexes, values).declare(columns));
            let response = run(&Engine::new(LIMITS), &source, &query).await.unwrap();
            assert_eq!(response["rows"], json!([[expected]]), "by '{indexes}': {query}");
            responses.push(response);
        }
        assert_eq!(responses[0].get("warnings"), responses[1].get("warnings"), "{query}");
    }
}

#[tokio::test]
async fn catalogs_show_modifiers_and_constraints() {
    let columns = "strict (id integer, total numeric(12,2) not null, note varchar(9), primary key (note, id))";
    let source = Arc::new(orders().declare(columns).table(SECRET, "", ["{}"]).declare(columns));
    let cases = [
        (
            "describe t",
            json!([
                ["id", "integer primary key"],
                ["total", "numeric(12,2) not null"],
                ["note", "character varying(9) primary key"]
            ]),
        ),
        (
            "select is_nullable, numeric_precision, numeric_scale, character_maximum_length from information_schema.columns \
             where table_name = 't'",
            json!([["NO", 32, 0, null], ["NO", 12, 2, null], ["NO", null, null, 9]]),
        ),
        (
            "select conrelid::regclass, conindid::regclass, conkey, pg_get_constraintdef(oid) from pg_constraint",
            json!([["t", "t_pkey", "{3,1}", "PRIMARY KEY (note, id)"]]),
        ),
        (
            "select column_name, ordinal_position from information_schema.key_column_usage",
            json!([["note", 1], ["id", 2]]),
        ),
    ];
    check(&source, &cases).await;
    // Kafka's murmur2 of "abc" is 479470107.
    check(
        &Arc::new(Memory::default().table("abc", "", ["{}"])),
        &[("select 'abc'::regclass::oid", json!([[479_486_491]]))],
    )
    .await;
}

#[tokio::test]
async fn distinct_stored_values_stay_distinct() {
    let keys: [&[u8]; 4] = [b"\xff", br"\xff", br"\x5c786666", br"\x61"];
    let records = keys
        .iter()
        .zip(0..)
        .map(|(key, n)| Record::row(key.to_vec().into(), json!({ "n": n }).to_string().into()));
    let late = |last| std::iter::repeat_n(r#"{"n":1}"#, 1_000).chain([r#"{"n":9007199254740993}"#, last]);
    let source = Memory::default()
        .with("k", Some(""), records.collect())
        .table("t", "", late(r#"{"n":0.5}"#));
    let cases = [
        ("select count(distinct key) from k", json!([[4]])),
        (
            r"select n from k where key in ('\xff', '\x61') order by 1",
            json!([[0], [3]]),
        ),
        (r"select n from k where key = '\x5c786666'", json!([[1]])),
        // The fraction decides the type, although the filter rejects its row.
        ("select n / 2 from t where key < 'k1'", json!([[0.5]])),
        ("select sum(n)::text from t", json!([["9007199254741993.5"]])),
    ];
    check(&Arc::new(source), &cases).await;
}
