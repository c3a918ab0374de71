//! By default, a view is exact or cannot be read.

use super::*;

#[test]
fn an_invalid_record_stops_every_partition_and_ends_watches() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    feed(&weir, "produce t -K =", &sales(0..70));
    run(&weir, "view create v --from t --group-by shop --sum cents -p 3");
    wait(&weir, "v");
    let mut watch = weir.connect();
    watch.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    write!(watch, "GET /kv/v?watch HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut events = BufReader::new(watch).lines().map_while(Result::ok);
    events.find(|line| line.starts_with("event: ")).unwrap();

    feed(&weir, "produce t", "{\"shop\":\"s1\",\"cents\":\"1000\"}\n");
    feed(&weir, "produce t -K =", &sales(70..140));
    for shop in 0..7 {
        let answer = http(&weir, &format!("GET /kv/v/s{shop}?fresh"), &[], "");
        assert!(
            answer.status == 503 && answer.body.contains("at offset 70"),
            "{}",
            answer.body
        );
    }
    assert!(run_err(&weir, "view wait v").contains("weir view resume v --accept-loss"));
    assert!(events.take(100).count() < 100);

    run(&weir, "view resume v --accept-loss");
    assert_eq!(rows(&weir, "v"), totals(140));
    assert_eq!(wait(&weir, "v")["skipped"], 1);
}

#[test]
fn flattened_changes_are_detected_and_need_their_whole_topic() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    let change = |key, n| format!("{key}={}\n", json!({"n": n, "__deleted": "false"}));
    feed(
        &weir,
        "produce t -K =",
        &[change("a", 1), change("a", 5), change("b", 7)].concat(),
    );
    run(&weir, "view create v --from t --sum n");
    assert_eq!(rows(&weir, "v"), json!({"all": {"count": 2, "sum_n": 12}}));

    run(&weir, "config set retention.ms=1 --topic t --yes");
    let weir = Weir::open(kill(weir), &["--set", "log.retention.check.interval.ms=100"]);
    eventually(|| match weir.json(&["topic", "describe", "t"]) {
        topic if topic[0]["partitions"][0]["earliest"] == 3 => Ok(()),
        topic => Err(topic.to_string()),
    });
    run(&weir, "view create late --from t --sum n --upsert");
    assert!(await_stopped(&weir, "late").contains("offsets 0 to 2 were deleted"));
}
