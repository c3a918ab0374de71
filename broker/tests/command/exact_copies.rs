//! A copy of a topic, a backup and a restored table are exact and complete, or their command fails.

use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::harness::{Weir, captured};

fn ok(weir: &Weir, line: &str, input: &str) -> String {
    weir.ok(&line.split(' ').collect::<Vec<_>>(), input)
}

fn refused(weir: &Weir, line: &str, input: &str) -> String {
    let output = captured(weir.run(&line.split(' ').collect::<Vec<_>>(), input.as_bytes()));
    assert_eq!(output.code, Some(1), "{line}: {}", output.err);
    output.err
}

fn sorted(text: &str) -> Vec<String> {
    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// A time after everything written so far, and before everything written next.
fn moment() -> u128 {
    std::thread::sleep(Duration::from_millis(3));
    let now = UNIX_EPOCH.elapsed().unwrap().as_millis();
    std::thread::sleep(Duration::from_millis(3));
    now
}

#[test]
fn json_copy_keeps_each_key_in_its_partition() {
    let weir = Weir::start();
    ok(&weir, "topic create source same java --partitions 3", "");
    ok(&weir, "topic create wide wide-java wide-expected --partitions 5", "");
    let lines = |keys: std::ops::Range<i32>| keys.map(|key| format!("k{key}:v\n")).collect::<String>();
    for partition in 0..3 {
        let keys = lines(partition * 10..partition * 10 + 10);
        ok(&weir, &format!("produce source -K : -p {partition}"), &keys);
    }
    let places = |topic: &str| sorted(&ok(&weir, &format!("consume {topic} -e -f %p/%k\\n"), ""));
    let copied = ok(&weir, "consume source -e --output json", "");
    ok(&weir, "produce same --input json", &copied);
    assert_eq!(places("same"), places("source"));
    assert!(refused(&weir, "produce wide --input json", &copied).contains("--repartition"));

    ok(&weir, "produce wide-expected -K :", &lines(0..30));
    ok(&weir, "produce java --input json --repartition", &copied);
    let copied = ok(&weir, "consume java -e --output json", "");
    ok(&weir, "produce wide-java --input json", &copied);
    assert_eq!(places("wide-java"), places("wide-expected"));
}

#[test]
fn backup_fails_if_acls_hide_anything() {
    let authorizer = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let options = [authorizer, "--set=allow.everyone.if.no.acl.found=true"];
    let (weir, place) = (
        Weir::open(tempfile::tempdir().unwrap(), &options),
        tempfile::tempdir().unwrap(),
    );
    let backup = format!("backup {}", place.path().display());
    ok(&weir, "topic create orders salaries", "");
    ok(&weir, &backup, "");
    for pattern in ["topic:salaries", "topic:pay*", "group:hr", "transactional-id:hr-*"] {
        ok(&weir, &format!("acl deny ANONYMOUS describe {pattern}"), "");
        let error = refused(&weir, &backup, "");
        assert!(error.contains(pattern) && error.contains("--allow-skipped"), "{error}");
    }
    assert!(ok(&weir, &format!("{backup} --allow-skipped"), "").contains("topic:salaries"));
}

#[test]
fn table_restore_after_compaction_is_exact_or_fails() {
    let options = ["--set=log.cleaner.backoff.ms=50"];
    let (weir, place) = (
        Weir::open(tempfile::tempdir().unwrap(), &options),
        tempfile::tempdir().unwrap(),
    );
    let place = place.path().display();
    let settings =
        "cleanup.policy=compact kv.enable=true segment.ms=1 min.cleanable.dirty.ratio=0 delete.retention.ms=1";
    let settings = settings.replace(' ', " --config ");
    ok(&weir, &format!("topic create t --partitions 1 --config {settings}"), "");
    ok(&weir, "produce t -K :", "gone:{}\nprice:{\"n\":1}\n");
    ok(&weir, &format!("kv snapshot t {place}"), "");
    ok(&weir, "produce t -K : -Z", "gone:\nprice:{\"n\":2}\n");
    let until = moment();
    ok(&weir, "produce t -K :", "price:{\"n\":3}\n");
    let deadline = Instant::now() + Duration::from_secs(60);
    while ok(&weir, "consume t -e -c 1 -f %o", "").parse::<i64>().unwrap() < 4 {
        assert!(Instant::now() < deadline, "the log was not compacted");
        ok(&weir, "produce t -K :", "tick:{}\n");
    }
    ok(&weir, "produce t -K :", "tick:{}\n");
    // The tombstone is gone, although the setting no longer says so.
    ok(&weir, "topic alter t --unset delete.retention.ms", "");
    ok(&weir, &format!("kv restore {place} now --of t"), "");
    assert_eq!(
        sorted(&ok(&weir, "consume now -e -K =", "")),
        ["price={\"n\":3}", "tick={}"]
    );
    let error = refused(&weir, &format!("kv restore {place} then --of t --until {until}"), "");
    assert!(error.contains("compacted"), "{error}");

    ok(&weir, "topic delete t --yes", "");
    let error = refused(&weir, &format!("kv restore {place} then --of t --until {until}"), "");
    assert!(error.contains("--snapshot-only"), "{error}");
}

#[test]
fn table_restore_does_not_stop_at_a_record_dated_ahead() {
    let (weir, place) = (Weir::start(), tempfile::tempdir().unwrap());
    let place = place.path().display();
    ok(&weir, "kv create t", "");
    ok(&weir, "kv put t a {}", "");
    ok(&weir, &format!("kv snapshot t {place}"), "");
    let now = moment();
    let ahead = format!(r#"{{"key":"b","value":"{{}}","timestamp":{}}}"#, now + 600_000);
    ok(&weir, "produce t --input json", &ahead);
    ok(&weir, "kv put t c {}", "");
    let error = refused(
        &weir,
        &format!("kv restore {place} then --of t --until {}", moment()),
        "",
    );
    assert!(error.contains("out of order"), "{error}");
}

#[test]
fn a_topic_that_is_taken_over_after_its_tombstones_may_have_expired_is_not_promoted() {
    let (old, new) = (Weir::start(), Weir::start());
    let two_days_ago = moment() - 2 * 86_400_000;
    for (topic, ms) in [("stale", two_days_ago), ("fresh", moment())] {
        ok(
            &old,
            &format!("topic create {topic} -p 1 --config cleanup.policy=compact"),
            "",
        );
        let record = format!("{{\"key\":\"k\",\"value\":\"v\",\"timestamp\":{ms}}}\n");
        ok(&old, &format!("produce {topic} --input json"), &record);
    }
    ok(
        &new,
        &format!("link create out --bootstrap {} --topics stale,fresh", old.kafka),
        "",
    );
    ok(&new, "link promote out --wait=120", "");
    for topic in ["stale", "fresh"] {
        ok(&new, &format!("produce {topic} -K : -Z"), "k:\n");
    }
    let back = format!(
        "link create back --bootstrap {} --topics stale,fresh --take-over",
        new.kafka
    );
    ok(&old, &back, "");
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let status = old.cli(&["link", "status", "back", "--output=json"]).out;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
        if status["obstacles"] == serde_json::json!(["deletions may have been missed: stale"]) {
            break;
        }
        assert!(Instant::now() < deadline, "{status}");
        std::thread::sleep(Duration::from_millis(200));
    }
}
