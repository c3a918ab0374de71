//! Writes through every node while a table's leader is moved away. Nothing fails, so no client may see an error.
//!
//! `WEIR_TABLE_MOVES` sets the number of moves.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::scope;

use crash_tests::cluster::{Cluster, create_topic, without_rebalancing};
use crash_tests::stop_on_drop::StopOnDrop;
use crash_tests::summary::from_env;

use super::{COUNTERS, Client, PROTOCOLS};
use crate::cluster_moves::{await_replicas, reassign};

const NODES: [i32; 4] = [1, 2, 3, 4];

#[test]
fn writes_succeed_exactly_once_while_the_leader_is_moved_away() {
    let cluster = Cluster::start(4, without_rebalancing);
    let configs = [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.value", "bytes"),
        ("min.insync.replicas", "2"),
    ];
    create_topic(cluster.any_addr(), COUNTERS, (1, 3), &configs);
    for node in NODES {
        cluster.await_topic(node, COUNTERS, "the table is created", |it| !it.partitions.is_empty());
    }
    let stop = &AtomicBool::new(false);
    scope(|scope| {
        let _stop = StopOnDrop(stop);
        for (node, protocol) in NODES.into_iter().flat_map(|node| PROTOCOLS.map(|it| (node, it))) {
            let mut client = Client::open(cluster.address(node)).unwrap();
            scope.spawn(move || {
                let key = format!("{protocol:?}-{node}");
                for expected in (1..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let count = client.add(protocol, &key).map_err(|it| it.to_string());
                    assert_eq!(count, Ok(expected), "{key}");
                }
            });
        }
        for _ in 0..from_env("WEIR_TABLE_MOVES", 3) {
            let leader = cluster.wait_until("the table has a leader", || {
                let leader = cluster.describe(1, COUNTERS).partitions[0].leader_id.0;
                NODES.contains(&leader).then_some(leader).ok_or_else(String::new)
            });
            let others = Vec::from_iter(NODES.into_iter().filter(|node| *node != leader));
            reassign(&cluster, COUNTERS, &others);
            await_replicas(&cluster, COUNTERS, &others);
        }
    });
    cluster.stop();
}
