//! The admin calls that the client supports, on topics, configs and groups.

use std::sync::Arc;

use futures_executor::block_on;
use rdkafka::admin::{
    AdminClient, AdminOptions, AlterConfig, ConfigResource, ConfigSource, NewPartitions, NewTopic, ResourceSpecifier,
    TopicReplication,
};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::Consumer;
use rdkafka::types::RDKafkaErrorCode;

use crate::checks::{Checks, Outcome, Problem, equal, eventually, holds, patience};
use crate::cluster::{Body, Cluster, Settings, config};
use crate::errors::produce_code;
use crate::persistent::{administer, again};
use crate::record::{noise, samples};
use crate::scene::Scene;

pub fn register(checks: &mut Checks, cluster: &Arc<Cluster>) {
    let bodies: [(&str, Body); 9] = [
        ("create_topics", create_topics),
        ("delete_topics", delete_topics),
        ("create_partitions", create_partitions),
        ("describe_topics", describe_topics),
        ("describe_configs", describe_configs),
        ("describe_broker", describe_broker),
        ("alter_configs", alter_configs),
        ("configs_act", configs_act),
        ("groups", groups),
    ];
    for (name, body) in bodies {
        let cluster = Arc::clone(cluster);
        checks.add(format!("admin.{name}"), move || body(&cluster));
    }
}

fn names(cluster: &Cluster) -> Result<Vec<String>, Problem> {
    let metadata = cluster.metadata(None)?;
    Ok(metadata.topics().iter().map(|topic| topic.name().to_owned()).collect())
}

pub fn configs(cluster: &Cluster, resource: ResourceSpecifier<'_>) -> Result<ConfigResource, Problem> {
    let mut answers = again(|| block_on(cluster.admin.describe_configs([&resource], &AdminOptions::new())))?;
    Ok(answers.pop().ok_or("no response")??)
}

pub fn value(configs: &ConfigResource, name: &str) -> Option<String> {
    configs.get(name).and_then(|entry| entry.value.clone())
}

/// Creates topics by partition count, by replica assignment and with configs. `validate_only` creates nothing.
fn create_topics(cluster: &Cluster) -> Outcome {
    let [counted, assigned, validated] =
        ["counted", "assigned", "validated"].map(|w| cluster.name(&format!("create-{w}")));
    let nodes = cluster.nodes()?;
    let replicas = [&nodes[..], &nodes];
    let options = AdminOptions::new();
    cluster.create(
        &NewTopic::new(&counted, 3, TopicReplication::Fixed(cluster.replicas)).set("retention.ms", "123456"),
        &options,
    )?;
    cluster.create(
        &NewTopic::new(&assigned, 2, TopicReplication::Variable(&replicas)),
        &options,
    )?;
    cluster.create(
        &NewTopic::new(&validated, 1, TopicReplication::Fixed(1)),
        &options.validate_only(true),
    )?;
    cluster.await_known(&counted, 3)?;
    cluster.await_known(&assigned, 2)?;
    eventually("topics", || {
        let names = names(cluster)?;
        Ok(names.contains(&counted) && names.contains(&assigned))
    })?;
    equal(
        (3, 2),
        (cluster.partitions(&counted)?, cluster.partitions(&assigned)?),
        "partitions",
    )?;
    let found = configs(cluster, ResourceSpecifier::Topic(&counted))?;
    equal(Some("123456".into()), value(&found, "retention.ms"), "config")?;
    holds(!names(cluster)?.contains(&validated), "validating created the topic")?;
    Ok("3 topics".into())
}

/// A topic recreated under the same name is empty.
fn delete_topics(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("delete", 2, &[])?;
    cluster.send(&topic, &samples(2, 50, 1), &[])?;
    let options = AdminOptions::new();
    administer(|| cluster.admin.delete_topics(&[&topic], &options))?;
    cluster.await_known(&topic, 0)?;
    eventually("gone", || Ok(!names(cluster)?.contains(&topic)))?;
    eventually("the name is free", || {
        let anew = NewTopic::new(&topic, 1, TopicReplication::Fixed(cluster.replicas));
        match cluster.create(&anew, &options) {
            Ok(()) => Ok(true),
            Err(RDKafkaErrorCode::TopicAlreadyExists) => Ok(false),
            Err(other) => Err(other.into()),
        }
    })?;
    cluster.await_partitions(&topic, 1)?;
    cluster.round_trip(&topic, &samples(1, 40, 2), &[])
}

/// Increases a topic's partition count to `count`.
pub fn grow(cluster: &Cluster, topic: &str, count: usize) -> Result<(), RDKafkaErrorCode> {
    let (wanted, options) = (NewPartitions::new(topic, count), AdminOptions::new());
    administer(|| cluster.admin.create_partitions([&wanted], &options))
}

fn create_partitions(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("create-partitions", 1, &[])?;
    grow(cluster, &topic, 4)?;
    cluster.await_partitions(&topic, 4)?;
    equal(4, cluster.partitions(&topic)?, "partitions")?;
    cluster.round_trip(&topic, &samples(4, 100, 2), &[])
}

fn describe_topics(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("describe", 3, &[])?;
    let nodes = cluster.nodes()?;
    let sorted = |ids: &[i32]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    eventually(format_args!("3 partitions in sync on {nodes:?}"), || {
        let metadata = cluster.metadata(Some(&topic))?;
        for broker in metadata.brokers() {
            let address = format!("{}:{}", broker.host(), broker.port());
            let mut expected = nodes.iter().zip(cluster.bootstrap.split(','));
            holds(
                expected.any(|each| each == (&broker.id(), &address)),
                format_args!("a broker at {address}"),
            )?;
        }
        let partitions = metadata.topics().first().ok_or("no topic")?.partitions();
        equal(
            vec![0, 1, 2],
            partitions.iter().map(|part| part.id()).collect(),
            "partitions",
        )?;
        Ok(partitions.iter().all(|part| {
            nodes.contains(&part.leader()) && sorted(part.replicas()) == nodes && sorted(part.isr()) == nodes
        }))
    })?;
    Ok("3 partitions".into())
}

