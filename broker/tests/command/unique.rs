//! Unique indexes, enforced for HTTP and Kafka producers, before and after a crash.

use serde_json::json;

use crate::harness::Weir;
use crate::partial_tables::eventually;
use crate::tables::{http, start};

#[tokio::test(flavor = "multi_thread")]
async fn rejects_duplicate_value_from_http_and_kafka() {
    let mut weir = start(&[]);
    weir.ok(&["kv", "put", "users", "ana", r#"{"email":"a@x","city":"Oslo"}"#], "");
    weir.ok(&["kv", "put", "users", "bo", r#"{"email":"b@x"}"#], "");
    weir.ok(&["kv", "put", "users", "cy", "{}"], "");
    weir.ok(&["kv", "add-index", "users", "email:unique"], "");
    let stats = weir.json(&["kv", "stats", "users"]);
    assert_eq!(
        (&stats["rows"], &stats["indexes"], &stats["unique"]),
        (&json!(3), &json!(["email:unique"]), &json!({"email": "ready"}))
    );
    let explained = weir.ok(&["kv", "scan", "users", "--where", "email = 'a@x'", "--explain"], "");
    assert!(explained.contains("index email:unique: looks up email"), "{explained}");

    for (request, headers, body) in [
        ("PUT /kv/users/di", &[][..], r#"{"email":"a@x"}"#),
        ("PUT /kv/users/di", &["If-None-Match: *"], r#"{"email":"a@x"}"#),
        ("PATCH /kv/users/cy", &[], r#"{"email":"a@x"}"#),
        (
            "POST /kv",
            &[],
            r#"{"writes":[{"topic":"users","key":"cy","merge":{"email":"a@x"}},{"topic":"users","key":"di","put":{}}]}"#,
        ),
    ] {
        let refused = http(&weir, request, headers, body);
        assert_eq!(
            (refused.status, &refused.json()["index"], &refused.json()["error"]),
            (409, &json!("email"), &json!("exists")),
            "{request}: {}",
            refused.body
        );
    }
    let swapped = json!({"writes": [
        {"topic": "users", "key": "ana", "merge": {"email": "b@x"}},
        {"topic": "users", "key": "bo", "merge": {"email": "a@x"}},
    ]});
    assert_eq!(http(&weir, "POST /kv", &[], &swapped.to_string()).status, 200);

    let produce = |weir: &Weir, rows: &str, taken: Option<&str>| {
        let done = weir.run(&["produce", "users", "-K", ":"], rows.as_bytes());
        let said = String::from_utf8_lossy(&done.stderr).into_owned();
        assert_eq!(done.status.success(), taken.is_none(), "{rows}: {said}");
        assert!(said.contains(taken.unwrap_or_default()), "{said}");
    };
    let taken = "record 1 of the batch: row 'fay' violates unique index email of table users";
    produce(&weir, "ed:{\"email\":\"e@x\"}\nfay:{\"email\":\"a@x\"}\n", Some(taken));
    produce(&weir, "ed:{\"email\":\"e@x\"}\nfay:{\"email\":\"e@x\"}\n", Some(taken));
    assert_eq!(http(&weir, "GET /kv/users/ed", &[], "").status, 404);
    // A later record in the same batch releases the value.
    produce(&weir, "ed:{\"email\":\"e@x\"}\nfay:{\"email\":\"e@x\"}\ned:{}\n", None);

    // The constraint is enforced immediately after a restart.
    weir.process.kill().unwrap();
    weir.process.wait().unwrap();
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    let mut weir = Weir::start_with(data, |_| {});
    produce(
        &weir,
        "gus:{\"email\":\"e@x\"}\n",
        Some("row 'gus' violates unique index email"),
    );
    produce(&weir, "gus:{\"email\":\"g@x\"}\n", None);
    assert_eq!(http(&weir, "PUT /kv/users/hal", &[], r#"{"email":"g@x"}"#).status, 409);
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn unique_index_over_duplicates_is_rejected() {
    let mut weir = start(&[]);
    for (key, email) in [("ana", "a@x"), ("bo", "a@x")] {
        weir.ok(&["kv", "put", "users", key, &format!("{{\"email\":\"{email}\"}}")], "");
    }
    let refused = weir.cli(&["kv", "add-index", "users", "email:unique"]);
    assert!(
        refused.code == Some(1) && refused.err.contains(r#"have the same email "a@x""#),
        "{}",
        refused.err
    );
    let refused = weir.cli(&["config", "set", "kv.indexes=email:unique", "--topic", "users"]);
    assert!(refused.err.contains("was not added"), "{}", refused.err);
    for body in [
        r#"{"indexes":"email:unique"}"#,
        r#"{"settings":{"kv.indexes":"email:unique"}}"#,
    ] {
        let refused = http(&weir, "POST /kv/users", &[], body);
        let is_rejected = refused.status == 400 && refused.body.contains("was not added");
        assert!(is_rejected && !refused.body.contains("a@x"), "{}", refused.body);
    }
    assert_eq!(weir.json(&["kv", "stats", "users"])["indexes"], json!([]));
    weir.ok(&["kv", "del", "users", "bo"], "");
    weir.ok(&["kv", "add-index", "users", "email:unique"], "");
    assert_eq!(http(&weir, "PUT /kv/users/bo", &[], r#"{"email":"a@x"}"#).status, 409);

    let refused = weir.cli(&["config", "set", "kv.invalid=skip", "--topic", "users"]);
    assert!(
        refused.err.contains("email:unique needs kv.invalid=reject"),
        "{}",
        refused.err
    );

    // Uniqueness also holds across partitions.
    let table = ["-c", "cleanup.policy=compact", "-c", "kv.enable=true"];
    weir.ok(&[&["topic", "create", "several", "-p", "4"], &table[..]].concat(), "");
    let put = |key: &str| http(&weir, &format!("PUT /kv/several/{key}"), &[], r#"{"email":"a@x"}"#).status == 409;
    assert_eq!(["a", "b"].map(put), [false, false]);
    assert_eq!(weir.cli(&["kv", "add-index", "several", "email:unique"]).code, Some(1));
    weir.ok(&["kv", "del", "several", "b"], "");
    weir.ok(&["kv", "add-index", "several", "email:unique"], "");
    assert_eq!(["a", "b", "c", "d", "e"].map(put), [false, true, true, true, true]);

    // Without `:unique`, duplicates are accepted again.
    weir.ok(&["config", "set", "kv.indexes=email", "--topic", "users"], "");
    weir.ok(&["kv", "put", "users", "bo", r#"{"email":"a@x"}"#], "");
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_of_a_unique_index_continues_after_its_request_has_failed() {
    let mut weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "transaction.state.log.num.partitions=1"],
    );
    weir.ok(&["topic", "create", "t", "-p", "1", "-c", "cleanup.policy=compact"], "");
    weir.ok(&["config", "set", "kv.enable=true", "--topic", "t"], "");
    for (key, row) in [("a", r#"{"m":1,"n":1}"#), ("b", r#"{"m":2,"n":1}"#)] {
        weir.ok(&["kv", "put", "t", key, row], "");
    }
    crate::transactions::begin_with(&weir, "open", Some(b"z"), b"{}").await;
    let refused = weir.cli(&["kv", "add-index", "t", "m:unique"]);
    let has_cause = refused.err.contains("not enforced yet") && refused.err.contains("a Kafka transaction is open");
    assert!(refused.code == Some(1) && has_cause, "{}", refused.err);
    assert_ne!(http(&weir, "POST /kv/t", &[], r#"{"indexes":"n:unique"}"#).status, 200);
    assert_eq!(
        weir.json(&["kv", "stats", "t"])["indexes"],
        json!(["m:unique", "n:unique"])
    );

    weir.ok(&["transaction", "abort", "open", "--yes"], "");
    eventually(|| match weir.json(&["kv", "stats", "t"]) {
        stats if stats["indexes"] == json!(["m:unique"]) && stats["unique"] == json!({"m": "ready"}) => Ok(()),
        stats => Err(stats.to_string()),
    });
    weir.stop();
}

#[test]
fn adding_a_failed_unique_index_again_fails() {
    let weir = start(&[]);
    for (key, row) in [("a", r#"{"n":"1"}"#), ("b", r#"{"n":"1.0"}"#)] {
        weir.ok(&["kv", "put", "t", key, row], "");
    }
    weir.ok(&["kv", "add-index", "t", "n:unique"], "");
    weir.ok(&["kv", "columns", "t", "--set", "n numeric"], "");
    let refused = weir.cli(&["kv", "add-index", "t", "n:unique"]);
    assert!(
        refused.code == Some(1) && refused.err.contains("has failed"),
        "{}",
        refused.err
    );
    let refused = http(&weir, "POST /kv/t", &[], r#"{"indexes":"n:unique"}"#);
    assert!(
        refused.status == 400 && refused.body.contains("has failed"),
        "{}",
        refused.body
    );
    assert_eq!(weir.json(&["kv", "stats", "t"])["indexes"], json!(["n:unique"]));
}
