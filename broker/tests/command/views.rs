//! Materialized views on one broker.

mod access;
mod backups_and_links;
mod cluster;
mod exactness;
mod registered;
mod restores;
mod upserts;

use std::io::{BufRead, BufReader, Write};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{CliOutput, Weir, captured};
use crate::redis::Client;
use crate::tables::http;

/// Runs a command whose arguments have no spaces.
fn run(weir: &Weir, line: &str) -> String {
    feed(weir, line, "")
}

fn feed(weir: &Weir, line: &str, input: &str) -> String {
    weir.ok(&line.split(' ').collect::<Vec<_>>(), input)
}

/// Asserts that a command fails, and returns its stderr.
fn run_err(weir: &Weir, line: &str) -> String {
    let CliOutput { code, err, .. } = captured(weir.run(&line.split(' ').collect::<Vec<_>>(), b"k={}\n"));
    assert_ne!(code, Some(0), "{line}");
    err
}

fn wait(weir: &Weir, view: &str) -> Value {
    weir.json(&["view", "wait", view, "--max-wait", "2m"])
}

fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(begun.elapsed() < Duration::from_secs(120), "{why}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until the view is stopped, and returns the reason.
fn await_stopped(weir: &Weir, view: &str) -> String {
    await_state(weir, view, "stopped")
}

/// Waits until the view is in `state`, and returns the reason.
fn await_state(weir: &Weir, view: &str, state: &str) -> String {
    eventually(|| match weir.json(&["view", "describe", view]) {
        view if view["state"] == state => Ok(view["reason"].as_str().unwrap().to_owned()),
        view => Err(view.to_string()),
    })
}

/// Sends a GET, retrying on 503 and 504, and returns the JSON body.
fn get(weir: &Weir, path: &str) -> Value {
    eventually(|| match http(weir, &format!("GET {path}"), &[], "") {
        answer if matches!(answer.status, 503 | 504) => Err(answer.body),
        answer => Ok(answer.json()),
    })
}

/// Returns all rows by key, after the view has caught up with its source.
fn rows(weir: &Weir, view: &str) -> Value {
    rows_at(weir, &format!("/kv/{view}?fresh&limit=1000"))
}

fn rows_at(weir: &Weir, path: &str) -> Value {
    let page = get(weir, path);
    let rows = page["rows"].as_array().unwrap_or_else(|| panic!("{page}")).iter();
    Value::Object(
        rows.map(|row| (row["key"].as_str().unwrap().to_owned(), row["value"].clone()))
            .collect(),
    )
}

/// Records for `weir produce -K =`: sale `n` is `n` cents at shop `n % 7`.
fn sales(numbers: std::ops::Range<u64>) -> String {
    numbers
        .map(|n| format!("{n}={}\n", json!({"shop": format!("s{}", n % 7), "cents": n})))
        .collect()
}

/// The rows of `--group-by shop --sum cents` after the first `count` sales.
fn totals(count: u64) -> Value {
    let row = |shop| {
        let cents = || (0..count).filter(move |n| n % 7 == shop);
        let name = format!("s{shop}");
        (
            name.clone(),
            json!({"shop": name, "count": cents().count(), "sum_cents": cents().sum::<u64>()}),
        )
    };
    Value::Object((0..7).map(row).collect())
}

fn kill(mut weir: Weir) -> tempfile::TempDir {
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

fn restart(weir: Weir) -> Weir {
    Weir::open(kill(weir), &[])
}

#[test]
fn a_view_has_the_latest_value_of_each_key_across_source_partitions() {
    let weir = Weir::start();
    run(&weir, "topic create orders -p 2");
    feed(
        &weir,
        "produce orders -K = -p 0 -z zstd",
        "a={\"n\":1}\nb={\"n\":2}\nc={\"n\":3}\na={\"n\":4}\n",
    );
    assert!(run(&weir, "view create now --from orders --dry-run").contains("would be created"));
    assert_eq!(weir.json(&["view", "list"]), json!([]));
    run(&weir, "view create now --from orders -p 3 --index n --on-error skip");
    assert!(run(&weir, "view create now --from orders --if-not-exists").contains("exists"));
    assert_eq!(rows(&weir, "now"), json!({"a": {"n": 4}, "b": {"n": 2}, "c": {"n": 3}}));

    let mut watch = weir.connect();
    write!(watch, "GET /kv/now?watch HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut events = BufReader::new(watch).lines().map(Result::unwrap);
    events.find(|line| line.starts_with("event: "));

    run(&weir, "topic add-partitions orders --total 3");
    feed(
        &weir,
        "produce orders -K = -p 2 -Z -z lz4",
        "a={\"n\":5}\nb=\na=[1]\n__weir_checkpoint={}\nc=\n",
    );
    assert_eq!(get(&weir, "/kv/now/a?min_offset=2:0"), json!({"n": 5}));
    assert_eq!(rows(&weir, "now"), json!({"a": {"n": 5}}));
    feed(&weir, "produce orders -K = -p 1", "z={\"n\":6}\n");
    let seen: Vec<_> = events.take_while(|line| !line.contains("\"z\"")).collect();
    assert!(!seen.concat().contains("checkpoint"), "{seen:?}");
    assert_eq!(rows_at(&weir, "/kv/now?fresh&where=n%3E5"), json!({"z": {"n": 6}}));

    let view = wait(&weir, "now");
    let skips = view["recent_skips"].as_array().unwrap().iter();
    let skips: Vec<_> = skips.map(|it| json!([it["partition"], it["offset"]])).collect();
    assert_eq!(skips, [json!([2, 2]), json!([2, 3])]);
    let listed = &get(&weir, "/views")["views"][0];
    let fields = [
        "name",
        "source",
        "state",
        "reason",
        "lag_offsets",
        "lag_seconds",
        "skipped",
    ];
    assert_eq!(
        json!(fields.map(|it| &listed[it])),
        json!(["now", "orders", "running", null, 0, 0, 2])
    );
    assert!(
        weir.metrics()
            .contains("weir_view_state{view=\"now\",partition=\"2\",state=\"running\"} 1")
    );
    let mut console = std::net::TcpStream::connect(&weir.admin).unwrap();
    write!(
        console,
        "GET /console/api/views HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let console = std::io::read_to_string(console).unwrap();
    assert!(console.ends_with(&json!({"views": [listed]}).to_string()), "{console}");

    let status = |path: &str| http(&weir, &format!("GET /kv/{path}"), &[], "").status;
    assert_eq!(status("now/a?min_offset=1:1&timeout_ms=50"), 504);
    for path in [
        "now/a?min_offset=3:0",
        "now/a?min_offset=7",
        "now/a?fresh&follower",
        "orders/a?fresh",
    ] {
        assert_eq!(status(path), 400, "{path}");
    }

    assert!(run_err(&weir, "view delete orders --yes").contains("not a view"));
    run(&weir, "view delete now --yes");
    run(&weir, "view create now --from orders --on-error skip");
    assert_eq!(rows(&weir, "now"), json!({"a": {"n": 5}, "z": {"n": 6}}));
}

#[test]
fn bad_definitions_and_all_writes_are_refused() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    run(&weir, "kv create users");
    run(&weir, "view create v --from t");
    let definition = wait(&weir, "v")["definition"].to_string();
    let raw = |definition: &str| {
        format!("topic create w -c cleanup.policy=compact -c kv.enable=true -c weir.view={definition}")
    };
    for (command, reason) in [
        ("view create w --from t --where n>", "--where"),
        (
            "view create w --from t --key a --key b --key-type int",
            "key of 2 fields",
        ),
        ("view create w --from t --retain 1d", "need --window"),
        ("view create w --from t --index n:unique", "unique index"),
        ("view create w --from t -c kv.ttl.ms=5", "kv.ttl.ms=-1"),
        (
            "view create v --from users --if-not-exists",
            "not a view with this definition",
        ),
        (&raw("{\"version\":3}"), "\"version\":1"),
        (&raw(&definition.replace("\"t\"", "\"users\"")), "source_id must be"),
        (&raw(&definition.replace("on_error", "join")), "unknown field"),
        (
            &format!("config set weir.view={definition} --topic users"),
            "only be set when",
        ),
        ("config set kv.enable=false --topic v", "cannot change kv.enable"),
        ("produce v -K =", "read-only"),
        ("kv put v k {}", "read-only"),
    ] {
        let message = run_err(&weir, command);
        assert!(message.contains(reason), "{command}: {message}");
    }
    for (request, body, reason) in [
        ("DELETE /kv/v/k", "", "read-only"),
        (
            "POST /kv",
            r#"{"writes":[{"topic":"v","key":"k","put":{}},{"topic":"users","key":"k","put":{}}]}"#,
            "read-only",
        ),
        ("POST /kv/v", r#"{"settings":{"weir.view":"{}"}}"#, "cannot be changed"),
    ] {
        let answer = http(&weir, request, &[], body);
        assert!(
            answer.status == 400 && answer.body.contains(reason),
            "{request}: {}",
            answer.body
        );
    }
    let mut redis = Client::connect(&weir);
    redis.call("SELECT v");
    assert!(redis.call("SET k {}").contains("read-only"));
    assert_eq!(rows(&weir, "v"), json!({}));
}

#[test]
fn creating_a_view_needs_read_on_its_source() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = ["--set", authorizer, "--set", "allow.everyone.if.no.acl.found=true"];
    let weir = Weir::open(tempfile::tempdir().unwrap(), &settings);
    run(&weir, "topic create t");
    run(&weir, "acl allow ANONYMOUS write topic:t");
    assert!(run_err(&weir, "view create v --from t").contains("Read on 't'"));
    run(&weir, "acl allow ANONYMOUS read topic:t");
    run(&weir, "view create v --from t");
}

#[test]
fn sums_stay_exact_when_the_broker_is_killed() {
    const ROUND: u64 = 2_000;
    let mut weir = Weir::start();
    run(&weir, "topic create sales -p 3");
    // Small batches make many checkpoints.
    run(
        &weir,
        "view create totals --from sales --group-by shop --sum cents -p 2 -c max.message.bytes=1500",
    );
    for round in 0..4 {
        feed(
            &weir,
            "produce sales -K = -z snappy",
            &sales(round * ROUND..(round + 1) * ROUND),
        );
        weir = restart(weir);
    }
    assert_eq!(rows(&weir, "totals"), totals(4 * ROUND));
}

#[test]
fn windows_take_late_records_until_they_expire() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    run(
        &weir,
        "view create v --from t --window 1d --retain 18250d --time-field at --avg n --min n --max n --on-error skip",
    );
    let at = |time: &str, n: f64| json!({"at": time, "n": n}).to_string() + "\n";
    let records = [
        at("2026-01-01T10:00:00Z", 1.0),
        at("2026-01-02T00:00:00Z", 7.0),
        at("2026-01-01T23:59:59Z", 2.5),
        at("1971-01-01T00:00:00Z", 9.0),
        at("yesterday", 9.0),
    ];
    feed(&weir, "produce t", &records.concat());
    let first = json!({
        "window_start": "2026-01-01T00:00:00Z", "window_end": "2026-01-02T00:00:00Z",
        "count": 2, "avg_n": 1.75, "min_n": 1, "max_n": 2.5,
    });
    let all = rows(&weir, "v");
    assert_eq!(
        (&all["2026-01-01T00:00:00Z"], all.as_object().unwrap().len()),
        (&first, 2)
    );
    let view = wait(&weir, "v");
    assert_eq!((&view["late"], &view["skipped"]), (&json!(1), &json!(1)));
}

#[test]
fn a_stopped_view_says_why_and_can_be_resumed() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    feed(&weir, "produce t -K =", "a={}\nb=oops\nc={}\n");
    run(&weir, "view create v --from t");
    assert!(await_stopped(&weir, "v").starts_with("t-0 at offset 1: invalid record"));
    let weir = restart(weir);
    assert!(run_err(&weir, "view wait v").contains("is stopped"));
    for path in ["GET /kv/v/a", "GET /kv/v?fresh"] {
        let answer = http(&weir, path, &[], "");
        assert!(
            answer.status == 503 && answer.body.contains("is stopped"),
            "{}",
            answer.body
        );
    }
    assert_eq!(rows_at(&weir, "/kv/v?follower"), json!({"a": {}}));
    let export = format!("kv export v {}", weir.data.path().join("v.jsonl").display());
    assert!(run_err(&weir, &export).contains("is stopped"));
    let mut redis = Client::connect(&weir);
    redis.check(&[
        ("SELECT v", "+OK"),
        ("PING", "+PONG"),
        ("GET c", "view 'v' is stopped"),
        ("DBSIZE", "view 'v' is stopped"),
    ]);
    assert!(redis.call("GET c").starts_with("-ERR "));
    assert_eq!(rows_at(&weir, "/kv/v?stale"), json!({"a": {}}));
    let health = weir.cli(&["cluster", "health", "--output", "json"]);
    assert!(
        health.code == Some(1) && health.out.contains("view_stopped"),
        "{}",
        health.out
    );

    run_err(&weir, "view resume v");
    run(&weir, "view resume v --accept-loss");
    assert_eq!(rows(&weir, "v"), json!({"a": {}, "c": {}}));
    assert_eq!(wait(&weir, "v")["skipped"], 1);
    redis.check(&[("GET c", "{}"), ("DBSIZE", ":2")]);

    run(&weir, "topic delete t --yes");
    run(&weir, "topic create t");
    assert!(await_stopped(&weir, "v").contains("was deleted"));
    assert!(run_err(&weir, "view resume v --accept-loss").contains("create it again"));
}

#[test]
fn full_memory_pauses_a_view_and_retention_then_stops_it() {
    let settings = [
        "--set",
        "weir.tables.memory.bytes=100000",
        "--set",
        "log.retention.check.interval.ms=100",
    ];
    let weir = Weir::open(tempfile::tempdir().unwrap(), &settings);
    run(&weir, "topic create sales");
    feed(&weir, "produce sales -K =", &sales(0..5_000));
    run(&weir, "view create v --from sales -c max.message.bytes=10000");
    let paused = eventually(|| match weir.json(&["view", "describe", "v"]) {
        view if view["state"] == "paused" => Ok(view),
        view => Err(view.to_string()),
    });
    assert!(
        paused["reason"].as_str().unwrap().contains("weir.tables.memory.bytes"),
        "{paused}"
    );
    let read = paused["partitions"][0]["source_offsets"][0].as_i64().unwrap();
    assert_eq!(
        (&paused["lag_offsets"], &paused["skipped"]),
        (&json!(5_000 - read), &json!(0))
    );
    assert_eq!(http(&weir, "GET /kv/v/0", &[], "").status, 503);
    assert_eq!(get(&weir, "/kv/v/0?stale")["cents"], 0);

    run(&weir, "config set retention.ms=1 --topic sales --yes");
    assert!(await_stopped(&weir, "v").contains("to 4999 were deleted"));
}

#[tokio::test]
async fn open_and_aborted_transactions_are_not_read() {
    let weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "transaction.state.log.num.partitions=1"],
    );
    run(&weir, "topic create t");
    // Its record has no key, so the view would count it as skipped.
    crate::transactions::begin(&weir, "open").await;
    feed(&weir, "produce t -K =", "a={}\n");
    run(&weir, "view create v --from t");
    assert_eq!(rows(&weir, "v"), json!({}));
    let late = http(&weir, "GET /kv/v/a?min_offset=0:1&timeout_ms=50", &[], "");
    assert!(
        late.status == 504 && late.body.contains("open transaction"),
        "{}",
        late.body
    );
    run(&weir, "transaction abort open --yes");
    assert_eq!(get(&weir, "/kv/v/a?min_offset=0:1"), json!({}));
    assert_eq!(wait(&weir, "v")["skipped"], 0);
}

