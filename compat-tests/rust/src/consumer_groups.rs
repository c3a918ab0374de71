//! KIP-848 consumer groups, with server-side assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use rdkafka::consumer::{CommitMode, Consumer};

use crate::checks::{Checks, Outcome, Problem, equal, eventually, holds};
use crate::cluster::{Body, Cluster, poll};
use crate::member::{CONSUMER_PROTOCOL, LocalMember, Member};
use crate::persistent::again;
use crate::record::{same, samples};
use crate::scene::{Scene, Shares};

pub fn register(checks: &mut Checks, cluster: &Arc<Cluster>) {
    let bodies: [(&str, Body); 4] = [
        ("", members),
        ("_regex", regex),
        ("_static", statics),
        ("_migration", migration),
    ];
    for (name, body) in bodies {
        let cluster = Arc::clone(cluster);
        checks.add(format!("group.consumer{name}"), move || body(&cluster));
    }
}

/// A rebalance revokes only the partitions that move.
fn members(cluster: &Cluster) -> Outcome {
    let mut scene = Scene::new(cluster, "group-consumer")?;
    scene.is_consumer_group = true;
    scene.join("a", &[CONSUMER_PROTOCOL])?;
    round(&mut scene)?;
    scene.join("b", &[CONSUMER_PROTOCOL])?;
    let two = round(&mut scene)?;
    equal(
        two.get("b"),
        Some(&given_up(&scene, "a")),
        "revoked when another member joined",
    )?;
    scene.join_in_own_process("c", &[CONSUMER_PROTOCOL])?;
    round(&mut scene)?;
    given_up(&scene, "a");
    for name in ["b", "c"] {
        scene.end(name);
        round(&mut scene)?;
    }
    equal(
        BTreeSet::new(),
        given_up(&scene, "a"),
        "revoked when other members left",
    )?;
    Ok("5 rounds: one, two, three, one left, one killed".into())
}

/// A regex subscription reads exactly the matching topics, including one created later.
fn regex(cluster: &Cluster) -> Outcome {
    cluster.send(&cluster.topic("unfit-regex", 1, &[])?, &samples(1, 20, 0), &[])?;
    let group = cluster.name("group-regex");
    let consumer = cluster.consumer(&[
        CONSUMER_PROTOCOL,
        ("group.id", &group),
        ("auto.offset.reset", "earliest"),
    ])?;
    let mut topics = BTreeSet::new();
    for number in 1..=2 {
        let topic = cluster.topic(&format!("regex-{number}"), 1, &[])?;
        let expected = cluster.send(&topic, &samples(1, 20, number), &[])?;
        if topics.is_empty() {
            consumer.subscribe(&[&format!("^{}", cluster.name("regex-[0-9]+"))])?;
        }
        topics.insert(topic);
        same(&expected, &poll(&consumer, expected.len())?)?;
        again(|| consumer.commit_consumer_state(CommitMode::Sync))?;
        let assigned = consumer.assignment()?;
        let assigned = assigned.elements().iter().map(|part| part.topic().to_owned()).collect();
        equal(&topics, &assigned, "assigned")?;
    }
    Ok("2 topics of 3".into())
}

/// Restarting a static member causes no rebalance. A second member with the same instance id is rejected.
fn statics(cluster: &Cluster) -> Outcome {
    let named = |name: &'static str| [CONSUMER_PROTOCOL, ("group.instance.id", name)];
    let mut scene = Scene::new(cluster, "group-consumer-static")?;
    scene.is_consumer_group = true;
    scene.join("a", &named("a"))?;
    scene.join("b", &named("b"))?;
    let shares = round(&mut scene)?;
    given_up(&scene, "b");
    scene.end("a");
    scene.join("a", &named("a"))?;
    equal(shares, round(&mut scene)?, "assignments after a rejoined")?;
    let settings = scene.settings(&named("b"));
    let second = Member::Local(LocalMember::start(&cluster.bootstrap, &scene.topic, &settings)?);
    eventually("the second b is refused", || Ok(second.failure().is_some()))?;
    let failure = second.failure().unwrap_or_default();
    holds(
        failure.contains("instance ID is still used"),
        format_args!("the second b failed with {failure}"),
    )?;
    round(&mut scene)?;
    equal(BTreeSet::new(), given_up(&scene, "b"), "revoked from b")?;
    Ok("3 rounds: two, one restart, one refused".into())
}

/// A classic group is upgraded when its first KIP-848 member joins, and downgraded after the last one leaves.
fn migration(cluster: &Cluster) -> Outcome {
    let classic = [("partition.assignment.strategy", "range")];
    let mut scene = Scene::new(cluster, "group-migration")?;
    scene.join("a", &classic)?;
    round(&mut scene)?;
    scene.join("b", &[CONSUMER_PROTOCOL])?;
    scene.is_consumer_group = true;
    round(&mut scene)?;
    scene.join("c", &classic)?;
    round(&mut scene)?;
    scene.end("b");
    scene.is_consumer_group = false;
    round(&mut scene)?;
    Ok("4 rounds: classic, mixed, one more classic, classic again".into())
}

fn round(scene: &mut Scene<'_>) -> Result<Shares, Problem> {
    let shares = scene.settle()?;
    scene.expect_round(&shares)?;
    Ok(shares)
}

fn given_up(scene: &Scene<'_>, name: &str) -> BTreeSet<i32> {
    scene.drain_revoked(name).into_iter().flatten().collect()
}
