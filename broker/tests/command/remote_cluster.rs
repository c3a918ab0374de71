//! Programs whose tables are those of three brokers: they need not know which of them has a row.

use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use weir::Weir as Database;

use crate::shared::watch::told;
use crate::shared::{User, run_all, user};
use crate::starter::Weir;

/// Three brokers, and a program's way to one after the other of them.
async fn served() -> (Database, Vec<Weir>) {
    served_from(tempfile::tempdir().unwrap(), 2).await
}

/// The same where the first broker has this data directory, and tables have so many replicas.
pub(crate) async fn served_from(data: tempfile::TempDir, replicas: u8) -> (Database, Vec<Weir>) {
    static CLUSTERS: AtomicU8 = AtomicU8::new(0);
    let cluster = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    // Nobody else has any of these addresses.
    let process = 1 + (std::process::id() % 250) as u8;
    let nodes = [1, 2, 3].map(|node| format!("{node}@127.{process}.{cluster}.{node}:9391"));
    let (nodes, folder) = (nodes.join(","), tempfile::tempdir().unwrap());
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "a secret of three brokers").unwrap();
    let mut data = Some(data);
    let start = |node: usize| {
        let data = data.take().unwrap_or_else(|| tempfile::tempdir().unwrap());
        let (nodes, secret) = (nodes.clone(), secret.clone());
        std::thread::spawn(move || {
            Weir::start_as(data, |command| {
                command.args(["--node-id", &node.to_string(), "--cluster", &nodes]);
                command.arg("--cluster-secret-file").arg(secret);
                command.args(["--set", &format!("default.replication.factor={replicas}")]);
                command.stderr(Stdio::null());
            })
        })
    };
    let starting = [1, 2, 3].map(start);
    let brokers = starting.map(|broker| broker.join().unwrap());
    // The one that is asked has the rows, leads them, or does neither.
    let first = usize::from(cluster) % brokers.len();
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

/// Moves one from a counter of the first table to one of the second.
async fn transfer(db: &Database, from: &'static str, to: &'static str) {
    let work = async move |tx: weir::Transaction| {
        tx.kv(from).increment("ana", -1).await?;
        tx.kv(to).increment("ana", 1).await
    };
    db.transaction(work).await.unwrap();
}

#[tokio::test]
async fn transactions_over_several_tables_go_on_when_a_node_has_become_one_of_three() {
    let data = tempfile::tempdir().unwrap();
    transfer(&Database::open(data.path()).unwrap(), "giro", "savings").await;
    let (db, brokers) = served_from(data, 2).await;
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
async fn a_program_and_its_watch_go_on_at_the_next_leader() {
    let (db, mut brokers) = served_from(tempfile::tempdir().unwrap(), 3).await;
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    let mut watch = users.watch().with_current();
    assert_eq!(told(&mut watch, 1).await, ["ana 1"]);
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
        assert!(begun.elapsed() < Duration::from_secs(120), "the cluster is not whole");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let described = brokers[0].json(&["topic", "describe", "users"]);
    // An election may be under way: then any of them is killed.
    let leader = described[0]["partitions"][0]["leader"].as_u64().unwrap_or(1);
    drop(brokers.remove(leader as usize - 1));
    // Who cannot tell whether it was written says so.
    while users.get("bo").await.unwrap().is_none() {
        _ = users.put(&user("bo", 1)).await;
    }
    assert_eq!(told(&mut watch, 1).await, ["bo 1"]);
}

run_all! { crate::remote_cluster::served();
    bytes {
        rows_are_written_under_conditions,
        a_counter_that_many_threads_count_loses_nothing,
        rows_end_when_they_are_to,
    }
    cached {
        a_cache_follows_its_table,
    }
    endings {
        rows_are_summed_up_whole_and_in_groups,
        rows_come_with_those_that_belong_to_them,
        some_fields_are_read_or_some_rows,
    }
    indexes {
        indexes_and_settings_belong_to_the_topic,
        an_index_finds_what_a_search_of_all_rows_finds,
    }
    queries {
        pages_follow_each_other,
    }
    rows {
        rows_are_written_and_read_by_their_key,
    }
    transactions {
        a_transaction_happens_at_once_or_not_at_all,
        what_a_search_has_found_holds_when_it_is_written,
    }
    types {
        older_rows_are_converted_when_read_and_upgraded_once,
    }
    watch {
        a_row_that_leaves_a_query_is_told_as_deleted,
        a_watcher_is_told_of_every_change_and_goes_on_where_it_was,
    }
}
