//! Checks of the data that a config change would delete or hide.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin::{ConfigChange, Resource, ResourceKind};
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{AlterConfigsRequest, CreateTopicsRequest, DeleteRecordsRequest, TopicName};
use serde_json::json;

use crate::harness::{CliOutput, Weir, captured, serve};
use crate::partial_tables::{cluster_with, eventually};
use crate::tables::{http, start};

/// Runs a command whose arguments have no spaces.
fn run(weir: &Weir, command: &str) -> CliOutput {
    weir.cli(&command.split(' ').collect::<Vec<_>>())
}

/// Checks a command's exit status and standard error. Without `phrases`, it must not warn.
#[track_caller]
fn check(weir: &Weir, command: &str, code: i32, phrases: &[&str]) -> CliOutput {
    let said = run(weir, command);
    assert_eq!(said.code, Some(code), "{command}: {}", said.err);
    assert!(
        phrases.iter().all(|it| said.err.contains(it)),
        "{command}: {}",
        said.err
    );
    assert!(
        !phrases.is_empty() || !said.err.contains("warning"),
        "{command}: {}",
        said.err
    );
    said
}

#[test]
fn a_record_that_races_with_enabling_a_table_is_never_hidden() {
    let weir = start(&[]);
    for round in 0..12 {
        let topic = format!("t{round}");
        check(
            &weir,
            &format!("topic create {topic} -p 1 -c cleanup.policy=compact"),
            0,
            &[],
        );
        let (produced, response) = std::thread::scope(|scope| {
            let producer = scope.spawn(|| weir.run(&["produce", &topic, "-K", ":"], b"k:no JSON\n"));
            // The outcome must be right for any delay.
            std::thread::sleep(Duration::from_millis(round * round));
            let enable = r#"{"settings":{"kv.enable":"true"}}"#;
            let response = http(&weir, &format!("POST /kv/{topic}"), &[], enable);
            (producer.join().unwrap().status.success(), response)
        });
        let is_table = weir.ok(&["config", "get", "kv.enable", "--topic", &topic], "") == "true\n";
        assert_eq!(is_table, response.status == 200, "{}", response.body);
        assert!(!(is_table && produced), "{topic} hides a record");
    }
}

/// A compacted topic of 6 partitions with 1,000 keys, placed by a partitioner that the topic's config does not name.
fn create_partitioned_by(weir: &Weir, topic: &str, partitioner: &str) {
    let create = format!("topic create {topic} -p 6 -c cleanup.policy=compact -c kv.partitioner={partitioner}");
    check(weir, &create, 0, &[]);
    let rows: String = (0..1000).map(|n| format!("k{n}:{{\"n\":{n}}}\n")).collect();
    weir.ok(&["produce", topic, "-K", ":"], &rows);
    let unset = format!("topic alter {topic} --unset kv.partitioner");
    check(weir, &unset, 0, &[]);
}

#[test]
fn enabling_table_detects_partitioner_or_is_rejected() {
    let weir = Weir::start();
    for partitioner in ["crc32", "fnv1a"] {
        create_partitioned_by(&weir, partitioner, partitioner);
        let (enable, fix) = (
            format!("topic alter {partitioner} --set kv.enable=true"),
            format!("kv.partitioner={partitioner}"),
        );
        let refused = format!("{enable} --set kv.partitioner=murmur2");
        check(
            &weir,
            &refused,
            1,
            &["are in the wrong partition", &fix, "nothing was changed"],
        );
        assert!(check(&weir, &enable, 0, &[]).out.contains("kv.partitioner"));
        weir.ok(&["kv", "put", partitioner, "k7", "{}"], "");
        weir.ok(&["produce", partitioner, "-K", ":"], "k8:{}\n");
        let stats = weir.json(&["kv", "stats", partitioner]);
        assert_eq!((&stats["rows"], &stats["invalid"]), (&json!(1000), &json!(0)));
    }
    // The partitioner of a table can be changed only while it is disabled.
    check(&weir, "topic alter crc32 --set kv.enable=false", 0, &[]);
    let change = "topic alter crc32 --set kv.partitioner=fnv1a --set kv.enable=true";
    check(&weir, change, 1, &["set kv.partitioner=crc32"]);

    create_partitioned_by(&weir, "grown", "crc32");
    let grow = "topic add-partitions grown --add 1";
    check(&weir, grow, 1, &["records stay behind", "--yes"]);
    check(&weir, &format!("{grow} --yes"), 0, &["records stay behind"]);
    check(
        &weir,
        "topic alter grown --set kv.enable=true",
        1,
        &["no partitioner fits", "weir view create"],
    );
    assert_eq!(run(&weir, "config get kv.enable --topic grown").out, "false\n");

    check(&weir, "topic create text -c cleanup.policy=compact", 0, &[]);
    weir.ok(&["produce", "text", "-K", ":"], "a:raw\nb:raw\nb:{}\n");
    let enable = "topic alter text --set kv.enable=true";
    check(&weir, enable, 1, &["1 of the records", "kv.value=json"]);
    check(&weir, &format!("{enable} --set kv.value=bytes"), 0, &[]);
}