fn describe_configs(cluster: &Cluster) -> Outcome {
    let own = [("cleanup.policy", "compact,delete"), ("segment.bytes", "2000000")];
    let topic = cluster.topic("describe-configs", 1, &own)?;
    let found = configs(cluster, ResourceSpecifier::Topic(&topic))?;
    for (name, value, source) in [
        ("cleanup.policy", "compact,delete", ConfigSource::DynamicTopic),
        ("segment.bytes", "2000000", ConfigSource::DynamicTopic),
        ("retention.ms", "604800000", ConfigSource::Default),
        ("max.message.bytes", "1048588", ConfigSource::Default),
        ("compression.type", "producer", ConfigSource::Default),
    ] {
        let entry = found.get(name).ok_or_else(|| format!("no {name}"))?;
        equal(
            (Some(value.to_owned()), &source),
            (entry.value.clone(), &entry.source),
            name,
        )?;
    }
    Ok(format!("{} settings", found.entries.len()))
}

fn describe_broker(cluster: &Cluster) -> Outcome {
    let found = configs(cluster, ResourceSpecifier::Broker(cluster.nodes()?[0]))?;
    equal(
        Some("false".into()),
        value(&found, "auto.create.topics.enable"),
        "auto.create.topics.enable",
    )?;
    equal(
        Some("1048588".into()),
        value(&found, "message.max.bytes"),
        "message.max.bytes",
    )?;
    holds(
        found.get("node.id").is_some_and(|entry| entry.is_read_only),
        "node.id is not read-only",
    )?;
    Ok(format!("{} settings", found.entries.len()))
}

/// Sets these configs and resets all others to their defaults, because the client has no IncrementalAlterConfigs.
pub fn alter(cluster: &Cluster, topic: &str, settings: Settings<'_>) -> Result<(), RDKafkaErrorCode> {
    let mut change = AlterConfig::new(ResourceSpecifier::Topic(topic));
    for (name, value) in settings {
        change = change.set(name, value);
    }
    let options = AdminOptions::new();
    administer(|| cluster.admin.alter_configs([&change], &options))
}

fn alter_configs(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("alter", 1, &[("cleanup.policy", "delete"), ("retention.bytes", "1000")])?;
    alter(
        cluster,
        &topic,
        &[("retention.ms", "3600000"), ("cleanup.policy", "compact")],
    )?;
    eventually("altered, and the rest is default", || {
        let found = configs(cluster, ResourceSpecifier::Topic(&topic))?;
        let values = ["retention.ms", "cleanup.policy", "retention.bytes"].map(|name| value(&found, name));
        Ok(values == ["3600000", "compact", "-1"].map(|value| Some(value.to_owned())))
    })?;
    Ok("2 set, 1 default again".into())
}

/// Lowering max.message.bytes rejects a large record, and raising it accepts the record again.
fn configs_act(cluster: &Cluster) -> Outcome {
    let topic = cluster.topic("configs-act", 1, &[])?;
    let big = noise(20_000, 1);
    let answer = || produce_code(cluster, &topic, None, Some(&big), None, 0);
    equal(None, answer()?, "error before")?;
    alter(cluster, &topic, &[("max.message.bytes", "10000")])?;
    eventually("refused", || {
        Ok(answer()? == Some(RDKafkaErrorCode::MessageSizeTooLarge))
    })?;
    alter(cluster, &topic, &[("max.message.bytes", "30000")])?;
    eventually("taken", || Ok(answer()?.is_none()))?;
    Ok("rejected and accepted".into())
}

/// A group can be listed and described, and deleted only when empty.
fn groups(cluster: &Cluster) -> Outcome {
    let seen = [("client.id", "seen"), ("partition.assignment.strategy", "range")];
    let mut scene = Scene::new(cluster, "admin-groups")?;
    scene.join("a", &seen)?;
    scene.join("b", &seen)?;
    scene.settle()?;
    let members = vec![("seen".to_owned(), "/127.0.0.1".to_owned()); 2];
    equal(
        Some(("Stable".into(), "range".into(), members)),
        scene.describe()?,
        "the group",
    )?;
    let listed = |group: &str| -> Result<bool, Problem> {
        let consumer = cluster.consumer(&[])?;
        let found = again(|| consumer.fetch_group_list(None, patience()))?;
        Ok(found.groups().iter().any(|each| each.name() == group))
    };
    holds(listed(&scene.group)?, "not listed")?;
    equal(
        Some(RDKafkaErrorCode::NonEmptyGroup),
        delete_group(cluster, &scene.group),
        "deleting with members",
    )?;
    scene.end("a");
    scene.end("b");
    eventually("empty", || {
        Ok(scene.describe()?.is_some_and(|(state, _, _)| state == "Empty"))
    })?;
    equal(None, delete_group(cluster, &scene.group), "deleting")?;
    holds(!listed(&scene.group)?, "listed after it was deleted")?;
    Ok("listed, described, deleted".into())
}

/// Deletes a group. Returns the error code on failure.
pub fn delete_group(cluster: &Cluster, group: &str) -> Option<RDKafkaErrorCode> {
    administer(|| async {
        // Use a new client: one with a stale cached coordinator may crash (librdkafka issues 3663 and 5040).
        let admin: AdminClient<DefaultClientContext> = config(&cluster.bootstrap, &[]).create()?;
        admin.delete_groups(&[group], &AdminOptions::new()).await
    })
    .err()
}
