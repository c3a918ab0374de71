//! `weir restore --from-remote`, and ordinary backups of tiered topics, with a folder as the remote store.

mod corruption;
mod takeover;

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{Cluster, Options};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tempfile::{TempDir, tempdir};

use crate::harness::{CliOutput, Weir, captured, weir};
use crate::nodes::quorum::Nodes;
use crate::tables::http;
use crate::tiered::{
    await_tiered, consume_all, create_tiered, eventually, files_in, lines, open_tiered, produce_lines, tiering_options,
};

const TIERED: &str = "remote.storage.enable=true";

fn run(weir: &Weir, line: &str) -> String {
    weir.ok(&Vec::from_iter(line.split(' ')), "")
}

fn restore_into(data: &Path, store: &Path, more: &[&str]) -> CliOutput {
    let mut command = weir();
    command.args(["restore", "--from-remote"]).arg(store);
    command.args(["--output=json", "--data-dir"]).arg(data).args(more);
    captured(command.output().unwrap())
}

fn restore(store: &Path, more: &[&str]) -> (TempDir, Value) {
    let data = tempdir().unwrap();
    let said = restore_into(data.path(), store, more);
    (data, serde_json::from_str(&said.out).expect(&said.err))
}

/// Waits until a dry run shows these values.
#[track_caller]
fn await_restorable(store: &Path, more: &[&str], wanted: &[(&str, Value)]) {
    let data = tempdir().unwrap();
    eventually(&format!("a dry run shows {wanted:?}"), || {
        let said = restore_into(data.path(), store, &[more, &["--dry-run"]].concat());
        let found: Value = serde_json::from_str(&said.out).unwrap_or_default();
        wanted.iter().all(|(path, value)| found.pointer(path) == Some(value))
    });
}

/// Asserts that a restore fails and changes nothing.
#[track_caller]
fn assert_refused(store: &Path, more: &[&str], reason: &str) {
    let (data, owner) = (tempdir().unwrap(), fs::read(store.join("owner")).ok());
    let said = restore_into(data.path(), store, more);
    assert!(said.code == Some(1) && said.err.contains(reason), "{}", said.err);
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
    assert_eq!(fs::read(store.join("owner")).ok(), owner);
}

fn kill(mut weir: Weir) -> TempDir {
    std::mem::replace(&mut weir.data, tempdir().unwrap())
}

fn registry(weir: &Weir, request: &str, body: &str) -> String {
    let mut stream = std::net::TcpStream::connect(&weir.admin).unwrap();
    let head = format!(
        "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    write!(stream, "{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").unwrap();
    std::io::read_to_string(stream).unwrap()
}

/// An open Kafka transaction with one record in each given topic.
pub(crate) struct Transaction(Arc<Cluster>, EndTxnRequest);

impl Transaction {
    pub(crate) async fn begin(weir: &Weir, id: &'static str, topics: &[&'static str]) -> Self {
        let options = Options {
            bootstrap: vec![weir.kafka.parse().unwrap()],
            timeout: Duration::from_secs(120),
            client_id: "test".to_owned(),
            security: Default::default(),
            on_delay: None,
        };
        let cluster = Cluster::connect(options).await.unwrap();
        let (connection, name) = (
            cluster.transaction_coordinator(id).await.unwrap(),
            StrBytes::from_static_str(id),
        );
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(name.clone().into()))
            .with_transaction_timeout_ms(900_000);
        let mut producer = connection.call(&init).await.unwrap();
        while producer.error_code != 0 {
            producer = connection.call(&init).await.unwrap();
        }
        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        for topic in topics {
            let batch = BatchBuilder::new(Codec::None).producer(producer.producer_id.0, producer.producer_epoch, 0);
            let value = json!({"by": id}).to_string();
            let records = (batch.transactional())
                .push(now_ms, Some(id.as_bytes()), Some(value.as_bytes()), &[])
                .build();
            let topic = TopicProduceData::default()
                .with_name(StrBytes::from_static_str(topic).into())
                .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
            let produce = ProduceRequest::default()
                .with_transactional_id(Some(name.clone().into()))
                .with_acks(-1)
                .with_timeout_ms(120_000)
                .with_topic_data(vec![topic]);
            let answer = connection.call(&produce).await.unwrap();
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        }
        let end = EndTxnRequest::default()
            .with_transactional_id(name.into())
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch);
        Transaction(cluster, end)
    }

    pub(crate) async fn end(self, commits: bool) {
        let connection = self.0.any().await.unwrap();
        assert_eq!(
            connection
                .call(&self.1.with_committed(commits))
                .await
                .unwrap()
                .error_code,
            0
        );
    }
}

