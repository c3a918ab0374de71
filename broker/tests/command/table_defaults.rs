//! Table requests that give the whole answer without any option.

use serde_json::{Value, json};

use crate::harness::Weir;
use crate::partial_tables::eventually;
use crate::tables::{http, start};

#[test]
fn multi_get_returns_all_rows_however_large() {
    let weir = start(&[]);
    let mut keys = vec!["absent".to_owned()];
    for number in 0..12 {
        let row = json!({"n": number, "text": "x".repeat(900_000)}).to_string();
        assert_eq!(http(&weir, &format!("PUT /kv/t/{number}"), &[], &row).status, 200);
        keys.push(number.to_string());
    }
    let chunked = http(&weir, "POST /kv/t", &[], &json!({"get": keys}).to_string()).body;
    // Each chunk follows a line with its size.
    let found: Value = serde_json::from_str(&String::from_iter(chunked.split("\r\n").skip(1).step_by(2))).unwrap();
    let numbers = found["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["value"]["n"].as_u64());
    assert!(numbers.eq(std::iter::once(None).chain((0..12).map(Some))));
}

#[test]
fn resent_first_attempt_gets_the_original_result() {
    let (weir, headers) = (start(&[]), ["Idempotency-Key: once", "Weir-Age-Ms: 0"]);
    for (request, body) in [
        ("PUT /kv/t/a", "{}"),
        ("POST /kv/t", r#"{"writes":[{"key":"b","put":{}}]}"#),
        ("POST /kv", r#"{"writes":[{"topic":"t","key":"c","put":{}}]}"#),
    ] {
        let [first, second] = [(); 2].map(|()| http(&weir, request, &headers, body));
        assert_eq!((second.status, second.body), (200, first.body), "{request}");
    }
}

#[test]
fn rows_expire_after_a_restart_without_a_table_client() {
    let mut weir = start(&[]);
    assert_eq!(http(&weir, "PUT /kv/t/lease?ttl=2", &[], "{}").status, 200);
    weir.process.kill().unwrap();
    weir.process.wait().unwrap();
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    let weir = Weir::start_with(data, |_| {});
    eventually(|| match weir.ok(&["consume", "t", "-e", "-f", "%k\\n"], "") {
        keys if keys == "lease\nlease\n" => Ok(()),
        keys => Err(keys),
    });
}
