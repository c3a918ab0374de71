//! `weir doctor` and `weir debug bundle`, with a running and a stopped broker.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use flate2::read::GzDecoder;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::Value;

use crate::harness::{CliOutput, Weir, captured, weir};

/// Parses stdout as JSON, regardless of the exit status.
fn stdout_json(said: &CliOutput) -> Value {
    serde_json::from_str(&said.out).unwrap_or_else(|problem| panic!("{problem}: {}{}", said.out, said.err))
}

/// Returns the `kind` of each finding with this severity.
fn finding_kinds<'a>(found: &'a Value, severity: &str) -> Vec<&'a str> {
    let findings = found["findings"].as_array().unwrap().iter();
    let of_it = findings.filter(|it| it["severity"] == severity);
    of_it.map(|it| it["kind"].as_str().unwrap()).collect()
}

/// Returns a bundle's file contents by relative path.
fn unpack(bundle: &[u8]) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(bundle));
    let files = archive.entries().unwrap().map(|entry| {
        let entry = entry.unwrap();
        let name = entry
            .path()
            .unwrap()
            .strip_prefix("weir-bundle")
            .unwrap()
            .display()
            .to_string();
        (name, std::io::read_to_string(entry).unwrap())
    });
    files.collect()
}

#[test]
fn doctor_finds_bad_settings_topics_and_process_limits() {
    let weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "weir.scrub.bytes.per.second=0"],
    );
    let look = || weir.cli(&["doctor", "--admin", &weir.admin, "--output", "json"]);
    let before = stdout_json(&look());
    assert!(finding_kinds(&before, "advice").contains(&"scrub_off"), "{before}");
    assert!(
        before["looked_at"][1].as_str().unwrap().contains("fsync takes"),
        "{before}"
    );
    let unseen = before["not_looked_at"].to_string();
    assert!(
        !unseen.contains("broker 1") && !unseen.contains("the process") && !unseen.contains("metrics"),
        "{unseen}"
    );

    weir.ok(&["topic", "create", "orders", "--config", "min.insync.replicas=2"], "");
    weir.ok(&["kv", "create", "plain"], "");
    weir.ok(&["kv", "create", "packed", "--config", "compression.type=producer"], "");
    let limit = Rlimit {
        current: Some(1 << 20),
        maximum: Some(1 << 20),
    };
    prlimit(Some(Pid::from_child(&weir.process)), Resource::Fsize, limit).unwrap();
    let said = look();
    let after = stdout_json(&said);
    for planted in ["min_insync_above_replicas", "file_size_limit"] {
        let is_found = |found| finding_kinds(found, "problem").contains(&planted);
        assert!(is_found(&after) && !is_found(&before), "{planted}: {after}");
    }
    let mut findings = after["findings"].as_array().unwrap().iter();
    let compressed = findings.find(|it| it["kind"] == "table_compressed");
    assert_eq!(compressed.unwrap()["subject"], "packed");
    assert_eq!((said.code, &after["healthy"]), (Some(1), &Value::Bool(false)));
    assert!(weir.cli(&["doctor"]).out.starts_with("problem  "));
}

#[test]
fn host_only_doctor_and_bundle_work_with_stopped_broker() {
    let mut stopped = Weir::start();
    stopped.stop();
    let run = |words: &[&str]| {
        weir()
            .args(words)
            .arg("--data-dir")
            .arg(stopped.data.path())
            .output()
            .unwrap()
    };
    let found = stdout_json(&captured(run(&["doctor", "--host-only", "--output", "json"])));
    assert!(
        found["not_looked_at"][0]
            .as_str()
            .unwrap()
            .contains("no broker process is visible"),
        "{found}"
    );
    let files = unpack(&run(&["debug", "bundle", "-", "--host-only"]).stdout);
    assert!(files["host/files.txt"].contains(".journal") && files["host/weir.meta"].contains("node.id=1"));

    let missing = captured(
        weir()
            .args(["doctor", "--host-only", "--data-dir", "/no/such"])
            .output()
            .unwrap(),
    );
    assert!(
        missing.code == Some(1) && missing.err.contains("cannot read /no/such"),
        "{}",
        missing.err
    );
}

#[test]
fn debug_bundle_contains_no_secrets_or_records() {
    const SECRET: &str = "hunter2";
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let settings = format!("ssl.keystore.password={SECRET}\nof.a.plugin={SECRET}\nnum.partitions=2\n");
    std::fs::write(path("server.properties"), settings).unwrap();
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(["--config", &path("server.properties"), "--log", "debug"]);
        command.args(["--set", &format!("ssl.truststore.password={SECRET}")]);
        // Traces are disabled, so this endpoint is never contacted.
        command.args([
            "--set",
            &format!("weir.traces.endpoint=http://collector.invalid/?k={SECRET}"),
        ]);
        command.args(["--set", "offsets.topic.num.partitions=1"]);
        command.env("ANYTHING", SECRET);
        command.stderr(Stdio::from(std::fs::File::create(path("log")).unwrap()));
    });
    std::fs::write(weir.data.path().join("cluster.secret"), SECRET).unwrap();
    std::fs::write(path("other"), format!("a script says password={SECRET}\nand goes on\n")).unwrap();
    weir.ok(&["topic", "create", "orders", "--config", "retention.ms=12345678"], "");
    let record = format!("{SECRET}:{SECRET}\n");
    weir.ok(&["produce", "orders", "-K", ":", "-H", &format!("h={SECRET}")], &record);
    weir.ok(
        &[
            "group",
            "reset",
            "billing",
            "--topic",
            "orders",
            "--to-latest",
            "--execute",
        ],
        "",
    );

    let (file, log, other) = (path("bundle.tar.gz"), path("log"), path("other"));
    let words = [
        "debug",
        "bundle",
        &file,
        "--admin",
        &weir.admin,
        "--log",
        &log,
        "--log",
        &other,
    ];
    let made = weir.json(&words);
    let files = unpack(&std::fs::read(&file).unwrap());
    assert_eq!(made["contents"].as_array().unwrap().len(), files.len());
    for (name, text) in &files {
        assert!(!text.contains(SECRET), "{name}: {text}");
        assert!(
            !name.ends_with(".json") || serde_json::from_str::<Value>(text).is_ok(),
            "{name}"
        );
    }
    for (name, needed) in [
        ("about.json", env!("CARGO_PKG_VERSION")),
        ("doctor.json", "looked_at"),
        ("cluster.json", "cluster_id"),
        ("status.json", "needed_by"),
        ("topics.json", "12345678"),
        ("groups.json", "billing"),
        ("log-1.txt", "the partitions are open"),
        ("log-2.txt", "and goes on"),
        ("broker-1/settings.json", "\"ssl.keystore.password\": \"(redacted)\""),
        ("broker-1/settings.json", "\"num.partitions\": \"2\""),
        ("broker-1/settings.json", "collector.invalid"),
        ("broker-1/host.json", "median_ms"),
        ("broker-1/metrics.txt", "weir_log_end_offset{topic=\"orders\""),
        ("broker-1/readyz.txt", "ready"),
        ("broker-1/files.txt", "orders-1/00000000000000000000.log"),
        ("broker-1/threads.txt", "(weir)"),
        ("broker-1/proc.txt", "Max open files"),
    ] {
        let text = files.get(name).unwrap_or_else(|| panic!("no {name}: {made}"));
        assert!(text.contains(needed), "{name} lacks {needed}: {text}");
    }
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o077, 0);
    assert_eq!(weir.cli(&words).code, Some(1), "an existing file is not overwritten");
}
