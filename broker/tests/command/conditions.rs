//! `like`, `between` and paths through lists, with and without indexes, in watches and in transactions.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::Weir;
use crate::tables::{http, start};

const ORDERS: &str = r#"a:{"name":"ann","total":5,"items":[{"sku":"a","qty":0},{"sku":"b","qty":5}]}
b:{"name":"anton","total":10,"items":[{"sku":"a","qty":2,"tags":["red"]}]}
c:{"name":"bo_","total":11,"items":[{"sku":"c\u00e5"},{"qty":1}]}
d:{"name":"bob","items":{"sku":"a"}}
e:{"items":[]}
"#;

fn percent_encode(condition: &str) -> String {
    condition.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn query(weir: &Weir, table: &str, condition: &str, more: &str) -> Value {
    let request = format!("GET /kv/{table}?where={}{more}", percent_encode(condition));
    let answer = http(weir, &request, &[], "");
    assert_eq!(answer.status, 200, "{condition}: {}", answer.body);
    answer.json()
}

#[test]
fn indexes_and_scans_find_the_same_rows() {
    let weir = start(&[]);
    let indexes = "kv.indexes=name total items[].sku items[].qty items[].tags items[].sku:text";
    weir.ok(&["kv", "create", "plain"], "");
    weir.ok(&["kv", "create", "indexed", "-p", "2", "-c", indexes], "");
    for table in ["plain", "indexed"] {
        weir.ok(&["produce", table, "-K", ":"], ORDERS);
    }
    for (condition, keys, plan) in [
        ("name like 'an%n'", "ab", "index name:"),
        (r"name like 'bo\_'", "c", "index name:"),
        ("name like '%o_'", "bcd", "no index"),
        ("name not like 'an%'", "cde", "no index"),
        ("total between 5 and 10", "ab", "index total:"),
        ("total not between 5 and 10", "cde", "no index"),
        ("items[].sku = 'a'", "ab", "index items[].sku:"),
        ("items[].sku like 'c_'", "c", "index items[].sku:"),
        ("items[].sku is null", "c", "index items[].sku:"),
        ("items[].sku matches 'b'", "a", "index items[].sku:text"),
        ("items[].qty between 1 and 4", "bc", "index items[].qty:"),
        ("items[].qty >= 1 and items[].qty <= 4", "abc", "index items[].qty:"),
        ("items[].tags has 'red'", "b", "index items[].tags:"),
        ("items.sku = 'a'", "d", "no index"),
    ] {
        for table in ["plain", "indexed"] {
            let page = query(&weir, table, condition, "");
            let rows = page["rows"].as_array().unwrap().iter();
            let found: String = rows.map(|row| row["key"].as_str().unwrap()).collect();
            assert_eq!(found, keys, "{table}: {condition}");
            assert_eq!(query(&weir, table, condition, "&count")["count"], keys.len());
        }
        let explained = query(&weir, "indexed", condition, "&explain")["explain"].to_string();
        assert!(explained.contains(&format!("\\n{plan}")), "{explained}");
    }
}

#[test]
fn array_element_paths_work_in_watches_transactions_and_unique_indexes() {
    let weir = start(&[]);
    let put = |key: &str, sku: &str| {
        let row = json!({ "items": [{}, { "sku": sku }] }).to_string();
        http(&weir, &format!("PUT /kv/t/{key}"), &[], &row).status
    };
    weir.ok(&["kv", "create", "t", "--index", "items[].sku:unique"], "");
    assert_eq!((put("first", "a1"), put("copy", "a1")), (200, 409));

    let condition = "items[].sku like 'a_'";
    let mut stream = TcpStream::connect(&weir.kafka).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let watch = format!("GET /kv/t?watch&current&where={}", percent_encode(condition));
    write!(stream, "{watch} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let mut events = lines.filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    assert_eq!(events.next().unwrap()["key"], "first");

    let seen = query(&weir, "t", condition, "&seen")["seen"].clone();
    let transaction = json!({
        "searches": [{ "topic": "t", "where": condition, "seen": seen }],
        "writes": [{ "topic": "t", "key": "summary", "put": {} }],
    });
    let commit = || http(&weir, "POST /kv", &[], &transaction.to_string());
    assert_eq!((put("other", "b1"), commit().status), (200, 200));
    assert_eq!(put("phantom", "a2"), 200);
    assert_eq!(commit().json()["key"], "phantom");
    assert_eq!(events.next().unwrap()["key"], "phantom");
}

/// Values in ascending order that share their first digits or bytes, or that are misordered as text.
fn close_values() -> Vec<String> {
    let numbers = [
        "0.1",
        "0.10000000000000000001",
        "20000000000000000001",
        "20000000000000000002",
    ];
    let times = [
        "2026-03-02T00:30:00+14:00",
        "2026-03-01 12:30",
        "2026-03-01T12:30:00.5Z",
    ]
    .map(String::from);
    let strings = times
        .into_iter()
        .chain((0..4).map(|end| format!("{}{end}", "x".repeat(300))));
    (numbers
        .map(String::from)
        .into_iter()
        .chain(strings.map(|it| format!("\"{it}\""))))
    .collect()
}

#[test]
fn close_values_stay_distinct_and_in_order() {
    let (weir, values) = (start(&[]), close_values());
    weir.ok(&["kv", "create", "plain"], "");
    weir.ok(&["kv", "create", "indexed", "-p", "2", "-c", "kv.indexes=a:unique"], "");
    // The keys descend, so that they cannot break a tie in favour of the right order.
    let keys = &"zyxwvutsrqponm"[..values.len()];
    let keys_of = |page: &Value| -> String {
        let rows = page["rows"].as_array().unwrap().iter();
        rows.map(|row| row["key"].as_str().unwrap()).collect()
    };
    for table in ["plain", "indexed"] {
        for (key, value) in keys.chars().zip(&values) {
            weir.ok(
                &["kv", "put", table, &key.to_string(), &format!(r#"{{"a":{value}}}"#)],
                "",
            );
        }
        for (order, expected) in [("a", keys.to_owned()), ("a%20desc", keys.chars().rev().collect())] {
            let (mut found, mut after) = (String::new(), Some(String::new()));
            while let Some(cursor) = after {
                let page = query(&weir, table, "", &format!("&order={order}&limit=1{cursor}"));
                found += &keys_of(&page);
                after = page["next"].as_str().map(|next| format!("&after={next}"));
            }
            assert_eq!(found, expected, "{table}");
        }
        for (key, value) in keys.chars().zip(&values) {
            let body = format!(r#"{{"find":{{"where":"a = $1","arg":[{value}]}}}}"#);
            let page = http(&weir, &format!("POST /kv/{table}"), &[], &body).json();
            assert_eq!(keys_of(&page), key.to_string(), "{table}: {value}");
        }
        let page = query(
            &weir,
            table,
            "a between '2026-03-01 12:00' and '2026-03-01 18:00'",
            "&order=a",
        );
        assert_eq!(keys_of(&page), keys[5..7]);
        let mixed = http(&weir, &format!("GET /kv/{table}?max=a"), &[], "");
        assert!(
            mixed.status == 400 && mixed.body.contains("several types"),
            "{}",
            mixed.body
        );
    }
    let duplicate = http(&weir, "PUT /kv/indexed/a", &[], r#"{"a":2.0000000000000000001e19}"#);
    assert_eq!(duplicate.status, 409);
}

#[test]
fn a_row_with_half_a_surrogate_pair_in_a_name_can_be_queried() {
    let weir = start(&[]);
    assert!(http(&weir, "PUT /kv/odd/7", &[], r#"{"\ud800":1,"a":{"\udc00":2,"b":3}}"#).status < 300);
    weir.ok(&["kv", "columns", "odd", "--set", "c integer"], "");
    assert_eq!(http(&weir, "PATCH /kv/odd/7", &[], r#"{"c":4}"#).status, 200);
    let page = query(&weir, "odd", "id = '7'", "&key=id&select=id,a.b,c");
    assert_eq!(page["rows"][0]["value"], json!({ "id": "7", "a": { "b": 3 }, "c": 4 }));
}

#[test]
fn an_undecodable_row_fails_a_query_unless_it_is_skipped() {
    let weir = start(&[]);
    for key in ["oslo/7", "stray"] {
        weir.ok(&["kv", "put", "orders", key, r#"{"n":1}"#], "");
    }
    for output in ["limit=5", "count", "sum=n"] {
        let request = format!("GET /kv/orders?key=shop,id&where=n%3D1&{output}");
        let failed = http(&weir, &request, &[], "");
        assert!(failed.body.contains("cannot decode row 'stray'"), "{}", failed.body);
    }
    let counted = query(&weir, "orders", "n = 1", "&key=shop,id&count&skip_invalid");
    assert_eq!(counted["count"], 1);
}

#[test]
fn a_quoted_number_fails_a_comparison_with_every_plan() {
    let weir = start(&[]);
    weir.ok(&["kv", "create", "plain"], "");
    weir.ok(&["kv", "create", "indexed", "-p", "2", "-c", "kv.indexes=age"], "");
    let rows = r#"a:{"age":31}
b:{"age":100}
c:{"age":7}
odd:{"age":"44"}
e:{"age":"n/a"}
f:{}
"#;
    for table in ["plain", "indexed"] {
        weir.ok(&["produce", table, "-K", ":"], rows);
        for output in ["limit=5", "count", "sum=age", "order=age&limit=1"] {
            let failed = http(&weir, &format!("GET /kv/{table}?where=age%3E18&{output}"), &[], "");
            let names_cause = failed.body.contains("row 'odd'") && failed.body.contains("field age");
            assert!(failed.status == 400 && names_cause, "{table} {output}: {}", failed.body);
        }
        let count = |condition, more| query(&weir, table, condition, &format!("&count{more}"))["count"].clone();
        assert_eq!(count("age > 50", ""), 1);
        assert_eq!(count("age in (44, '44')", ""), 1);
        assert_eq!(count("age != 44", "&skip_invalid"), 5);
        assert_eq!(count("age != 44", "&as_stored"), 6);

        let scan = ["kv", "scan", table, "--where", "age > 18", "--order", "age"];
        let failed = weir.cli(&scan);
        assert!(
            failed.code != Some(0) && failed.err.contains("row 'odd'"),
            "{}",
            failed.err
        );
        let found = weir.ok(&[&scan[..], &["--skip-invalid"]].concat(), "");
        assert_eq!(found.lines().map(|line| &line[..1]).collect::<String>(), "ab");
    }
}

#[test]
fn scan_pages_through_sort_values_that_no_url_holds() {
    let weir = start(&[]);
    for (key, end) in ('a'..='f').zip((0..6).rev()) {
        let row = format!(r#"{{"s":"{}{end}"}}"#, "x".repeat(900_000));
        assert!(http(&weir, &format!("PUT /kv/big/{key}"), &[], &row).status < 300);
    }
    let rows = weir.ok(&["kv", "scan", "big", "--order", "s"], "");
    assert_eq!(rows.lines().map(|line| &line[..1]).collect::<String>(), "fedcba");
}
