//! HTTP queries with projections, aggregates and samples, and filtered watches.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::Weir;
use crate::tables::{http, start};

/// Starts a broker with a three-partition `users` table.
fn start_with_users() -> Weir {
    let weir = start(&["--set", "num.partitions=3"]);
    let users = [
        ("ana", r#"{"city":"Oslo","age":31,"home":{"zip":"0150","floor":2}}"#),
        ("bo", r#"{"city":"Oslo","age":44}"#),
        ("cy", r#"{"age":5}"#),
    ];
    for (key, value) in users {
        assert_eq!(http(&weir, &format!("PUT /kv/users/{key}"), &[], value).status, 200);
    }
    weir
}

#[test]
fn query_parameters_select_aggregates_projections_and_samples() {
    let weir = start_with_users();
    let get = |words: &str| http(&weir, &format!("GET /kv/users?{words}"), &[], "");
    let expected = json!({
        "columns": ["city", "count", "sum(age)", "max(age)", "max(home.zip)"],
        "groups": [[null, 1, 5, 5, null], ["Oslo", 2, 75, 44, "0150"]],
    });
    assert_eq!(get("max=age,home.zip&group=city&sum=age&count").json(), expected);
    assert_eq!(get("distinct=city+or+'Oslo'").json()["groups"], json!([["Oslo", 3]]));
    assert_eq!(get("avg=age&order=age&limit=2").json()["groups"], json!([[2, 18.0]]));
    let explained = get("sum=age&order=city&explain").json();
    let expected = "users\nno index: reads all 3 rows\ncomputes count, sum(age) where the rows are";
    assert_eq!(explained["explain"], expected);
    let ana = json!({"id": "ana", "home": {"zip": "0150"}});
    for words in ["limit=1", "sample=2&where=age=31"] {
        let page = get(&format!("select=id,home.zip&key=id&{words}")).json();
        assert_eq!(page["rows"][0]["value"], ana);
    }
    let all = get("select=age&all").body;
    assert!(all.contains(r#""value":{"age":44}"#) && !all.contains("Oslo"), "{all}");

    let bytes = ["Content-Type: application/octet-stream"];
    assert_eq!(http(&weir, "PUT /kv/blobs/a", &bytes, r#"{"n":1}"#).status, 200);
    for (words, reason) in [
        ("users?sum=city", "does not have a number in field city"),
        ("users?group=home", "does not have a scalar value in field home"),
        ("users?sum=", "expected a field"),
        ("users?sum=age&sum=home", "'sum' is given twice"),
        ("users?select=age&select=city", "'select' is given twice"),
        ("users?sum=age&all", "returns rows, a sample or aggregates"),
        ("users?sum=age&sample=1", "returns rows, a sample or aggregates"),
        ("users?sample=few", "must be a number of rows"),
        ("users?sample=10001", "at most 10000 rows"),
        ("users?select=age+or+1", "remove 'or'"),
        ("users?watch&where=age", "expected"),
        ("blobs?sum=n", "are bytes"),
        ("blobs?select=n", "are bytes"),
        ("blobs?watch&where=n=1", "are bytes"),
    ] {
        let refused = http(&weir, &format!("GET /kv/{words}"), &[], "");
        assert!(
            refused.status == 400 && refused.body.contains(reason),
            "{words}: {}",
            refused.body
        );
    }
}

#[test]
fn watch_delivers_only_rows_matching_its_filter() {
    let weir = start_with_users();
    let mut stream = TcpStream::connect(&weir.kafka).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    // HTTP/1.0 avoids chunked encoding.
    let request = "GET /kv/users?watch&current&where=age%3E$1&arg=40 HTTP/1.0\r\nHost: localhost\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    let rows = BufReader::new(stream).lines().map(Result::unwrap);
    let mut rows = rows.filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    let mut next_change = || rows.next().map(|row| (row["key"].clone(), row["value"]["age"].clone()));
    assert_eq!(next_change(), Some((json!("bo"), json!(44))));
    http(&weir, "PATCH /kv/users/cy", &[], r#"{"age":6}"#);
    http(&weir, "PATCH /kv/users/bo", &[], r#"{"age":7}"#);
    assert_eq!(next_change(), Some((json!("bo"), Value::Null)));
    http(&weir, "PATCH /kv/users/cy", &[], r#"{"age":60}"#);
    assert_eq!(next_change(), Some((json!("cy"), json!(60))));
}

#[test]
fn warns_of_queries_and_indexes_that_cannot_match() {
    let weir = start_with_users();
    http(&weir, "PATCH /kv/users/ana", &[], r#"{"tags":["vip"]}"#);
    http(&weir, "PATCH /kv/users/bo", &[], r#"{"tags":["no-vip"]}"#);
    let get = |words: &str| http(&weir, &format!("GET /kv/users?{words}"), &[], "").json();
    for _ in ["without an index", "with one"] {
        assert_eq!(get("count&where=tags+contains+'vip'"), json!({"count": 1}));
        assert_eq!(get("where=tags+has+'x'"), json!({"rows": [], "next": null}));
        assert_eq!(get("count&key=key&where=key='ana'"), json!({"count": 1}));
        for (words, expected) in [
            ("where=tags='vip'", "use `tags has VALUE`"),
            ("where=key='ana'", "does not refer to the row's key"),
            ("where=key!='ana'&count", "does not refer to the row's key"),
            ("order=key+desc", "does not refer to the row's key"),
            ("where=age='31'&explain", "`age` is a number"),
        ] {
            let answer = get(words);
            let warning = answer["warning"].as_str().unwrap_or_default();
            assert!(warning.contains(expected), "{words}: {answer}");
        }
        let added = weir.cli(&["kv", "add-index", "users", "tags"]);
        assert!(added.code == Some(0) && !added.err.contains("warning"), "{}", added.err);
    }
    for (words, expected) in [
        (
            &["scan", "users", "--where", "key = 'ana'"][..],
            "no row has the field `key`",
        ),
        (&["add-index", "users", "key"], "no row has the field `key`"),
        (&["add-index", "users", "city+home"], "`home` is an object"),
        (&["add-index", "users", "age:text"], "`age` is a number"),
    ] {
        let said = weir.cli(&[&["kv"], words].concat());
        assert!(
            said.code == Some(0) && said.err.contains(expected),
            "{words:?}: {}",
            said.err
        );
    }
    // No warning if a row does have a field named `key`.
    http(&weir, "PATCH /kv/users/cy", &[], r#"{"key":"k"}"#);
    assert_eq!(get("count&where=key='k'"), json!({"count": 1}));
    assert_eq!(get("count&where=key='ana'"), json!({"count": 0}));
}

#[test]
fn compressed_tables_give_the_same_results() {
    let weir = start(&[]);
    let row = |number: u32, age: u32| format!("{number}\t{{\"city\":\"c{}\",\"age\":{age}}}\n", number % 3);
    let rows: String = (0..3_000).map(|number| row(number, number % 100)).collect();
    // The first 300 rows are overwritten, and no longer match.
    let updates: String = (0..300).map(|number| row(number, 0)).collect();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let settings = ["--key-type=int", "-p3", "-c", "compression.type=producer"];
        weir.ok(&[&["kv", "create", codec][..], &settings].concat(), "");
        for lines in [&rows, &updates] {
            weir.ok(&["produce", codec, "-K", "\t", "-z", codec], lines);
        }
        let get = |request: &str| http(&weir, &format!("GET /kv/{codec}{request}"), &[], "").json();
        let groups = json!([["c0", 9, 891], ["c1", 9, 891], ["c2", 9, 891]]);
        assert_eq!(get("?where=age=99&group=city&sum=age")["groups"], groups, "{codec}");
        assert_eq!(get("?where=age=0&count")["count"], 327, "{codec}");
        assert_eq!(
            get("?where=age=99&limit=1&order=city+desc")["rows"][0]["key"],
            "599",
            "{codec}"
        );
        assert_eq!(get("/2999"), json!({"city": "c2", "age": 99}), "{codec}");
        weir.ok(&["kv", "add-index", codec, "age"], "");
        assert_eq!(get("?where=age=0&count")["count"], 327, "{codec}, by index");
    }
}
