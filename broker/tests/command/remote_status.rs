//! What operators see of tiered storage: status, health, metrics, previews of changes, and the debug bundle.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::{CliOutput, Weir};
use crate::tiered::{await_tiered, create_tiered, eventually, files_in, open_tiered, produce_lines, tiering_options};

/// A broker whose topic `events` has 250 records only in the store, and 50 only on its disk.
fn start_with_events(folder: &Path, more: &[&str]) -> (Weir, PathBuf) {
    let store = folder.join("store");
    let weir = open_tiered(tempfile::tempdir().unwrap(), &store, more);
    create_tiered(&weir, "events", &[]);
    produce_lines(&weir, "events", 0..300);
    await_tiered(&weir, "events");
    (weir, store)
}

fn run(weir: &Weir, command: &str) -> CliOutput {
    weir.cli(&Vec::from_iter(command.split(' ')))
}

fn partition_status(weir: &Weir) -> Value {
    weir.json(&["remote", "status", "events"])["topics"][0]["partitions"][0].take()
}

/// The findings of `weir cluster health` about tiered storage.
fn findings(weir: &Weir) -> Vec<Value> {
    let health: Value = serde_json::from_str(&run(weir, "cluster health --output json").out).unwrap_or_default();
    let all = health["findings"].as_array().into_iter().flatten();
    let remote = all.filter(|it| it["kind"].as_str().unwrap().starts_with("remote_"));
    remote.cloned().collect()
}

/// Waits until the only health finding about tiered storage has this `kind`.
#[track_caller]
fn await_finding(weir: &Weir, kind: &str) -> Value {
    let mut found = Vec::new();
    eventually(kind, || {
        found = findings(weir);
        found.len() == 1 && found[0]["kind"] == kind
    });
    found.remove(0)
}

#[track_caller]
fn metric(weir: &Weir, series: &str) -> f64 {
    let all = weir.metrics();
    let value = all
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {series}")).parse().unwrap()
}

