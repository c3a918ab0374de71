//! Unclean recovery as clients see it, and draining the last node of a rack.

use serde_json::json;

use super::quorum::Nodes;

#[test]
fn broker_without_a_replica_reports_the_leader_of_a_recovered_partition() {
    let mut nodes = Nodes::new();
    let list = nodes.voters(&[1, 2, 3]);
    let settings = [
        &list,
        "weir.tie.breakers.enable=false",
        "broker.session.timeout.ms=3000",
    ];
    (1..=3).for_each(|id| nodes.add(id, "broker,controller", &settings));
    nodes.await_ready();
    nodes.await_voters(1, &[1, 2, 3]);
    nodes.retry(1, &["topic", "create", "t", "-p", "1", "-r", "2"]);
    let partition = |nodes: &Nodes, id| nodes.json(id, &["topic", "describe", "t"])[0]["partitions"][0].clone();
    let (lost, survivor) = nodes.wait_for("both replicas", || {
        let found = partition(&nodes, 1);
        serde_json::from_value::<(i32, i32)>(found["isr"].clone()).ok()
    });
    let bystander = 6 - lost - survivor;
    nodes.kill(lost);
    nodes.wait_for("the lost node to be fenced", || {
        let is_fenced = |id| nodes.log(id).contains("fencing a broker after");
        (is_fenced(survivor) || is_fenced(bystander)).then_some(())
    });
    nodes.retry(survivor, &["cluster", "recover", "t", "--accept-loss"]);
    nodes.wait_for("the leader", || {
        (partition(&nodes, bystander)["leader"] == json!(survivor)).then_some(())
    });
}

#[test]
fn draining_the_last_node_of_a_rack_needs_a_flag_and_reports_its_vote() {
    let mut nodes = Nodes::new();
    let list = nodes.voters(&[1, 2, 3]);
    for (id, rack) in [(1, "a"), (2, "b"), (3, "c"), (4, "a")] {
        let rack = format!("broker.rack={rack}");
        nodes.add(
            id,
            "broker,controller",
            &[&list, &rack, "broker.session.timeout.ms=3000"],
        );
    }
    nodes.await_ready();
    nodes.await_voters(1, &[1, 2, 3]);
    nodes.wait_for("the refusal", || {
        let said = nodes.cli(1, &["cluster", "drain", "3", "--dry-run"]);
        (said.code == Some(1) && said.err.contains("is the last in rack c")).then_some(())
    });
    let report = nodes.retry(1, &["cluster", "drain", "3", "--allow-fewer-racks"]);
    assert!(report.contains("the metadata vote of node 3 moves"), "{report}");
    // Node 4 shares a rack with node 1, so it gets the vote only after node 3 is gone.
    nodes.await_voters(1, &[1, 2, 3]);
    nodes.kill(3);
    nodes.await_voters(1, &[1, 2, 4]);
}
