//! Redis commands that involve other nodes: forwarding to a frozen leader, PUBLISH, and WATCH on a non-leader.

use std::time::{Duration, Instant};

use crash_tests::cluster::{Cluster, create_topic, without_rebalancing, without_tie_breakers};

use super::Client;

const BYTES_TABLE: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("kv.enable", "true"),
    ("kv.value", "bytes"),
];

#[test]
fn redis_commands_do_not_block_on_frozen_node() {
    let cluster = Cluster::start(3, without_rebalancing);
    create_topic(cluster.any_addr(), "redis", (1, 3), &BYTES_TABLE);
    cluster.await_topic(1, "redis", "the table is created", |topic| !topic.partitions.is_empty());
    Client::open(cluster.any_addr())
        .unwrap()
        .redis(&["SET", "a", "1"])
        .unwrap();
    let frozen = cluster.describe(1, "redis").partitions[0].leader_id.0;
    let [mut reader, mut writer] = [(); 2].map(|()| Client::open(cluster.address(frozen % 3 + 1)).unwrap());
    reader.redis(&["GET", "a"]).unwrap();
    writer.redis(&["INCR", "n"]).unwrap();

    cluster.pause(frozen);
    let begun = Instant::now();
    let (read, written) = std::thread::scope(|scope| {
        let read = scope.spawn(|| reader.redis(&["GET", "a"]));
        let written = writer.redis(&["INCR", "n"]);
        (read.join().unwrap(), written)
    });
    let forwarded_in = begun.elapsed();
    let published: Vec<_> = (0..10).map(|_| reader.redis(&["PUBLISH", "c", "m"])).collect();
    let published_in = begun.elapsed() - forwarded_in;
    cluster.resume(frozen);

    assert_eq!(read.unwrap(), "1");
    assert!(published.iter().all(Result::is_ok), "{published:?}");
    // The timeouts are 30 s for forwarding and 2 s for each PUBLISH.
    assert!(forwarded_in < Duration::from_secs(25), "{forwarded_in:?}");
    assert!(published_in < Duration::from_secs(15), "{published_in:?}");
    let count = reader.redis(&["GET", "n"]).unwrap();
    match written {
        // The node learned of the new leader before forwarding the write.
        Ok(answer) => assert_eq!((&*answer, &*count), (":2", "2")),
        Err(error) => {
            assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof, "{error}");
            assert!(count == "1" || count == "2", "{count}");
        }
    }
    cluster.stop();
}

#[test]
fn every_node_notices_a_watched_key_that_was_created_and_deleted() {
    let cluster = Cluster::start(3, |id| [without_rebalancing(id), vec![without_tie_breakers()]].concat());
    // A leader, a follower and a node without a replica; then keys that have different leaders.
    create_topic(cluster.any_addr(), "redis", (1, 2), &BYTES_TABLE);
    create_topic(cluster.any_addr(), "redis-1", (6, 3), &BYTES_TABLE);
    for (database, node) in ["0", "1"].into_iter().flat_map(|it| [(it, 1), (it, 2), (it, 3)]) {
        let [mut client, mut other] = [node, node % 3 + 1].map(|id| Client::open(cluster.address(id)).unwrap());
        client.redis(&["SELECT", database]).unwrap();
        other.redis(&["SELECT", database]).unwrap();
        for (key, expected) in [("c", "*-1"), ("unwatched", "*0")] {
            client.redis(&["WATCH", "a", "b", "c", "d"]).unwrap();
            other.redis(&["SET", key, "1"]).unwrap();
            other.redis(&["DEL", key]).unwrap();
            let answer = client.redis_pipeline(&[&["MULTI"], &["EXEC"]]).unwrap();
            assert_eq!(answer, expected, "{key} in database {database} at node {node}");
        }
    }
    cluster.stop();
}