fn console(weir: &Weir, what: &str) -> Value {
    let mut stream = std::net::TcpStream::connect(&weir.admin).unwrap();
    write!(
        stream,
        "GET /console/api/{what} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Stops the broker and returns its data directory.
fn stop_cleanly(mut weir: Weir) -> tempfile::TempDir {
    assert_eq!(weir.stop(), Some(0));
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

#[test]
fn commands_metrics_and_the_console_show_both_tiers() {
    let folder = tempfile::tempdir().unwrap();
    let (weir, store) = start_with_events(folder.path(), &[]);
    weir.ok(&["topic", "create", "plain"], "");
    let size = |files: Vec<PathBuf>| files.iter().map(|it| it.metadata().unwrap().len()).sum::<u64>();
    let local = size(files_in(&weir.data.path().join("events-0"), ".log"));
    let found = partition_status(&weir);
    let remote = found["remote_bytes"].as_u64().unwrap();
    assert!((250 * 100..size(files_in(&store, ".segment"))).contains(&remote));
    let expected = json!({
        "partition": 0, "leader": 1, "leader_epoch": found["leader_epoch"], "log_start_offset": 0, "local_start_offset": 250,
        "remote_end_offset": 250, "local_bytes": local, "remote_bytes": remote, "total_bytes": local + remote, "upload_lag_bytes": 0,
        "upload_lag_seconds": 0, "not_uploaded_bytes": local, "not_uploaded_offsets": 50, "errors": [],
    });
    assert_eq!(found, expected);
    let topic = json!({
        "name": "events", "partition_count": 1, "local_bytes": local, "remote_bytes": remote, "upload_lag_bytes": 0,
        "upload_lag_seconds": 0, "not_uploaded_bytes": local, "not_uploaded_offsets": 50, "failing": 0,
    });
    let all: Value = serde_json::from_str(&run(&weir, "remote status --json").out).unwrap();
    assert_eq!(all, json!({"topics": [topic], "findings": []}));
    let shown = run(&weir, "remote status --partitions").out;
    assert!(shown.contains("UPLOAD LAG") && shown.contains("REMOTE END"), "{shown}");
    for (topic, reason) in [("plain", "is not tiered"), ("evens", "did you mean events")] {
        let said = weir.cli(&["remote", "status", topic]);
        assert!(said.code == Some(1) && said.err.contains(reason), "{}", said.err);
    }

    let listed = weir.json(&["topic", "list"]);
    assert_eq!(
        (&listed[0]["bytes"], &listed[0]["remote_bytes"]),
        (&json!(local), &json!(remote))
    );
    assert_eq!(listed[1].get("remote_bytes"), None);
    let described = &weir.json(&["topic", "describe", "events"])[0]["partitions"][0];
    assert_eq!(
        (&described["earliest"], &described["tiers"]["local_start_offset"]),
        (&json!(0), &json!(250))
    );

    assert_eq!(
        console(&weir, "cluster")["remote"],
        json!({"bytes": remote, "lag_bytes": 0})
    );
    assert_eq!(console(&weir, "topics")["rows"][0]["remote_bytes"], remote);
    assert_eq!(
        console(&weir, "topic?name=events")["partitions"][0]["tiers"]["remote_end_offset"],
        250
    );

    for (series, value) in [
        (r#"weir_log_start_offset{topic="events",partition="0"}"#, 0),
        (r#"weir_log_local_start_offset{topic="events",partition="0"}"#, 250),
        (r#"weir_remote_size_bytes{topic="events"}"#, remote),
        (r#"weir_remote_not_uploaded_offsets{topic="events"}"#, 50),
        (r#"weir_remote_upload_lag_bytes{topic="events"}"#, 0),
        (r#"weir_remote_failures_total{operation="put"}"#, 0),
        ("weir_remote_partitions_failing", 0),
    ] {
        assert_eq!(metric(&weir, series), value as f64, "{series}");
    }
    // One PUT each for the `owner` object, the first manifest, five segments and their manifest.
    assert!(metric(&weir, r#"weir_remote_requests_total{operation="put"}"#) >= 8.0);
    weir.ok(&["consume", "events", "--exit"], "");
    assert!(metric(&weir, r#"weir_remote_transferred_bytes_total{operation="get"}"#) >= remote as f64);

    // The local log alone is below this limit.
    let said = run(&weir, "topic alter events --set retention.bytes=10000 --dry-run");
    let excess = (local + remote - 10_000) as f64 / 1024.0;
    assert!(
        said.err.contains(&format!("delete up to {excess:.1} KiB")),
        "{}",
        said.err
    );
    let said = run(&weir, "topic alter events --set retention.ms=1 --dry-run");
    assert!(said.err.contains("up to 300 of the 300 records"), "{}", said.err);
    weir.ok(
        &["topic", "alter", "events", "--set", "remote.log.delete.on.disable=true"],
        "",
    );
    for change in ["--set remote.storage.enable=false", "--unset remote.storage.enable"] {
        let said = run(&weir, &format!("topic alter events {change}"));
        assert!(
            said.code == Some(1) && said.err.contains("up to 250 records"),
            "{}",
            said.err
        );
    }
    assert_eq!(partition_status(&weir), expected);
    assert_eq!(
        run(&weir, "topic alter events --unset remote.storage.enable --yes").code,
        Some(0)
    );
    eventually("the topic is not tiered", || {
        weir.json(&["remote", "status"])["topics"] == json!([])
    });
}

#[test]
fn a_store_that_disappears_is_a_warning_until_it_is_back() {
    let folder = tempfile::tempdir().unwrap();
    let (weir, store) = start_with_events(folder.path(), &[]);
    // Wait for pending deletes, which could fail with a different error.
    eventually("one manifest is left", || {
        let all = files_in(&store, "");
        all.iter()
            .filter(|it| it.parent().unwrap().ends_with("manifest"))
            .count()
            == 1
    });
    let away = folder.path().join("away");
    std::fs::rename(&store, &away).unwrap();
    produce_lines(&weir, "events", 300..400);
    eventually("uploads lag", || {
        partition_status(&weir)["upload_lag_seconds"].as_u64() >= Some(1)
    });
    let finding = await_finding(&weir, "remote_store_unavailable");
    assert_eq!(finding["severity"], "warning");
    assert!(
        finding["detail"]
            .as_str()
            .unwrap()
            .ends_with("(1 partition on broker 1)"),
        "{finding}"
    );
    let found = partition_status(&weir);
    assert_eq!(
        (&found["local_start_offset"], &found["remote_end_offset"]),
        (&json!(250), &json!(250))
    );
    assert!(found["upload_lag_bytes"].as_u64() > Some(5_000), "{found}");
    assert!(run(&weir, "remote status").out.contains("1 failing"));
    assert_eq!(metric(&weir, "weir_remote_partitions_failing"), 1.0);
    assert!(metric(&weir, r#"weir_remote_upload_lag_seconds{topic="events"}"#) >= 1.0);
    assert!(metric(&weir, r#"weir_remote_failures_total{operation="get"}"#) >= 1.0);
    weir.ok(&["cluster", "health", "--ready", "--admin", &weir.admin], "");
    weir.ok(&["cluster", "status", "--spare", "1"], "");

    std::fs::rename(&away, &store).unwrap();
    eventually("uploads have caught up", || {
        partition_status(&weir)["remote_end_offset"] == 350
    });
    eventually("the finding is gone", || findings(&weir).is_empty());
    assert_eq!(partition_status(&weir)["upload_lag_bytes"], 0);
}

#[test]
fn health_reports_misconfigured_store_and_lost_objects() {
    let folder = tempfile::tempdir().unwrap();
    let (weir, store) = start_with_events(folder.path(), &[]);

    let weir = Weir::open(stop_cleanly(weir), &[]);
    assert_eq!(await_finding(&weir, "remote_not_configured")["broker"], 1);
    assert_eq!(metric(&weir, "weir_remote_partitions_failing"), 1.0);

    let empty = tempfile::tempdir().unwrap();
    let weir = open_tiered(stop_cleanly(weir), empty.path(), &[]);
    let finding = await_finding(&weir, "remote_store_misconfigured");
    assert!(
        finding["detail"].as_str().unwrap().contains("no `owner` object"),
        "{finding}"
    );
    eventually("the controller has checked the store", || {
        metric(&weir, "weir_remote_store_failing") == 1.0
    });

    let stranger = store.join(tiered_storage::topic_prefix(uuid::Uuid::from_u128(7)));
    std::fs::create_dir(&stranger).unwrap();
    std::fs::write(stranger.join("object"), "").unwrap();
    let weir = open_tiered(stop_cleanly(weir), &store, &[]);
    let finding = await_finding(&weir, "remote_unknown_topics");
    let name = stranger.file_name().unwrap().to_str().unwrap();
    assert!(finding["detail"].as_str().unwrap().ends_with(name), "{finding}");
    std::fs::remove_dir_all(stranger).unwrap();

    let data = stop_cleanly(weir);
    std::fs::remove_file(&files_in(&store, ".segment")[0]).unwrap();
    let weir = open_tiered(data, &store, &[]);
    let mut consumer = crate::harness::weir_with(&weir, &["consume", "events", "--exit"]);
    let mut consumer = consumer.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let finding = await_finding(&weir, "remote_damaged");
    _ = consumer.kill();
    consumer.wait().unwrap();
    assert_eq!(
        (&finding["topic"], &finding["partitions"]),
        (&json!("events"), &json!([0]))
    );
    assert_eq!(run(&weir, "cluster health").code, Some(1));

    let data = stop_cleanly(weir);
    let manifests = files_in(&store, "").into_iter();
    for manifest in manifests.filter(|it| it.parent().unwrap().ends_with("manifest")) {
        std::fs::remove_file(manifest).unwrap();
    }
    let weir = open_tiered(data, &store, &[]);
    assert_eq!(await_finding(&weir, "remote_diverged")["severity"], "problem");
}

#[test]
fn remote_status_requires_describe_acl_and_bundle_omits_key() {
    const SECRET: &str = "hunter2";
    let (folder, key) = (tempfile::tempdir().unwrap(), "ab".repeat(32));
    let (log, bundle) = (folder.path().join("log"), folder.path().join("bundle.tar.gz"));
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(tiering_options(&folder.path().join("store")));
        command.args([
            "--log",
            "debug",
            "--set",
            &format!("weir.remote.key.command=echo {key} # {SECRET}"),
        ]);
        command.args([
            "--set",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ]);
        command.args(["--set", "allow.everyone.if.no.acl.found=true"]);
        command.env("AWS_SECRET_ACCESS_KEY", SECRET);
        command.stderr(std::fs::File::create(&log).unwrap());
    });
    create_tiered(&weir, "events", &[]);
    let (log, bundle) = (log.to_str().unwrap(), bundle.to_str().unwrap());
    weir.ok(&["debug", "bundle", bundle, "--admin", &weir.admin, "--log", log], "");
    let mut all = Vec::new();
    let mut archive = flate2::read::GzDecoder::new(std::fs::File::open(bundle).unwrap());
    archive.read_to_end(&mut all).unwrap();
    let all = String::from_utf8_lossy(&all);
    assert!(all.contains("remote.json") && all.contains("weir.remote.key.command"));
    assert!(!all.contains(SECRET) && !all.contains(&key));

    weir.ok(&["acl", "deny", "*", "describe", "cluster"], "");
    let said = run(&weir, "remote status");
    assert!(
        said.code == Some(1) && said.out.is_empty() && said.err.contains("not allowed to describe"),
        "{}",
        said.err
    );
    assert_eq!(weir.json(&["topic", "list"])[0].get("remote_bytes"), None);
}

#[test]
fn any_broker_reports_cluster_wide_remote_status() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret of three brokers").unwrap();
    let subnet = crate::harness::unique_subnet();
    let nodes = [1, 2, 3].map(|node| format!("{node}@{subnet}.{node}:9392")).join(",");
    let start = |node: &str, data| {
        let secret = secret.to_str().unwrap();
        let options = ["--node-id", node, "--cluster", &nodes, "--cluster-secret-file", secret];
        open_tiered(data, &folder.path().join("store"), &options)
    };
    let brokers = std::thread::scope(|scope| {
        let starting = ["1", "2", "3"].map(|node| scope.spawn(move || start(node, tempfile::tempdir().unwrap())));
        starting.map(|it| it.join().unwrap())
    });
    eventually("all brokers are registered", || {
        run(&brokers[0], "topic create events -p 3 -r 3 --dry-run").code == Some(0)
    });
    let create = "topic create events -p 3 -r 1 -c remote.storage.enable=true -c local.retention.bytes=0";
    assert_eq!(run(&brokers[0], create).code, Some(0));
    let produce = || {
        for partition in ["0", "1", "2"] {
            brokers[0].ok(&["produce", "events", "-p", partition], "a record\n");
        }
    };
    produce();
    for weir in &brokers {
        let mut partitions = Vec::new();
        eventually("all partitions are uploaded", || {
            let status = weir.json(&["remote", "status", "events"]);
            partitions.clone_from(status["topics"][0]["partitions"].as_array().unwrap());
            partitions.iter().all(|it| it["remote_end_offset"] == 1)
        });
        let mut leaders = Vec::from_iter(partitions.iter().map(|it| it["leader"].as_i64().unwrap()));
        leaders.sort_unstable();
        assert_eq!(leaders, [1, 2, 3]);
    }

    std::fs::rename(folder.path().join("store"), folder.path().join("away")).unwrap();
    produce();
    eventually("one finding names all brokers", || {
        let is_complete = |it: &Value| {
            it["detail"]
                .as_str()
                .unwrap()
                .ends_with("(3 partitions on brokers 1, 2, 3)")
        };
        matches!(&findings(&brokers[1])[..], [only] if is_complete(only))
    });
    brokers[0].ok(&["cluster", "status", "--spare", "2", "--wait", "60"], "");
}
