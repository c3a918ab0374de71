//! Operating a cluster: Kafka-style configuration, start order, misconfiguration, readiness probes and metrics.

use std::io::Write;
use std::net::TcpStream;

use crash_tests::cluster::{Cluster, create_topic, without_tie_breakers};

fn admin_get(cluster: &Cluster, id: i32, path: &str) -> String {
    let mut stream = TcpStream::connect(cluster.admin(id)).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    std::io::read_to_string(stream).unwrap()
}

/// Waits until the admin listener's response for `path` satisfies `condition`.
fn await_page(cluster: &Cluster, id: i32, path: &str, condition: impl Fn(&str) -> bool) {
    cluster.wait_until(&format!("{path} of node {id} meets the condition"), || {
        let page = admin_get(cluster, id, path);
        if condition(&page) { Ok(()) } else { Err(page) }
    });
}

fn await_readiness(cluster: &Cluster, id: i32, status: &str) {
    await_page(cluster, id, "/readyz", |page| page.split(' ').nth(1) == Some(status));
}

#[test]
fn cluster_forms_from_bootstrap_servers_and_readiness_follows_quorum() {
    let mut cluster = Cluster::new(3, |_| vec![without_tie_breakers()]);
    let addresses = [1, 2, 3].map(|id| cluster.peer_address(id).to_string());
    for (id, own) in (1..).zip(&addresses) {
        let settings = &mut cluster.options(id).settings;
        settings.retain(|(name, _)| name != "controller.quorum.voters");
        settings.push(("controller.quorum.bootstrap.servers".to_owned(), addresses.join(",")));
        let of_kafka = [
            ("process.roles", "broker,controller".to_owned()),
            ("listeners", format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{own}")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
        ];
        settings.extend(of_kafka.map(|(name, value)| (name.to_owned(), value)));
    }
    cluster.start_together(&[1, 2, 3]);
    create_topic(cluster.any_addr(), "t", (3, 3), &[]);
    create_topic(cluster.any_addr(), "pair", (3, 2), &[]);
    cluster.await_healthy();
    (1..=3).for_each(|id| await_readiness(&cluster, id, "200"));

    let topic = cluster.await_topic(1, "t", "the partition has a leader", |topic| {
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
    cluster.wait_until("a survivor is ready although it has a leaderless partition", || {
        let pages = [next, last].map(|id| admin_get(&cluster, id, "/readyz"));
        let are_ready = pages.iter().all(|page| page.split(' ').nth(1) == Some("200"));
        let is_listed = pages.iter().any(|page| page.contains("leaderless pair-"));
        (are_ready && is_listed).then_some(()).ok_or(pages.concat())
    });
    cluster.wait_until("the health check reports the dead node", || {
        let said = cluster.run_cli(last, &["cluster", "health"]).err().unwrap_or_default();
        let is_named = said.contains(&format!("problem  broker {leader}: "));
        is_named.then_some(()).ok_or(said)
    });
    cluster.kill(next);
    await_readiness(&cluster, last, "503");
    cluster.restart(next);
    await_readiness(&cluster, last, "200");
    cluster.stop();
}

/// Starts a node that must fail to start, and returns the end of its log.
fn expect_start_failure(cluster: &mut Cluster, id: i32) -> String {
    let mut starting = cluster.launch(id);
    let status = cluster.wait_until("the broker exits", || {
        starting.exit_status().ok_or_else(|| "the broker is running".to_owned())
    });
    assert_eq!(status.code(), Some(1));
    cluster.options(id).log_tail()
}

#[test]
fn nodes_start_in_any_order_and_reject_foreign_data_directories() {
    const VOTERS: &str = "controller.quorum.voters";
    let mut cluster = Cluster::new(4, |_| Vec::new());
    let list = [1, 2, 3]
        .map(|id| format!("{id}@{}", cluster.peer_address(id)))
        .join(",");
    let without_list = |cluster: &mut Cluster, id| cluster.options(id).settings.retain(|(name, _)| name != VOTERS);
    let with_list = |cluster: &mut Cluster, id| {
        let own = cluster.peer_address(id).to_string();
        let settings = [(VOTERS, list.clone()), ("weir.peer.listen", own)];
        let known = &mut cluster.options(id).settings;
        known.retain(|(name, _)| settings.iter().all(|(new, _)| name != new));
        known.extend(settings.map(|(name, value)| (name.to_owned(), value)));
    };
    let mut starting = Vec::new();
    for id in [3, 2, 1] {
        with_list(&mut cluster, id);
        starting.push((id, cluster.launch(id)));
        let options = cluster.options(id).clone();
        cluster.wait_until("the node waits for its peers", || {
            let log = options.log_tail();
            (id == 1 || log.contains("waiting for the other nodes"))
                .then_some(())
                .ok_or(log)
        });
    }
    starting.into_iter().for_each(|(id, it)| cluster.await_ready(id, it));

    // Node 4 is not a listed voter and has previously run as a standalone broker.
    without_list(&mut cluster, 4);
    cluster.restart(4);
    cluster.stop_node(4);
    with_list(&mut cluster, 4);
    let said = expect_start_failure(&mut cluster, 4);
    assert!(said.contains("separate clusters cannot be merged"), "{said}");
    std::fs::remove_dir_all(&cluster.options(4).data_dir).unwrap();
    cluster.restart(4);
    create_topic(cluster.address(4), "t", (1, 4), &[]);
    cluster.await_healthy();

    for id in [1, 4] {
        cluster.stop_node(id);
        without_list(&mut cluster, id);
        let said = expect_start_failure(&mut cluster, id);
        assert!(said.contains("belongs to a cluster node"), "{said}");
        with_list(&mut cluster, id);
        cluster.restart(id);
    }
    cluster.await_healthy();
    cluster.stop();
}
