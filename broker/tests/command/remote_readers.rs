//! Tools, views, links and the embedded database on topics whose older records are only in the remote store.

use std::io::Write;
use std::path::Path;

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DeleteRecordsRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use serde_json::{Value, json};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tempfile::{TempDir, tempdir};

use crate::harness::Weir;
use crate::tables::http;
use crate::tiered::{
    await_tiered, consume_all, create_tiered, eventually, files_in, lines, open_tiered, produce_lines,
};

/// A broker whose topic `events` has 300 lines, all but the last 50 only in the store.
fn start_with_events() -> (Weir, TempDir) {
    let store = tempdir().unwrap();
    let weir = open_tiered(tempdir().unwrap(), store.path(), &[]);
    create_tiered(&weir, "events", &[]);
    produce_lines(&weir, "events", 0..300);
    await_tiered(&weir, "events");
    (weir, store)
}

fn run(weir: &Weir, line: &str) -> String {
    weir.ok(&Vec::from_iter(line.split(' ')), "")
}

fn stop_cleanly(mut weir: Weir) -> TempDir {
    assert_eq!(weir.stop(), Some(0));
    std::mem::replace(&mut weir.data, tempdir().unwrap())
}

/// Hides the second remote segment while `check` runs.
fn without_a_segment(store: &Path, check: impl FnOnce()) {
    let (segment, aside) = (files_in(store, ".segment").remove(1), store.join("aside"));
    std::fs::rename(&segment, &aside).unwrap();
    check();
    std::fs::rename(&aside, &segment).unwrap();
}

fn call<R: Request>(weir: &Weir, request: &R) -> R::Response {
    let options = client::Options {
        bootstrap: vec![weir.kafka.parse().unwrap()],
        timeout: std::time::Duration::from_secs(60),
        client_id: "test".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let cluster = client::Cluster::connect(options).await.unwrap();
        cluster.any().await.unwrap().call(request).await.unwrap()
    })
}

fn events() -> TopicName {
    StrBytes::from_static_str("events").into()
}

fn delete_before(weir: &Weir, offset: i64) {
    let topic = DeleteRecordsTopic::default()
        .with_name(events())
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    assert_eq!(call(weir, &request).topics[0].partitions[0].low_watermark, offset);
}

/// The log start and end offsets of `events`, if it exists.
fn offset_range(weir: &Weir) -> Option<(i64, i64)> {
    let described: Value =
        serde_json::from_str(&weir.cli(&["topic", "describe", "events", "--output", "json"]).out).ok()?;
    let partition = &described[0]["partitions"][0];
    partition["earliest"].as_i64().zip(partition["latest"].as_i64())
}

fn console_records(weir: &Weir, query: &str) -> Value {
    let mut stream = std::net::TcpStream::connect(&weir.admin).unwrap();
    let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    write!(stream, "GET /console/api/records?name=events&{query} {head}").unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn tools_read_both_tiers_or_fail_with_a_hint() {
    let ((weir, store), out) = (start_with_events(), tempdir().unwrap());
    let file = out.path().join("events.jsonl");
    let export = ["kv", "export", "events", file.to_str().unwrap(), "--timeout", "5"];
    without_a_segment(store.path(), || {
        let said = weir.cli(&["consume", "events", "--exit", "--timeout", "5"]);
        assert_eq!((said.code, said.out), (Some(1), lines(0..50)));
        assert!(
            said.err.contains("cannot read offset 50") && said.err.contains("remote store"),
            "{}",
            said.err
        );
        let said = weir.cli(&export);
        assert!(
            said.code == Some(1) && said.err.contains("remote store") && !file.exists(),
            "{}",
            said.err
        );
        let page = console_records(&weir, "offset=60");
        assert!(
            page["records"].is_null() && page.to_string().contains("remote store"),
            "{page}"
        );
    });
    assert_eq!(run(&weir, "consume events --exit --group readers"), lines(0..300));
    weir.ok(&export[..4], "");
    assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 300);
    assert_eq!(console_records(&weir, "offset=60")["records"][0]["offset"], 60);
    assert_eq!(console_records(&weir, "time=1")["records"][0]["offset"], 0);

    delete_before(&weir, 70);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(-1, None, Some(b"next"), &[]);
    let data = PartitionProduceData::default().with_records(Some(batch.build()));
    let topic = TopicProduceData::default()
        .with_name(events())
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    let produced = call(&weir, &request).responses.remove(0).partition_responses.remove(0);
    assert_eq!((produced.base_offset, produced.log_start_offset), (300, 70));
    assert!(
        weir.metrics()
            .contains("weir_log_start_offset{topic=\"events\",partition=\"0\"} 70\n")
    );
}

