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