#[test]
fn a_lost_broker_is_restored_and_its_old_directory_is_locked_out() {
    let store = tempdir().unwrap();
    let store = store.path();
    let old = open_tiered(tempdir().unwrap(), store, &["--set", "log.retention.hours=-1"]);
    create_tiered(&old, "events", &[]);
    produce_lines(&old, "events", 0..300);
    run(&old, &format!("kv create users -p 1 -c {TIERED} -c segment.ms=1"));
    for (key, row) in [("ana", r#"{"n":1}"#), ("bo", r#"{"n":2}"#), ("ana", r#"{"n":3}"#)] {
        assert!(http(&old, &format!("PUT /kv/users/{key}"), &[], row).status < 300);
    }
    run(&old, "view create copy --from users -p 1");
    run(&old, "topic create local -p 1");
    old.ok(&["produce", "local"], "lost\n");
    run(&old, "group reset behind --topic events --to-offset 7 --execute");
    run(&old, "group reset ahead --topic events --to-offset 300 --execute");
    let schema = r#"{"schema":"\"long\""}"#;
    assert!(registry(&old, "POST /subjects/s/versions", schema).contains(r#""id":1"#));
    // A saved state that includes this group also includes the schema, because of the order in which it is collected.
    run(&old, "group reset last --topic events --to-offset 1 --execute");
    let wanted = [
        ("/tiered_topics/0/end_offsets", json!([250])),
        ("/tiered_topics/1/end_offsets", json!([3])),
        ("/topics", json!(5)),
        ("/groups", json!(3)),
    ];
    await_restorable(store, &[], &wanted);
    let (old, owner) = (kill(old), fs::read(store.join("owner")).unwrap());

    let corrupt = String::from_utf8_lossy(&owner).replace("cluster.id=", "cluster.id=x");
    fs::write(store.join("owner"), corrupt).unwrap();
    assert_refused(store, &[], "fails its checksum; restore that object from a copy");
    fs::write(store.join("owner"), &owner).unwrap();

    // A restore that was interrupted can be repeated.
    restore(store, &[]);
    let new_owner = fs::read(store.join("owner")).unwrap();
    let (data, report) = restore(store, &[]);
    assert!(new_owner != owner && fs::read(store.join("owner")).unwrap() == new_owner);
    assert_eq!(report["empty_topics"], json!(["local"]));
    assert!(report["tiered_topics"][0]["end_times_ms"][0].is_i64(), "{report}");
    let downloaded = files_in(&data.path().join("events-0"), ".log");
    assert!(downloaded.iter().all(|it| it.metadata().unwrap().len() == 0));

    let (objects, log) = (files_in(store, ""), tempfile::NamedTempFile::new().unwrap());
    let old = Weir::start_with(old, |command| {
        command.args(["--set", "log.retention.hours=-1"]);
        command.args(tiering_options(store)).stderr(log.reopen().unwrap());
    });
    produce_lines(&old, "events", 1_000..1_100);
    eventually("the old broker is refused", || {
        let log = fs::read_to_string(log.path()).unwrap();
        let is_refused = |what| log.lines().any(|it| it.contains(what) && it.contains("restored copy"));
        is_refused("for a partition") && is_refused("cannot save")
    });
    drop(old);
    assert_eq!(files_in(store, ""), objects);

    let new = open_tiered(data, store, &[]);
    assert_eq!(consume_all(&new, "events"), lines(0..250));
    assert_eq!(consume_all(&new, "local"), "");
    assert_eq!(http(&new, "GET /kv/users/ana", &[], "").json(), json!({"n": 3}));
    run(&new, "view wait copy --max-wait 2m");
    assert_eq!(http(&new, "GET /kv/copy/bo", &[], "").json(), json!({"n": 2}));
    assert!(registry(&new, "GET /schemas/ids/1", "").contains("long"));
    for (group, offset) in [("behind", 7), ("ahead", 250)] {
        assert_eq!(
            new.json(&["group", "describe", group])[0]["offsets"][0]["committed"],
            offset
        );
    }
    let described = new.json(&["topic", "describe", "events"]).to_string();
    assert!(described.contains(r#""retention.ms":"-1""#), "{described}");

    assert!(run(&new, "remote verify --deep").contains("no problems"));

    // The restored broker resumes uploading, and can itself be restored.
    produce_lines(&new, "events", 250..400);
    run(&new, "group delete last --yes");
    await_restorable(
        store,
        &[],
        &[("/tiered_topics/0/end_offsets", json!([350])), ("/groups", json!(2))],
    );
    drop(new);
    let newer = open_tiered(restore(store, &[]).0, store, &[]);
    assert_ne!(fs::read(store.join("owner")).unwrap(), new_owner);
    assert_eq!(consume_all(&newer, "events"), lines(0..350));
    assert_eq!(http(&newer, "GET /kv/users/bo", &[], "").json(), json!({"n": 2}));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_from_encrypted_store_keeps_transaction_outcomes_without_markers() {
    let (store, files) = (tempdir().unwrap(), tempdir().unwrap());
    let store = store.path();
    let key_file = |name: &str, byte: &str| {
        fs::write(files.path().join(name), byte.repeat(32)).unwrap();
        files.path().join(name).display().to_string()
    };
    let (key, wrong) = (key_file("key", "11"), key_file("wrong", "22"));
    let setting = format!("weir.remote.key.file={key}");
    let options = ["--set", &setting, "--set", "transaction.state.log.num.partitions=1"];
    let old = open_tiered(tempdir().unwrap(), store, &options);
    create_tiered(&old, "events", &[]);
    run(
        &old,
        &format!("kv create rows -p 1 -c {TIERED} -c internal.segment.bytes=8192"),
    );
    let both = ["events", "rows"];
    let padding = json!({"padding": "x".repeat(5_000)});
    let begin_segment = |key: &str| {
        for topic in both {
            old.ok(&["produce", topic, "-K", "="], &format!("{key}={padding}\n"));
        }
    };
    // A table's first upload may include its active segment.
    begin_segment("first");
    begin_segment("kept");
    eventually("both have uploaded", || files_in(store, ".segment").len() == 2);
    Transaction::begin(&old, "early", &both).await.end(false).await;
    let committed = Transaction::begin(&old, "committed", &both).await;
    let aborted = Transaction::begin(&old, "aborted", &both).await;
    // This segment gets the markers, and is never uploaded.
    begin_segment("lost");
    committed.end(true).await;
    aborted.end(false).await;
    old.ok(&["user", "add", "alice"], "secret\n");
    let with_key = ["--remote-key-file", &key];
    let wanted = [
        ("/tiered_topics/0/end_offsets", json!([6])),
        ("/tiered_topics/1/end_offsets", json!([6])),
        ("/users", json!(1)),
    ];
    await_restorable(store, &with_key, &wanted);
    drop(old);
    for state in files_in(&store.join("state"), "") {
        assert!(!String::from_utf8_lossy(&fs::read(state).unwrap()).contains("events"));
    }
    assert_refused(store, &[], "pass its key with --remote-key-file");
    assert_refused(store, &["--remote-key-file", &wrong], "is encrypted with the key");

    let (data, report) = restore(store, &with_key);
    assert_eq!(report["aborted"], 2);
    let new = open_tiered(data, store, &options);
    for topic in both {
        new.ok(&["produce", topic, "-K", "="], "new={}\n");
        assert_eq!(
            new.ok(&["consume", topic, "-e", "-f", "%k "], ""),
            "first kept committed new "
        );
    }
    let statuses = ["early", "aborted", "committed", "kept", "lost"]
        .map(|key| http(&new, &format!("GET /kv/rows/{key}"), &[], "").status);
    assert_eq!(statuses, [404, 404, 200, 200, 404]);
    assert!(run(&new, "user list").contains("alice"));
}

#[test]
fn restore_rejects_corruption_and_reconciles_stale_state_with_logs() {
    let (store, aside) = (tempdir().unwrap(), tempdir().unwrap());
    let store = store.path();
    assert_refused(store, &[], "no `owner` object");
    let old = open_tiered(tempdir().unwrap(), store, &[]);
    old.ok(&["user", "add", "alice"], "secret\n");
    let mut folders = Vec::new();
    let mut create = |topic: &str, count: usize| {
        create_tiered(&old, topic, &[]);
        produce_lines(&old, topic, 0..100);
        await_tiered(&old, topic);
        let new = files_in(store, ".segment")
            .into_iter()
            .map(|it| it.ancestors().nth(3).unwrap().to_owned());
        let new: Vec<_> = new.filter(|it| !folders.contains(it)).collect();
        folders.extend(new);
        await_restorable(store, &[], &[("/topics", json!(count))]);
        eventually("the state has the topic", || {
            let has = |state: &std::path::PathBuf| {
                fs::read(state).is_ok_and(|it| String::from_utf8_lossy(&it).contains(topic))
            };
            files_in(&store.join("state"), "")
                .iter()
                .filter(|it| !it.to_string_lossy().contains('#'))
                .any(has)
        });
    };
    create("first", 1);
    create("purged", 2);
    let mut earlier = Vec::new();
    eventually("there is one state", || {
        let states = files_in(&store.join("state"), "").into_iter();
        earlier = states.filter_map(|path| Some((fs::read(&path).ok()?, path))).collect();
        earlier.len() == 1
    });
    create("newest", 3);
    drop(old);

    fs::remove_dir_all(store.join("state")).unwrap();
    assert_refused(store, &[], "has no state");
    let (state, path) = &earlier[0];
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, &state[1..]).unwrap();
    assert_refused(store, &[], "is corrupt");
    fs::write(path, state).unwrap();

    let (segment, manifests) = (
        files_in(&folders[0], ".segment").remove(0),
        folders[0].join("0/manifest"),
    );
    for (lost, reason) in [(&segment, ".segment is missing"), (&manifests, "the manifest of")] {
        fs::rename(lost, aside.path().join("lost")).unwrap();
        assert_refused(store, &[], reason);
        fs::rename(aside.path().join("lost"), lost).unwrap();
    }
    let manifest = files_in(&manifests, "").pop().unwrap();
    let bytes = fs::read(&manifest).unwrap();
    fs::write(&manifest, &bytes[1..]).unwrap();
    assert_refused(store, &[], "cannot restore first");
    await_restorable(store, &["--topic", "purged"], &[("/topics", json!(1))]);
    fs::write(&manifest, bytes).unwrap();

    // Simulate an interrupted topic purge.
    fs::write(folders[1].join("deleted"), "").unwrap();
    fs::remove_dir_all(folders[1].join("0/data")).unwrap();
    let (data, report) = restore(store, &[]);
    let notes = report["notes"].to_string();
    for note in [
        "purged: not restored",
        "newest: not in the saved state",
        "add alice again",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
    let new = open_tiered(data, store, &[]);
    assert_eq!(new.json(&["topic", "list"]).as_array().unwrap().len(), 2);
    assert_eq!(consume_all(&new, "newest"), lines(0..50));
}

#[test]
fn a_cluster_with_a_dedicated_controller_is_restored_node_by_node() {
    let store = tempdir().unwrap();
    let store = store.path();
    let start = |nodes: &mut Nodes, id: i32| {
        let mut settings = tiering_options(store);
        settings.retain(|it| it != "--set");
        settings.extend([nodes.voters(&[1]), "offsets.topic.num.partitions=2".to_owned()]);
        // The saved state must have the brokers' default, not the controller's.
        settings.extend((id == 1).then(|| "log.retention.ms=1000".to_owned()));
        let settings = Vec::from_iter(settings.iter().map(String::as_str));
        nodes.add(id, if id == 1 { "controller" } else { "broker" }, &settings);
    };
    let produce = |nodes: &Nodes, partition: &str, value: &str| {
        let input = nodes.folder.path().join("input");
        fs::write(&input, value).unwrap();
        let mut command = weir();
        command.args(["produce", "t", "--partition", partition, "-b", &nodes.client_address(2)]);
        let said = captured(command.stdin(fs::File::open(input).unwrap()).output().unwrap());
        assert_eq!(said.code, Some(0), "{}", said.err);
    };
    let mut old = Nodes::new();
    (1..=3).for_each(|id| start(&mut old, id));
    old.await_ready();
    let create = format!("topic create t -p 2 -r 2 --if-not-exists -c {TIERED} -c segment.ms=1");
    old.retry(2, &Vec::from_iter(create.split(' ')));
    produce(&old, "0", "a\n");
    produce(&old, "1", "b\n");
    old.retry(2, &["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"]);
    await_restorable(
        store,
        &[],
        &[("/tiered_topics/0/end_offsets", json!([1, 1])), ("/groups", json!(1))],
    );
    drop(old);

    let mut new = Nodes::new();
    let fingerprints = [1, 2, 3].map(|id| {
        let layout = ["--brokers=2,3", "--controller=1", &format!("--node-id={id}")];
        let said = restore_into(&new.data_dir(id), store, &layout);
        start(&mut new, id);
        serde_json::from_str::<Value>(&said.out).expect(&said.err)["fingerprint"].clone()
    });
    assert!(fingerprints.iter().all(|it| it.is_string() && *it == fingerprints[0]));
    new.await_ready();
    new.wait_for("both replicas of both partitions", || {
        let described = new.json(2, &["topic", "describe", "t"]);
        assert!(!described.to_string().contains("retention.ms"), "{described}");
        let is_full = |index: usize| {
            described[0]["partitions"][index]["isr"]
                .as_array()
                .is_some_and(|it| it.len() == 2)
        };
        (is_full(0) && is_full(1)).then_some(())
    });
    produce(&new, "0", "c\n");
    await_restorable(store, &[], &[("/tiered_topics/0/end_offsets", json!([2, 1]))]);
    assert_eq!(new.retry(3, &["consume", "t", "--group", "g", "-e"]), "c\n");
    let read = new.retry(3, &["consume", "t", "-e", "-f", "%p %o %s\\n"]);
    let mut read: Vec<_> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["0 0 a", "0 1 c", "1 0 b"]);
}

#[test]
fn a_backup_of_a_tiered_topic_is_a_full_copy_or_fails() {
    let home = tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let backups = path("backups").display().to_string();
    let old = open_tiered(tempdir().unwrap(), &path("store"), &[]);
    create_tiered(&old, "events", &[]);
    produce_lines(&old, "events", 0..200);
    await_tiered(&old, "events");
    let data = files_in(&path("store"), ".segment")[0].parent().unwrap().to_owned();
    fs::rename(&data, path("away")).unwrap();
    let failed = old.cli(&["backup", &backups, "--timeout", "3"]);
    assert!(
        failed.code == Some(1) && failed.err.contains("check its remote store"),
        "{}",
        failed.err
    );
    assert_eq!(old.json(&["topic", "list"])[0]["name"], "events");
    assert!(files_in(&path("backups"), ".json").is_empty());
    fs::rename(path("away"), &data).unwrap();
    old.ok(&["backup", &backups], "");
    drop(old);
    fs::remove_dir_all(path("store")).unwrap();

    let data = tempdir().unwrap();
    let restored = captured(
        weir()
            .args(["restore", &backups, "--data-dir"])
            .arg(data.path())
            .output()
            .unwrap(),
    );
    assert!(
        restored.out.contains("events: was tiered"),
        "{}{}",
        restored.out,
        restored.err
    );
    let new = open_tiered(data, &path("other"), &[]);
    assert_eq!(consume_all(&new, "events"), lines(0..200));
    assert!(files_in(&path("other"), "").is_empty());
    run(&new, &format!("config set --topic events {TIERED}"));
    eventually("it is uploaded again", || {
        !files_in(&path("other"), ".segment").is_empty()
    });
}
