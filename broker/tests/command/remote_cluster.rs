//! The `weir` crate against three brokers: a client need not know which broker has a row.

use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use weir::Weir as Database;

use crate::harness::Weir;
use crate::shared::watch::next_changes;
use crate::shared::{User, run_all, user};

/// Starts three brokers and connects a client. Successive calls connect to a different broker first.
async fn start_cluster() -> (Database, Vec<Weir>) {
    start_cluster_with(tempfile::tempdir().unwrap(), 2).await
}

/// Like `start_cluster`, with `data` as the first broker's directory and this default replication factor.
pub(crate) async fn start_cluster_with(data: tempfile::TempDir, replicas: u8) -> (Database, Vec<Weir>) {
    static CLUSTERS: AtomicUsize = AtomicUsize::new(0);
    let subnet = crate::harness::unique_subnet();
    let nodes = [1, 2, 3].map(|node| format!("{node}@{subnet}.{node}:9391"));
    let (nodes, folder) = (nodes.join(","), tempfile::tempdir().unwrap());
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret of three brokers").unwrap();
    let mut data = Some(data);
    let start = |node: usize| {
        let data = data.take().unwrap_or_else(|| tempfile::tempdir().unwrap());
        let (nodes, secret) = (nodes.clone(), secret.clone());
        std::thread::spawn(move || {
            Weir::start_with(data, |command| {
                command.args(["--node-id", &node.to_string(), "--cluster", &nodes]);
                command.arg("--cluster-secret-file").arg(secret);
                command.args(["--set", &format!("default.replication.factor={replicas}")]);
                command.stderr(Stdio::null());
            })
        })
    };
    let starting = [1, 2, 3].map(start);
    let brokers = starting.map(|broker| broker.join().unwrap());
    // Rotate the bootstrap broker, so that it is sometimes the leader, a follower, or no replica at all.
    let first = CLUSTERS.fetch_add(1, Ordering::Relaxed) % brokers.len();
    let addresses: Vec<_> = brokers
        .iter()
        .cycle()
        .skip(first)
        .take(3)
        .map(|it| &*it.kafka)
        .collect();
    let db = Database::connect(addresses.join(",")).await.unwrap();
    (db, brokers.into())
}

/// Atomically decrements a counter in the table `from` and increments one in `to`.
async fn transfer(db: &Database, from: &'static str, to: &'static str) {
    let work = async move |tx: weir::Transaction| {
        tx.kv(from).increment("ana", -1).await?;
        tx.kv(to).increment("ana", 1).await
    };
    db.transaction(work).await.unwrap();
}

#[tokio::test]
async fn multi_table_transactions_work_after_growing_into_cluster() {
    let data = tempfile::tempdir().unwrap();
    transfer(&Database::open(data.path()).unwrap(), "giro", "savings").await;
    let (db, brokers) = start_cluster_with(data, 2).await;
    let at_each = brokers.iter().map(async |broker| {
        let db = Database::connect(&*broker.kafka).await.unwrap();
        transfer(&db, "giro", "savings").await;
        transfer(&db, "savings", "shares").await;
    });
    futures_util::future::join_all(at_each).await;
    for (table, balance) in [("giro", -4), ("savings", 1), ("shares", 3)] {
        assert_eq!(db.kv(table).increment("ana", 0).await, Ok(balance));
    }
}

#[tokio::test]
async fn client_and_watch_fail_over_to_new_leader() {
    let (db, mut brokers) = start_cluster_with(tempfile::tempdir().unwrap(), 3).await;
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    let mut watch = users.watch().with_current();
    assert_eq!(next_changes(&mut watch, 1).await, ["ana 1"]);
    let can_spare_any = |broker: &Weir| {
        let status = broker.json(&["cluster", "status"]);
        let is_spared = |node: &Value| node["lives"] == true && node["needed_by"] == json!([]);
        status["lacking"] == json!([])
            && status["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| is_spared(it))
                .count()
                == 3
    };
    let begun = Instant::now();
    while !brokers.iter().all(can_spare_any) {
        assert!(begun.elapsed() < Duration::from_secs(120), "the cluster is not healthy");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let described = brokers[0].json(&["topic", "describe", "users"]);
    // During an election there is no leader, so kill any broker.
    let leader = described[0]["partitions"][0]["leader"].as_u64().unwrap_or(1);
    drop(brokers.remove(leader as usize - 1));
    // A write with an unknown outcome returns an error, so retry until the row exists.
    while users.get("bo").await.unwrap().is_none() {
        _ = users.put(&user("bo", 1)).await;
    }
    assert_eq!(next_changes(&mut watch, 1).await, ["bo 1"]);
}

run_all! { crate::remote_cluster::start_cluster();
    bytes {
        writes_check_their_preconditions,
        concurrent_increments_are_not_lost,
        rows_expire_after_their_ttl,
    }
    cached {
        writes_invalidate_cached_rows,
    }
    endings {
        aggregates_all_rows_and_groups,
        joins_return_related_rows,
        selects_fields_and_samples_rows,
    }
    indexes {
        lists_drops_and_alters_indexes,
        index_lookup_matches_full_scan,
    }
    queries {
        pagination_and_streaming_return_every_row_once,
    }
    rows {
        rows_are_written_and_read_by_their_key,
    }
    transactions {
        transactions_are_atomic,
        query_results_are_validated_at_commit,
    }
    types {
        older_rows_are_converted_when_read_and_upgraded_once,
    }
    watch {
        row_that_stops_matching_is_reported_as_deleted,
        watch_delivers_every_change_and_resumes_from_cursor,
    }
}