#[test]
fn a_view_survives_the_compaction_of_its_own_log() {
    let weir = Weir::open(tempfile::tempdir().unwrap(), &["--set", "log.cleaner.backoff.ms=50"]);
    run(&weir, "topic create sales");
    let eager = "-c delete.retention.ms=0 -c max.compaction.lag.ms=50 -c min.cleanable.dirty.ratio=0";
    run(
        &weir,
        &format!("view create totals --from sales --group-by shop --sum cents {eager}"),
    );
    for round in 0..3 {
        feed(&weir, "produce sales -K =", &sales(round * 70..(round + 1) * 70));
        assert_eq!(rows(&weir, "totals"), totals((round + 1) * 70));
    }
    // Seven rows and the last checkpoint remain.
    let is_compacted = |records: String| {
        if records.lines().count() == 8 {
            Ok(())
        } else {
            Err(records)
        }
    };
    eventually(|| is_compacted(run(&weir, "consume totals -e --output json")));
    let weir = restart(weir);
    feed(&weir, "produce sales -K =", &sales(210..280));
    assert_eq!(rows(&weir, "totals"), totals(280));
}

#[test]
fn view_state_over_memory_limit_is_released() {
    let weir = Weir::start();
    run(&weir, "topic create sales");
    feed(&weir, "produce sales -K =", &sales(0..12_000));
    run(&weir, "view create v --from sales --group-by cents --sum cents");
    wait(&weir, "v");
    let weir = Weir::open(kill(weir), &["--set", "weir.tables.memory.bytes=100000"]);
    assert!(await_state(&weir, "v", "paused").contains("weir.tables.memory.bytes"));
    run(&weir, "kv create other -p 1");
    run(&weir, "kv put other k {}");
}
