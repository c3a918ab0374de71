//! Health checks report stalled work, and one failing step of a cluster link does not block its other steps.

use serde_json::Value;

use crate::harness::Weir;
use crate::tiered::{eventually, open_tiered};

const SHORT_TIMEOUT: [&str; 2] = ["--set", "weir.health.stall.timeout.ms=500"];

fn run(weir: &Weir, command: &str) -> String {
    weir.ok(&Vec::from_iter(command.split(' ')), "")
}

fn has_problem(weir: &Weir, kind: &str, detail: &str) -> bool {
    let health: Value = serde_json::from_str(&weir.cli(&["cluster", "health", "--output=json"]).out).unwrap();
    let mut findings = health["findings"].as_array().unwrap().iter();
    findings.any(|it| it["severity"] == "problem" && it["kind"] == kind && it["detail"].to_string().contains(detail))
}

#[test]
fn a_tiered_mirror_follows_its_source_despite_conflicting_settings() {
    let folder = tempfile::tempdir().unwrap();
    let mut source = Weir::start();
    let mirror = open_tiered(
        tempfile::tempdir().unwrap(),
        &folder.path().join("store"),
        &SHORT_TIMEOUT,
    );
    run(&source, "topic create t -p 1");
    run(
        &mirror,
        &format!("link create dr --bootstrap {} --topics t --groups g*", source.kafka),
    );
    let shows = |command: &str, text: &str| {
        eventually(&format!("{command}: {text}"), || {
            // Requesting the status triggers the link's reconciliation.
            mirror.cli(&["link", "status", "dr"]);
            mirror.cli(&Vec::from_iter(command.split(' '))).out.contains(text)
        });
    };
    shows("config get --topic t weir.link", "dr");
    run(
        &mirror,
        "config set --topic t remote.storage.enable=true local.retention.ms=9000000 remote.copy.lag.ms=8000000 --yes",
    );
    run(&source, "config set --topic t retention.ms=7000000 --yes");
    shows("config get --topic t retention.ms", "7000000");

    // The tiered mirror cannot become compacted, so it must also skip the retention change, which would delete records.
    run(
        &source,
        "config set --topic t cleanup.policy=compact retention.ms=1 max.message.bytes=2000000 --yes",
    );
    run(&source, "topic add-partitions t --total 2 --yes");
    run(&source, "group reset grown --topic t:1 --to-latest --execute");
    shows("group list", "grown");
    shows("config get --topic t max.message.bytes", "2000000");
    shows("config get --topic t retention.ms", "7000000");
    eventually("the conflict is reported", || {
        has_problem(&mirror, "link_stalled", "link dr cannot keep")
    });

    source.stop();
    eventually("the dead source is reported", || {
        has_problem(&mirror, "link_stalled", "link dr is not copying")
    });
    assert!(!mirror.metrics().contains("\nweir_stalls 0"));
}