#[tokio::test]
async fn records_in_and_after_an_open_transaction_are_checked() {
    let weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "transaction.state.log.num.partitions=2"],
    );
    check(&weir, "topic create t -p 6 -c kv.partitioner=murmur2", 0, &[]);
    // The open transaction's record has no key.
    crate::transactions::begin(&weir, "open").await;
    // murmur2 puts "abc" in partition 3.
    weir.ok(&["produce", "t", "-K", ":", "-p", "0"], "abc:{}\n");
    let enable = "topic alter t --set cleanup.policy=compact --set kv.enable=true";
    let (keyless, misplaced) = (
        "1 of the records of t have no key",
        "1 of the keys of t are in the wrong",
    );
    check(&weir, enable, 1, &[keyless, misplaced]);

    weir.ok(&["transaction", "abort", "open", "--yes"], "");
    let begun = Instant::now();
    while run(&weir, enable).err.contains(keyless) {
        assert!(begun.elapsed() < Duration::from_secs(60), "the transaction stays open");
    }
    assert!(!check(&weir, enable, 1, &[misplaced]).err.contains(keyless));
}

#[test]
fn skipped_and_rejected_records_are_logged_counted_and_fail_exports() {
    let (folder, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let log = folder.path().join("log");
    let mut weir = Weir::start_with(data, |command| {
        command.stderr(std::fs::File::create(&log).unwrap());
    });
    create_partitioned_by(&weir, "t", "crc32");
    let enable = "topic alter t --set kv.enable=true --set kv.partitioner=murmur2 --yes";
    check(&weir, enable, 0, &["wrong partition"]);
    let stats = weir.json(&["kv", "stats", "t"]);
    let hidden = 1000 - stats["rows"].as_u64().unwrap();
    assert!(hidden > 700, "{stats}");
    assert_eq!(stats["skipped"], json!({"wrong_partition": hidden}));
    let health = weir.cli(&["cluster", "health"]).out;
    assert!(
        health.contains(&format!(
            "{hidden} keys were written to the wrong partition and are invisible to reads"
        )),
        "{health}"
    );

    // murmur2 puts "abc" in partition 3.
    for _ in 0..3 {
        let produced = weir.run(&["produce", "t", "-K", ":", "-p", "0"], b"abc:{}\n");
        assert!(!produced.status.success());
    }
    let scrape = weir.metrics();
    for series in [
        format!("\nweir_tables_skipped_keys{{topic=\"t\",reason=\"wrong_partition\"}} {hidden}\n"),
        "\nweir_tables_rejected_records_total{topic=\"t\",reason=\"wrong_partition\"} 3\n".to_owned(),
    ] {
        assert!(scrape.contains(&series), "{series}{scrape}");
    }
    let logged = |phrase: &str| {
        let text = std::fs::read_to_string(&log).unwrap();
        let has_both = |line: &&str| line.contains(phrase) && line.contains("partitioner=murmur2_random");
        text.lines().filter(has_both).count()
    };
    let begun = Instant::now();
    while logged("table skips records") < 6 || logged("table rejects") == 0 {
        assert!(begun.elapsed() < Duration::from_secs(60), "nothing is logged");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(logged("table rejects"), 1);

    let (place, lacks) = (folder.path().display(), format!("{hidden} keys"));
    for export in [
        "kv export t -".to_owned(),
        format!("kv export t sqlite:{place}/t.db"),
        format!("kv export t sqlite:{place}/t.db --replace"),
        format!("kv snapshot t {place}/snapshots --keep 1"),
    ] {
        check(&weir, &export, 1, &["is incomplete", &lacks, "murmur2_random"]);
        check(&weir, &format!("{export} --allow-skipped"), 0, &[&lacks]);
    }
    let snapshot = format!("kv snapshot t {place}/snapshots --keep 1");
    check(&weir, &snapshot, 1, &["older ones are not deleted"]);
    assert_eq!(std::fs::read_dir(folder.path().join("snapshots")).unwrap().count(), 2);
    let (restore, phrases) = (
        format!("kv restore {place}/snapshots --of t"),
        ["is incomplete", &lacks],
    );
    check(&weir, &format!("{restore} partial"), 1, &phrases);
    assert_eq!(weir.json(&["kv", "stats", "partial"])["rows"], stats["rows"]);
    check(&weir, &format!("{restore} accepted --allow-skipped"), 0, &phrases);
    check(&weir, &format!("kv export t {place}/t.parquet"), 1, &phrases);
    let import = format!("kv import imported {place}/t.parquet");
    check(&weir, &import, 1, &phrases);
    check(&weir, &format!("{import} --allow-skipped"), 0, &phrases);

    weir.stop();
    weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
    assert_eq!(weir.json(&["kv", "stats", "t"])["skipped"], stats["skipped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_table_is_rejected_if_existing_records_would_expire() {
    let weir = start(&[]);
    let cluster = connect(&weir).await;
    let enable = [ConfigChange::Set("kv.enable".to_owned(), "true".to_owned())];
    for (topic, settings, expires, is_refused) in [
        ("past", "", "1700000000000", true),
        ("future", "", "9700000000000", true),
        ("seconds", "", "1700000000", false),
        ("disabled", " -c kv.enable=false", "9700000000000", false),
    ] {
        check(
            &weir,
            &format!("topic create {topic} -c cleanup.policy=compact{settings}"),
            0,
            &[],
        );
        weir.ok(
            &["produce", topic, "-k", "k", "-H", &format!("expires={expires}")],
            "{}\n",
        );
        weir.ok(&["produce", topic, "-k", "other"], &"{}\n".repeat(200));
        let resource = Resource::topic(topic);
        if is_refused {
            let error = cluster.alter_configs(&resource, &enable, false).await.unwrap_err();
            assert!(error.to_string().contains("have an `expires` header"), "{error}");
            let body = r#"{"settings":{"kv.enable":"true"}}"#;
            let refusal = http(&weir, &format!("POST /kv/{topic}"), &[], body).body;
            assert!(refusal.contains("have an `expires` header"), "{refusal}");
            weir.ok(&["produce", topic, "-k", "k"], "{}\n");
        }
        cluster.alter_configs(&resource, &enable, false).await.unwrap();
        weir.ok(&["kv", "get", topic, "k"], "");
    }
}

#[test]
fn a_multi_get_fails_on_a_missing_table_unless_it_declares_the_table() {
    let weir = start(&[]);
    let get = |body| http(&weir, "POST /kv/missing", &[], body);
    let missing = get(r#"{"get":["k"]}"#);
    assert_eq!((missing.status, &missing.json()["topic"]), (404, &json!("missing")));
    assert_eq!(get(r#"{"get":["k"],"values":"json"}"#).json()["rows"], json!([null]));
}

#[test]
fn unrelated_expires_header_does_not_expire_rows() {
    let mut weir = start(&[]);
    check(&weir, "topic create t -c cleanup.policy=compact", 0, &[]);
    let produce = |weir: &Weir, key: &str, expires: &str| {
        weir.ok(
            &["produce", "t", "-k", key, "-H", &format!("expires={expires}")],
            "{}\n",
        );
    };
    for expires in ["1900000000", "0", "-1", "3600"] {
        produce(&weir, &format!("k{expires}"), expires);
    }
    let enable = "topic alter t --set kv.enable=true";
    check(&weir, &format!("{enable} --dry-run"), 0, &[]);
    produce(&weir, "past", "1700000000000");
    check(&weir, enable, 1, &["1 of the records", "deletes them at that time"]);
    check(&weir, &format!("{enable} --yes"), 0, &["deletes them at that time"]);
    produce(&weir, "later", "1900000000");
    // An expiry set through the table API applies even if it is far in the past.
    let write = json!({"writes": [{"key": "own", "put": {}, "expires": 1}]});
    assert_eq!(http(&weir, "POST /kv/t", &[], &write.to_string()).status, 200);
    for _ in 0..2 {
        let rows = run(&weir, "kv scan t").out;
        let keys: Vec<_> = rows.lines().filter_map(|line| line.split('\t').next()).collect();
        assert_eq!(keys, ["k-1", "k0", "k1900000000", "k3600", "later"]);
        assert_eq!(check(&weir, "kv export t -", 0, &[]).out.lines().count(), 5);
        weir.stop();
        weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
    }
}

#[test]
fn a_change_that_deletes_records_needs_yes_without_a_terminal() {
    let weir = Weir::start();
    let records = r#"{"key":"a","value":"{}","timestamp":1600000000000}
        {"key":"b","value":"{}","timestamp":1600000000000}
        {"key":"c","value":"{}"}"#;
    for (topic, config) in [
        ("plain", "retention.ms=-1"),
        ("compacted", "cleanup.policy=compact"),
        ("table", "cleanup.policy=compact -c kv.enable=true"),
    ] {
        check(&weir, &format!("topic create {topic} -p 1 -c {config}"), 0, &[]);
        weir.ok(&["produce", topic, "--input", "json"], records);
    }
    let (old, compacts) = ("up to 2 of the 3 records", "all but the latest record of each key");
    for (change, warning) in [
        ("plain --set retention.ms=86400000", Some(old)),
        (
            "plain --unset retention.ms",
            Some("retention.ms=604800000 will delete up to 2"),
        ),
        ("plain --set retention.ms=9000000000000", None),
        ("plain --set retention.bytes=1", Some("retention.bytes=1 will delete")),
        ("plain --set retention.bytes=1000000", None),
        ("plain --set cleanup.policy=compact", Some(compacts)),
        ("plain --append cleanup.policy=compact", Some(compacts)),
        ("compacted --set retention.ms=1", None),
        ("compacted --set cleanup.policy=delete", Some(old)),
        ("compacted --append cleanup.policy=delete", Some(old)),
        ("compacted --unset cleanup.policy", Some(old)),
        ("plain --set retention.ms=60000", Some("up to 3 of the 3 records")),
        ("table --set kv.ttl.ms=86400000", Some("delete 2 of the rows")),
        ("table --set kv.ttl.ms=60000", Some("delete 3 of the rows")),
        ("table --set kv.ttl.ms=9000000000000", None),
    ] {
        check(
            &weir,
            &format!("topic alter {change} --dry-run --yes"),
            0,
            warning.as_slice(),
        );
        match warning {
            Some(loss) => check(&weir, &format!("topic alter {change}"), 1, &[loss, "add --yes"]),
            None => check(&weir, &format!("topic alter {change} --dry-run"), 0, &[]),
        };
    }
    let both = "topic alter compacted --set cleanup.policy=compact,delete --set kv.enable=true";
    check(&weir, both, 1, &["set cleanup.policy=compact"]);
    check(&weir, "topic add-partitions plain --add 1", 0, &[]);

    // A default affects the topics that do not override it.
    check(&weir, "config set --all-brokers log.retention.ms=-1", 0, &[]);
    check(&weir, "topic alter plain --unset retention.ms", 0, &[]);
    let shorter = "config set --all-brokers log.retention.ms=86400000 --dry-run";
    check(&weir, shorter, 1, &["3 records of plain"]);
    let unset = "config set --all-brokers --unset log.retention.ms";
    check(&weir, unset, 1, &["retention.ms=604800000 will delete up to 2"]);

    let refused = http(&weir, "POST /kv/table", &[], r#"{"settings":{"kv.ttl.ms":"1800"}}"#);
    assert!(
        refused.status == 400 && refused.body.contains("kv.accept.loss=true"),
        "{}",
        refused.body
    );
    assert_eq!(weir.json(&["kv", "stats", "table"])["rows"], 3);
    check(
        &weir,
        "topic alter table --set kv.ttl.ms=86400000 --yes",
        0,
        &["delete 2 of the rows"],
    );
    assert!(!run(&weir, "config list --topic table").out.contains("kv.accept.loss"));
    check(
        &weir,
        "topic alter compacted --set kv.ttl.ms=86400000",
        1,
        &["only the rows of a table"],
    );
    check(
        &weir,
        "topic create u -c kv.indexes=mail:unique",
        1,
        &["only a table enforces"],
    );
}

async fn connect(weir: &Weir) -> Arc<client::Cluster> {
    let options = client::Options {
        bootstrap: vec![weir.kafka.parse().unwrap()],
        timeout: Duration::from_secs(60),
        client_id: "app".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    client::Cluster::connect(options).await.unwrap()
}

/// Sends an AlterConfigs request, which replaces all overrides of a topic. Returns its error code.
async fn replace_settings(cluster: &client::Cluster, topic: &str, settings: &[(&'static str, &'static str)]) -> i16 {
    let configs = settings.iter().map(|&(name, value)| {
        AlterableConfig::default()
            .with_name(name.into())
            .with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.to_owned().into())
        .with_configs(configs.collect());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let response = cluster.any().await.unwrap().call(&request).await.unwrap();
    response.responses[0].error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_checks_a_new_table_on_any_broker_of_a_cluster() {
    let brokers = cluster_with(3, &[]);
    let set = |name: &str, value: &str| ConfigChange::Set(name.to_owned(), value.to_owned());
    for (weir, topic) in brokers.iter().zip(["http", "incremental", "legacy"]) {
        let create =
            format!("topic create {topic} --if-not-exists -p 6 -r 1 -c cleanup.policy=compact -c kv.partitioner=crc32");
        eventually(|| {
            Some(run(weir, &create))
                .filter(|it| it.code == Some(0))
                .ok_or(create.clone())
        });
        let rows: String = (0..60).map(|n| format!("k{n}:{{}}\n")).collect();
        weir.ok(&["produce", topic, "-K", ":"], &rows);
        check(weir, &format!("topic alter {topic} --unset kv.partitioner"), 0, &[]);
        let (cluster, resource) = (connect(weir).await, Resource::topic(topic));
        let wrong = [set("kv.enable", "true"), set("kv.partitioner", "murmur2")];
        let refused = cluster.alter_configs(&resource, &wrong, false).await.unwrap_err();
        assert!(refused.to_string().contains("set kv.partitioner=crc32"), "{refused}");
        match topic {
            "http" => {
                let response = http(weir, "POST /kv/http", &[], r#"{"settings":{"kv.enable":"true"}}"#);
                assert_eq!(response.status, 200, "{}", response.body);
            }
            "incremental" => cluster.alter_configs(&resource, &wrong[..1], false).await.unwrap(),
            _ => {
                let settings = [("cleanup.policy", "compact"), ("kv.enable", "true")];
                assert_eq!(replace_settings(&cluster, topic, &settings).await, 0);
            }
        }
        eventually(|| match http(weir, &format!("GET /kv/{topic}?count"), &[], "") {
            response if response.status == 200 && response.json() == json!({"count": 60}) => Ok(()),
            response => Err(response.body),
        });
    }
    eventually(
        || match run(&brokers[0], "config get default.replication.factor --broker 1").out {
            replicas if replicas == "3\n" => Ok(()),
            replicas => Err(replicas),
        },
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn alter_configs_keeps_the_settings_that_kafka_lacks() {
    let weir = start(&[]);
    check(
        &weir,
        "kv create t --ttl 30m --index mail:unique -c write.caching=true -c flush.ms=9",
        0,
        &[],
    );
    let (cluster, compact) = (connect(&weir).await, ("cleanup.policy", "compact"));
    assert_eq!(
        replace_settings(&cluster, "t", &[compact, ("segment.ms", "5000")]).await,
        0
    );
    let expected = json!({
        "cleanup.policy": "compact", "segment.ms": "5000",
        "kv.enable": "true", "kv.indexes": "mail:unique", "kv.ttl.ms": "1800000", "write.caching": "true",
    });
    assert_eq!(weir.json(&["topic", "describe", "t"])[0]["configs"], expected);
    assert_ne!(
        replace_settings(&cluster, "t", &[]).await,
        0,
        "a table must stay compacted"
    );
    assert_eq!(
        replace_settings(&cluster, "t", &[compact, ("kv.enable", "false")]).await,
        0
    );
    assert_eq!(run(&weir, "config get kv.enable --topic t").out, "false\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_of_zero_does_not_fail_a_request() {
    let weir = start(&[]);
    let connection = connect(&weir).await.any().await.unwrap();
    let name = || TopicName("t".into());
    let caching = CreatableTopicConfig::default()
        .with_name("write.caching".into())
        .with_value(Some("true".into()));
    let topic = CreatableTopic::default()
        .with_name(name())
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![caching]);
    let create = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(0);
    assert_eq!(connection.call(&create).await.unwrap().topics[0].error_code, 0);
    weir.ok(&["produce", "t"], "a\nb\n");
    let topic = DeleteRecordsTopic::default()
        .with_name(name())
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(2)]);
    let delete = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(0);
    let deleted = connection
        .call(&delete)
        .await
        .unwrap()
        .topics
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!((deleted.error_code, deleted.low_watermark), (0, 2));
}

#[test]
fn described_defaults_are_the_ones_in_use() {
    let weir = Weir::open(tempfile::tempdir().unwrap(), &["--set", "weir.memory.bytes=1073741824"]);
    for (name, value) in [
        ("default.replication.factor", "1"),
        ("weir.tables.memory.bytes", "536870912"),
        ("socket.listen.backlog.size", "1024"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
    ] {
        assert_eq!(run(&weir, &format!("config get {name} --broker 1")).out.trim(), value);
    }
}

#[test]
fn a_misnamed_retention_setting_prevents_startup() {
    for (variable, meant) in [
        ("KAFKA_RETENTION_MS", "log.retention.ms"),
        ("KAFKA_LOG_RETENTION_DAYS", "log.retention.hours"),
        ("KAFKA_LOG_RETENTION_HOUR", "log.retention.hours"),
    ] {
        let data = tempfile::tempdir().unwrap();
        let said = captured(
            serve(data.path())
                .arg("--kafka-env")
                .env(variable, "-1")
                .output()
                .unwrap(),
        );
        assert!(
            said.code != Some(0) && said.err.contains(&format!("use {meant}")),
            "{}",
            said.err
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_credentials_of_a_link_do_not_go_to_another_source() {
    let (weir, other) = (start(&[]), Weir::start());
    let cluster = connect(&weir).await;
    let link = Resource {
        kind: ResourceKind::Link,
        name: "prod".to_owned(),
    };
    let set = |(name, value): (&str, &str)| ConfigChange::Set(name.to_owned(), value.to_owned());
    let settings = [
        ("bootstrap.servers", &*weir.kafka),
        ("topics", "none"),
        ("sasl.password", "secret"),
    ]
    .map(set);
    cluster.alter_configs(&link, &settings, false).await.unwrap();
    let moved = [("bootstrap.servers", &*other.kafka), ("sasl.password", "secret")].map(set);
    let refused = cluster.alter_configs(&link, &moved[..1], false).await.unwrap_err();
    assert!(refused.to_string().contains("stored sasl.password"), "{refused}");
    cluster.alter_configs(&link, &moved, false).await.unwrap();
}
