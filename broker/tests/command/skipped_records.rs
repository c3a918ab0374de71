//! Records in a table's topic that are not valid rows: reads skip them, and their keys count as absent.

use serde_json::{Value, json};

use crate::harness::Weir;
use crate::redis::Client;
use crate::tables::{http, start};

fn get(weir: &Weir, path: &str) -> Value {
    http(weir, &format!("GET /kv/{path}"), &[], "").json()
}

fn create(weir: &Weir, partitions: &str) {
    let settings = [
        "cleanup.policy=compact",
        "kv.enable=true",
        "kv.invalid=skip",
        "kv.indexes=n",
    ];
    let mut command = vec!["topic", "create", "t", "-p", partitions];
    settings.iter().for_each(|setting| command.extend(["-c", setting]));
    weir.ok(&command, "");
}

/// Asserts that HTTP, the CLI and Redis all see only the row `a`.
fn check_one_row(weir: &Weir, invalid: u64) {
    let keys = |found: &Value| {
        let rows = found["rows"].as_array().unwrap_or_else(|| panic!("{found}")).iter();
        rows.map(|row| row["key"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    for search in [
        "t",
        "t?order=n&limit=9",
        "t?order=other",
        "t?where=n%20%3E=%200",
        "t?where=other%20is%20null",
    ] {
        assert_eq!(keys(&get(weir, search)), ["a"], "{search}");
    }
    for search in [
        "t?count",
        "t?where=n%20%3E=%200&count",
        "t?where=other%20is%20null&count",
    ] {
        assert_eq!(get(weir, search), json!({"count": 1}), "{search}");
    }
    let stats = get(weir, "t?stats");
    assert_eq!((&stats["rows"], &stats["invalid"]), (&json!(1), &json!(invalid)));
    assert_eq!(weir.json(&["kv", "stats", "t"])["invalid"], invalid);
    let mut redis = Client::connect(weir);
    redis.check(&[("SELECT t", "+OK"), ("DBSIZE", ":1"), ("KEYS *", "a")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_invalid_record_counts_as_absent() {
    let mut weir = start(&[]);
    create(&weir, "1");
    let rows = "a:{\"n\":1}\nb:{\"n\":2}\nb:[1]\nc:raw\nd:raw\ne:raw\nf:raw\ng:raw\nh:raw\n";
    weir.ok(&["produce", "t", "-K", ":"], rows);
    check_one_row(&weir, 7);
    // The records are also skipped when the table is reloaded from the log.
    weir.stop();
    weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
    check_one_row(&weir, 7);

    let status = |request: &str, headers: &[&str], body: &str| http(&weir, request, headers, body).status;
    assert_eq!(status("GET /kv/t/b", &[], ""), 404);
    assert_eq!(status("PATCH /kv/t/b", &[], "{}"), 404);
    assert_eq!(status("DELETE /kv/t/b", &[], ""), 404);
    assert_eq!(status("PUT /kv/t/b", &["If-Match: *"], "{}"), 412);
    assert_eq!(status("PUT /kv/t/b", &["If-None-Match: *"], "{}"), 200);
    let together = json!({
        "reads": [{"topic": "t", "key": "c", "revision": null}],
        "writes": [{"topic": "t", "key": "d", "put": {}, "only_if": "absent"}],
    });
    assert_eq!(status("POST /kv", &[], &together.to_string()), 200);
    let asked = json!({"get": ["c", "d"], "written": true});
    let got = http(&weir, "POST /kv/t", &[], &asked.to_string()).json();
    assert!(got["rows"][0].is_null() && got["rows"][1].is_object(), "{got}");
    let mut redis = Client::connect(&weir);
    redis.check(&[
        ("SELECT t", "+OK"),
        ("GET e", "$-1"),
        ("EXISTS e", ":0"),
        ("DEL e", ":0"),
        ("SETNX e {}", ":1"),
        ("SET f {} NX", "+OK"),
        ("SET g {} XX", "$-1"),
    ]);
    // Watchers see an invalid record as a deletion of the key's row.
    weir.ok(&["produce", "t", "-K", ":"], "a:raw\n");
    let heard = weir.ok(&["kv", "watch", "t", "--from", "0:8", "-n", "5"], "");
    assert!(heard.ends_with("\"key\":\"a\",\"revision\":\"0:13\"}\n"), "{heard}");
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn record_in_wrong_partition_is_skipped() {
    let mut weir = start(&[]);
    create(&weir, "3");
    for partition in ["0", "1", "2"] {
        let row = format!("a:{{\"n\":{partition}}}\n");
        weir.ok(&["produce", "t", "-K", ":", "-p", partition], &row);
    }
    check_one_row(&weir, 2);
    let own = get(&weir, "t/a")["n"].to_string();
    let heard = weir.ok(&["kv", "watch", "t", "--current", "-n", "1"], "");
    assert!(heard.contains(&format!("\"value\":{{\"n\":{own}}}")), "{heard}");
    // A tombstone in the wrong partition does not delete the row.
    let elsewhere = if own == "0" { "1" } else { "0" };
    weir.ok(&["produce", "t", "-K", ":", "--null", "-p", elsewhere], "a:\n");
    check_one_row(&weir, 1);
    weir.stop();
}
