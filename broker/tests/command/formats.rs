//! The CLI's table, JSON and YAML output, checked against the manual.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::harness::Weir;

#[test]
fn topic_commands_print_table_json_and_yaml() {
    let weir = Weir::start();
    let table = weir.ok(&["topic", "create", "t", "-p", "2", "-c", "retention.ms=1000"], "");
    assert_eq!(
        table,
        "TOPIC  PARTITIONS  REPLICAS  OUTCOME\nt               2         1  created\n"
    );
    let listed = &weir.json(&["topic", "list"])[0];
    assert_eq!(
        (listed["name"].as_str(), listed["partitions"].as_u64()),
        (Some("t"), Some(2))
    );
    let yaml = weir.ok(&["topic", "list", "--output", "yaml"], "");
    assert!(yaml.starts_with("- name: t\n  partitions: 2\n"), "{yaml}");
    let described = &weir.json(&["topic", "describe", "t"])[0];
    assert_eq!(described["configs"]["retention.ms"], "1000");
    assert_eq!(described["partitions"][1]["latest"], 0);
    let missing = weir.cli(&["topic", "describe", "tt"]);
    assert_eq!((missing.code, missing.out.as_str()), (Some(1), ""));
    assert!(
        missing.err.contains("topic tt does not exist; did you mean t?"),
        "{}",
        missing.err
    );
    assert_eq!(weir.cli(&["topic", "delete", "t"]).code, Some(2));
    assert_eq!(weir.cli(&["topic", "delete", "t", "--yes"]).code, Some(0));
    assert_eq!(weir.json(&["topic", "list"]), Value::Array(Vec::new()));
}

#[test]
fn config_and_cluster_commands_print_expected_output() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["config", "set", "segment.bytes=1048576", "--topic", "t"], "");
    assert_eq!(
        weir.ok(&["config", "get", "segment.bytes", "--topic", "t"], ""),
        "1048576\n"
    );
    let listed = weir.json(&["config", "list", "--topic", "t", "--all"]);
    let caching = listed
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == "write.caching");
    assert_eq!(
        caching.unwrap()["read_only"],
        false,
        "the setting is read-only only for other clients"
    );
    let wrong = weir.cli(&["topic", "alter", "t", "--set", "segment.byts=1"]);
    assert_eq!(wrong.code, Some(1));
    assert!(wrong.err.contains("did you mean segment.bytes?"), "{}", wrong.err);
    let cluster = weir.json(&["cluster"]);
    assert_eq!(cluster["brokers"].as_array().map(Vec::len), Some(1));
    assert_eq!(
        weir.ok(&["cluster", "health", "--ready", "--admin", &weir.admin], ""),
        "ready\n"
    );
    let ready = weir.json(&["cluster", "health", "--ready", "--admin", &weir.admin]);
    assert_eq!(ready, serde_json::json!({"ready": true, "reasons": []}));
    assert_eq!(
        weir.cli(&["cluster", "health", "--ready", "--admin", "127.0.0.1:1"])
            .code,
        Some(1)
    );
    let pages = tempfile::tempdir().unwrap();
    weir.ok(&["man", pages.path().to_str().unwrap()], "");
    assert!(pages.path().join("weir-topic-create.1").exists());
    assert!(weir.ok(&["completions", "bash"], "").contains("_weir"));
}

/// Collects all field names recursively, except the setting names under `configs`.
fn collect_fields(value: &Value, into: &mut BTreeSet<String>) {
    match value {
        Value::Array(values) => values.iter().for_each(|value| collect_fields(value, into)),
        Value::Object(entries) => entries.iter().for_each(|(name, value)| {
            into.insert(name.clone());
            if name != "configs" {
                collect_fields(value, into);
            }
        }),
        _ => {}
    }
}

/// Returns the output fields that the manual lists for `command`.
fn documented_fields(command: &str) -> BTreeSet<String> {
    let manual = include_str!("../../../docs/reference/cli.md");
    let is_of = |line: &&str| {
        line.split('|')
            .nth(1)
            .is_some_and(|commands| commands.contains(&format!("`{command}`")))
    };
    let (_, table) = manual.split_once("## JSON and YAML output").unwrap();
    let row = table.lines().filter(|line| line.starts_with("| `")).find(is_of);
    let row = row.unwrap_or_else(|| panic!("docs/reference/cli.md has no row for {command}"));
    let fields = row.split('|').nth(2).unwrap();
    fields.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn every_json_output_field_is_documented() {
    let weir = Weir::start();
    let check = |command: &str, value: &Value| {
        let mut found = BTreeSet::new();
        collect_fields(value, &mut found);
        assert!(!found.is_empty(), "{command}: {value}");
        let unknown: Vec<_> = found.difference(&documented_fields(command)).cloned().collect();
        assert!(unknown.is_empty(), "{command}: docs/reference/cli.md lacks {unknown:?}");
    };
    let said = |command: &str, args: &[&str]| {
        let words: Vec<&str> = command.split(' ').chain(args.iter().copied()).collect();
        check(command, &weir.json(&words));
    };
    said("topic create", &["t", "--config", "retention.ms=5"]);
    weir.ok(&["produce", "t", "-H", "h=1"], "v");
    said("consume", &["t", "-e"]);
    said("topic list", &[]);
    said("topic describe", &["t"]);
    said("topic add-partitions", &["t", "--add", "1"]);
    said("topic alter", &["t", "--unset", "retention.ms"]);
    said("group reset", &["g", "--topic", "t", "--to-latest", "--execute"]);
    said("group list", &[]);
    said("group describe", &["g"]);
    said("group delete", &["g", "--yes"]);
    said("config list", &["--topic", "t", "--all", "--docs"]);
    said("config get", &["retention.ms", "--topic", "t"]);
    said("config set", &["retention.ms=6", "--topic", "t", "--yes"]);
    said("cluster", &["--apis"]);
    said("cluster health", &[]);
    said("bench", &["produce", "--seconds", "1", "--max-mib", "1"]);
    let written = weir.ok(&["produce", "t", "--output", "json"], "v");
    check("produce", &serde_json::from_str(&written).unwrap());
    said("topic delete", &["t", "--yes"]);
    let copy = tempfile::tempdir().unwrap();
    std::fs::write(copy.path().join("00000000000000000000.log"), [b'x'; 100]).unwrap();
    let path = copy.path().to_str().unwrap();
    let verified = weir.cli(&["log", "verify", path, "--output", "json"]);
    assert_eq!(verified.code, Some(1));
    let verified: Value = serde_json::from_str(&verified.out).unwrap();
    check("log verify", &verified);
    assert!(verified["logs"][0]["damage"].is_string(), "{verified}");
}

/// Users write alerts against these names.
#[test]
fn documented_metrics_are_exported() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    let metrics = weir.metrics();
    let manual = include_str!("../../../docs/operating/monitoring.md");
    let (_, table) = manual.split_once("\n## Key metrics\n").unwrap();
    let (table, _) = table.split_once("\n#").unwrap();
    let is_name = |word: &&str| word.starts_with("weir_") || word.starts_with("process_");
    let words = table.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let names: BTreeSet<&str> = words.filter(is_name).collect();
    assert!(names.len() > 10, "{names:?}");
    let missing: Vec<_> = names.into_iter().filter(|name| !metrics.contains(name)).collect();
    assert!(missing.is_empty(), "/metrics lacks {missing:?}: {metrics}");
}
