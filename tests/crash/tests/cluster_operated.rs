//! Three brokers as their operator meets them: started by the settings of Kafka 4, asked by probes, and scraped.

use std::io::Write;
use std::net::TcpStream;

use crash_tests::cluster::{Cluster, create_topic};

/// Waits until what a broker's admin listener answers is so.
fn await_page(cluster: &Cluster, id: i32, path: &str, is_so: impl Fn(&str) -> bool) {
    cluster.await_that(&format!("{path} of node {id} says so"), || {
        let mut stream = TcpStream::connect(cluster.admin(id)).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        let page = std::io::read_to_string(stream).unwrap();
        if is_so(&page) { Ok(()) } else { Err(page) }
    });
}

fn await_readiness(cluster: &Cluster, id: i32, status: &str) {
    await_page(cluster, id, "/readyz", |page| page.split(' ').nth(1) == Some(status));
}

#[test]
fn nodes_that_know_only_addresses_are_one_cluster_and_ready_while_they_have_a_majority() {
    let mut cluster = Cluster::new(3, |_| Vec::new());
    let addresses = [1, 2, 3].map(|id| cluster.peer_address(id).to_string());
    for (id, own) in (1..).zip(&addresses) {
        let settings = &mut cluster.options(id).settings;
        settings.retain(|(name, _)| name != "controller.quorum.voters");
        settings.push(("controller.quorum.bootstrap.servers".to_owned(), addresses.join(",")));
        settings.push(("weir.peer.listen".to_owned(), own.clone()));
    }
    cluster.start_together(&[1, 2, 3]);
    create_topic(cluster.any(), "t", (3, 3), &[]);
    cluster.await_whole();
    (1..=3).for_each(|id| await_readiness(&cluster, id, "200"));

    let topic = cluster.await_topic(1, "t", "it is led", |topic| {
        topic.partitions.first().is_some_and(|it| it.leader_id.0 > 0)
    });
    let leader = topic.partitions[0].leader_id.0;
    let (next, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(leader);
    await_page(&cluster, last, "/metrics", |page| {
        let mut counts = page
            .lines()
            .filter_map(|it| it.strip_prefix("weir_leader_elections_total "));
        counts.any(|count| count != "0")
    });
    await_readiness(&cluster, last, "200");
    cluster.kill(next);
    await_readiness(&cluster, last, "503");
    cluster.restart(next);
    await_readiness(&cluster, last, "200");
    cluster.stop();
}