#[test]
fn a_view_is_built_from_both_tiers_and_pauses_while_the_store_fails() {
    let store = tempdir().unwrap();
    let weir = open_tiered(tempdir().unwrap(), store.path(), &[]);
    create_tiered(&weir, "sales", &[]);
    for from in (0..300).step_by(50) {
        let sale = |cents| format!("{}\n", json!({"shop": "a", "cents": cents, "note": "x".repeat(70)}));
        weir.ok(&["produce", "sales"], &String::from_iter((from..from + 50).map(sale)));
    }
    await_tiered(&weir, "sales");
    let mut view = Value::Null;
    without_a_segment(store.path(), || {
        run(
            &weir,
            "view create totals --from sales --group-by shop --sum cents -p 1",
        );
        eventually("the view is paused", || {
            view = weir.json(&["view", "describe", "totals"]);
            view["state"] == "paused"
        });
        assert!(
            view["reason"]
                .as_str()
                .unwrap()
                .contains("missing from the remote store"),
            "{view}"
        );
    });
    // After the restart, the view's position is in the remote log, in an earlier leader epoch.
    let weir = open_tiered(stop_cleanly(weir), store.path(), &[]);
    run(&weir, "view wait totals --max-wait 2m");
    let row = http(&weir, "GET /kv/totals/a", &[], "").json();
    assert_eq!(row, json!({"shop": "a", "count": 300, "sum_cents": 44_850}));
}

#[test]
fn a_link_copies_both_tiers_and_each_cluster_tiers_by_its_own_settings() {
    let ((source, source_store), store) = (start_with_events(), tempdir().unwrap());
    let copy = open_tiered(tempdir().unwrap(), store.path(), &[]);
    let problem = |copy: &Weir| copy.cli(&["link", "status", "dr"]).out;
    without_a_segment(source_store.path(), || {
        run(
            &copy,
            &format!("link create dr --bootstrap {} --topics events", source.kafka),
        );
        eventually("the link reports the store", || {
            problem(&copy).contains("remote store") && offset_range(&copy) == Some((0, 50))
        });
    });
    eventually("the mirror has caught up", || offset_range(&copy) == Some((0, 300)));
    let setting = |copy: &Weir, name| copy.json(&["config", "get", name, "--topic", "events"])["value"].clone();
    assert_eq!(
        [
            setting(&copy, "remote.storage.enable"),
            setting(&copy, "local.retention.bytes")
        ],
        ["false", "-2"]
    );

    run(
        &copy,
        "topic alter events --set remote.storage.enable=true --set local.retention.ms=1",
    );
    let dir = copy.data.path().join("events-0");
    eventually("the mirror's local log is empty", || {
        files_in(&dir, "00300.log").len() == 1 && files_in(&dir, ".log").len() == 1
    });
    delete_before(&source, 70);
    run(&source, "topic alter events --set segment.ms=86400000");
    eventually("the mirror follows", || {
        offset_range(&copy) == Some((70, 300)) && setting(&copy, "segment.ms") == "86400000"
    });
    assert_eq!(setting(&copy, "remote.storage.enable"), "true");

    let copy = open_tiered(stop_cleanly(copy), store.path(), &[]);
    produce_lines(&source, "events", 300..310);
    eventually("the mirror has caught up again", || {
        offset_range(&copy) == Some((70, 310))
    });
    assert_eq!(consume_all(&copy, "events"), lines(70..310));
}

#[test]
fn link_takeover_detects_divergence_in_remote_only_topic() {
    let (source, store) = (Weir::start(), tempdir().unwrap());
    let copy = open_tiered(tempdir().unwrap(), store.path(), &[]);
    run(&source, "topic create events -p 1");
    produce_lines(&source, "events", 0..10);
    produce_lines(&source, "events", 10..20);
    create_tiered(&copy, "events", &["local.retention.ms=1"]);
    produce_lines(&copy, "events", 100..110);
    let dir = copy.data.path().join("events-0");
    eventually("the local log is empty", || files_in(&dir, "00000.log").is_empty());
    run(
        &copy,
        &format!(
            "link create dr --bootstrap {} --topics events --take-over",
            source.kafka
        ),
    );
    eventually("the link has stopped", || {
        copy.cli(&["link", "status", "dr"]).out.contains("diverges")
    });
    assert_eq!(consume_all(&copy, "events"), lines(100..110));
}

#[test]
fn a_directory_that_is_opened_without_its_store_loses_nothing() {
    let (weir, store) = start_with_events();
    let data = stop_cleanly(weir);
    let database = weir::Weir::open(data.path()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        database.kv("other").put("key", "value").await.unwrap();
        assert!(database.kv("events").get("key").await.is_err());
    });
    drop(database);

    let weir = Weir::open(data, &["--set", "log.retention.check.interval.ms=100"]);
    assert_eq!(offset_range(&weir), Some((0, 300)));
    produce_lines(&weir, "events", 300..400);
    let said = weir.cli(&["consume", "events", "--exit", "--timeout", "5"]);
    assert!(
        said.code == Some(1) && said.out.is_empty() && said.err.contains("remote store"),
        "{}",
        said.err
    );
    assert_eq!(run(&weir, "consume events --exit --offset 250"), lines(250..400));

    let weir = open_tiered(stop_cleanly(weir), store.path(), &[]);
    assert_eq!(consume_all(&weir, "events"), lines(0..400));
}
