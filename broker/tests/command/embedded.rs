//! An embedded database and the broker open one data directory in turn, and each reads the other's writes.

use weir::Weir as Database;

use crate::harness::Weir;

#[tokio::test(flavor = "multi_thread")]
async fn embedded_database_and_broker_read_each_others_writes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let database = Database::open(&path).unwrap();
    let sessions = database.kv("sessions");
    sessions.put("7", "ana").await.unwrap();
    sessions.put("8", "bo").await.unwrap();
    sessions.delete("8").await.unwrap();
    drop((sessions, database));

    let mut weir = Weir::open(dir, &[]);
    let records = weir.ok(&["consume", "sessions", "-e", "--output", "json"], "");
    let records: Vec<serde_json::Value> = records
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let shown: Vec<_> = records
        .iter()
        .map(|record| (record["key"].as_str(), record["value"].as_str()))
        .collect();
    assert_eq!(
        shown,
        [(Some("7"), Some("ana")), (Some("8"), Some("bo")), (Some("8"), None)]
    );
    let value = |name: &str| weir.json(&["config", "get", name, "--topic", "sessions"])["value"].clone();
    assert_eq!(
        (value("kv.enable"), value("cleanup.policy")),
        ("true".into(), "compact".into())
    );
    weir.ok(&["produce", "sessions", "--key-delimiter", ":"], "9:cy\n7:anna\n");
    let refused = weir.cli(&["config", "set", "cleanup.policy=delete", "--topic", "sessions"]);
    assert!(
        refused.err.contains("also set cleanup.policy=compact"),
        "{}",
        refused.err
    );
    weir.stop();

    let database = Database::open(&path).unwrap();
    let sessions = database.kv("sessions");
    let values = sessions.get_many(["7", "8", "9"]).await.unwrap();
    assert_eq!(values, [Some("anna".into()), None, Some("cy".into())]);
}
