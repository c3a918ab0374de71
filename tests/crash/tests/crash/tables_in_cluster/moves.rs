//! Writes through the other nodes while a table's leader is moved away or shut down. Nothing fails, so no client may see an error.
//!
//! `WEIR_TABLE_MOVES` sets the number of leader changes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::scope;

use crash_tests::cluster::{Cluster, create_topic, without_rebalancing};
use crash_tests::stop_on_drop::StopOnDrop;
use crash_tests::summary::from_env;

use super::{COUNTERS, Client, PROTOCOLS};
use crate::cluster_moves::{await_replicas, reassign};

const NODES: [i32; 4] = [1, 2, 3, 4];

/// Calls `change` repeatedly with the table's leader and the other nodes, while clients of those nodes increment counters.
fn write_during(change: impl Fn(&mut Cluster, i32, &[i32])) {
    let mut cluster = Cluster::start(4, without_rebalancing);
    let configs = [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.value", "bytes"),
        ("min.insync.replicas", "2"),
    ];
    create_topic(cluster.any_addr(), COUNTERS, (1, 3), &configs);
    for round in 0..from_env("WEIR_TABLE_MOVES", 2) {
        for node in NODES {
            cluster.await_topic(node, COUNTERS, "all replicas are in sync", |topic| {
                topic.partitions.first().is_some_and(|it| it.isr_nodes.len() == 3)
            });
        }
        let leader = cluster.wait_until("the table has a leader", || {
            let leader = cluster.describe(1, COUNTERS).partitions[0].leader_id.0;
            NODES.contains(&leader).then_some(leader).ok_or_else(String::new)
        });
        let others = Vec::from_iter(NODES.into_iter().filter(|node| *node != leader));
        let stop = &AtomicBool::new(false);
        scope(|scope| {
            let _stop = StopOnDrop(stop);
            for address in others.iter().map(|node| cluster.address(*node)) {
                for writer in writers(address, round, stop) {
                    scope.spawn(writer);
                }
            }
            change(&mut cluster, leader, &others);
        });
    }
    cluster.stop();
}

/// One loop per protocol that increments a counter of its own until `stop`. The first increment is done before this returns.
fn writers(address: SocketAddr, round: u32, stop: &AtomicBool) -> [impl FnOnce() + Send; 2] {
    PROTOCOLS.map(|protocol| {
        let (mut client, key) = (
            Client::open(address).unwrap(),
            format!("{protocol:?}-{address}-{round}"),
        );
        let mut add = move |expected| {
            let count = client.add(protocol, &key).map_err(|it| it.to_string());
            assert_eq!(count, Ok(expected), "{key}");
        };
        add(1);
        move || (2..).take_while(|_| !stop.load(Ordering::Relaxed)).for_each(add)
    })
}

#[test]
fn writes_succeed_exactly_once_while_the_leader_is_moved_away() {
    write_during(|cluster, _, others| {
        reassign(cluster, COUNTERS, others);
        await_replicas(cluster, COUNTERS, others);
    });
}

#[test]
fn writes_succeed_exactly_once_while_the_leader_restarts() {
    write_during(|cluster, leader, _| {
        cluster.stop_node(leader);
        cluster.restart(leader);
    });
}
