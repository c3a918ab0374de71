//! Limits follow the memory budget, and are reported in the log, in metrics and by the health check.

use std::fs::{self, File};

use serde_json::Value;

use crate::harness::Weir;
use crate::tiered::eventually;

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn has_finding(weir: &Weir, severity: &str, kind: &str, detail: &str) -> bool {
    let health: Value = serde_json::from_str(&weir.cli(&words("cluster health --output=json")).out).unwrap();
    let mut findings = health["findings"].as_array().unwrap().iter();
    findings.any(|it| it["severity"] == severity && it["kind"] == kind && it["detail"].to_string().contains(detail))
}

#[test]
fn limit_is_reported_when_near_and_when_reached() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(words("--set weir.max.groups=1 --set offsets.topic.num.partitions=1"));
        command.args(words("--set weir.health.stall.timeout.ms=2000"));
        command.stderr(File::create(log.path()).unwrap());
    });
    let commit = |group| weir.cli(&words(&format!("group reset {group} --topic t --to-latest --execute")));
    weir.ok(&words("topic create t"), "");
    assert_eq!(commit("first").code, Some(0));
    eventually("the limit is near", || {
        has_finding(
            &weir,
            "warning",
            "limit_near",
            "weir.max.groups is nearly reached (1 of 1",
        )
    });
    eventually("the limit is reached", || {
        assert_eq!(commit("second").code, Some(1));
        has_finding(&weir, "problem", "limit_reached", "weir.max.groups (1 of 1")
    });
    let (log, metrics) = (fs::read_to_string(log.path()).unwrap(), weir.metrics());
    assert!(
        log.contains("rejected at the limit weir.max.groups") && log.contains("raise weir.max.groups"),
        "{log}"
    );
    assert!(
        metrics.contains("\nweir_limit_used{limit=\"weir.max.groups\"} 1\n"),
        "{metrics}"
    );

    weir.ok(&words("group delete first --yes"), "");
    eventually("the broker is healthy", || {
        weir.cli(&words("cluster health")).code == Some(0)
    });
}

#[test]
fn default_limits_follow_the_memory() {
    // A gigabyte holds 1,000 producers of 500 partitions, and 3,000 groups with offsets of 100 partitions.
    for (gib, producers, offsets_bytes) in [(1_u64, 524_288, 64 << 20), (24, 6_291_456, 768 << 20)] {
        let memory = format!("weir.memory.bytes={}", gib << 30);
        let weir = Weir::open(tempfile::tempdir().unwrap(), &["--set", &memory]);
        for (name, max) in [
            ("weir.max.producer.ids", producers),
            ("weir.max.offsets.bytes", offsets_bytes),
        ] {
            let series = format!("\nweir_limit_max{{limit=\"{name}\"}} {max}\n");
            assert!(weir.metrics().contains(&series), "{series}");
            let described = weir.ok(&["config", "get", name, "--broker", "1"], "");
            assert!(described.contains(&max.to_string()), "{described}");
        }
    }
}
