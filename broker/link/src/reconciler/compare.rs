//! Compares the topics of both clusters: applies [`topics::plan_topic_changes`] and measures each mirror's lag.

use std::collections::BTreeMap;

use client::admin::{IfDeleted, OffsetSpec, Resource, TopicPartition};
use client::{ClientError, Cluster, Effect, ErrorCode};
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use node::metadata::image::{Image, ResourceType};
use node::metadata::quorum::topic_default;
use weir_settings::{Origin, Settings};

use super::CONCURRENCY;
use super::groups::Offsets;
use super::tombstones::initial_checkpoint;
use super::topics::{self, LocalCluster, Plan, SourceTopic};
use crate::links::Link;
use crate::report::{Comparison, TopicComparison, reports};
use crate::status::abbreviate_list;
use crate::topic_settings;

/// Creates and updates the link's topics to match the source. Returns the mirrored partitions.
pub(super) async fn sync_topics(
    link: &Link,
    (source, local): (&Cluster, &Cluster),
    may_add: bool,
    previous_round_ms: Option<i64>,
    result: &mut Comparison,
) -> Result<Vec<TopicPartition>, String> {
    let all = async || source.metadata(None, false).await;
    let response = source.retry(Effect::None, all).await.map_err(|it| it.to_string())?;
    reject_self_link(link, &response)?;
    let (settings, cluster_id) = (link.home.settings(), response.cluster_id.as_deref().unwrap_or_default());
    let has_unproven = topic_settings::topics_of(&link.node.image(), &link.definition.name)
        .any(|(_, it)| topic_settings::is_unverified(it));
    let reports = match has_unproven {
        true => reports(local, &link.definition.name).await.unwrap_or_default(),
        false => Vec::new(),
    };
    let is_controller_only = !link.node.image().hosts_replicas(link.node.meta().node_id);
    let cluster = LocalCluster {
        reports: &reports,
        settings: &settings,
        is_controller_only,
        min_replicas: default_replicas(&settings, &link.node.image(), is_controller_only),
        brokers: link.node.image().replica_hosts().count(),
    };
    let wanted = response
        .topics
        .iter()
        .filter_map(|it| Some((it.name.as_ref()?.as_str(), it)));
    let wanted: Vec<_> = wanted.filter(|(name, _)| link.definition.selects_topic(name)).collect();
    // Only a new mirror needs the source's replication factor.
    let has_new = wanted.iter().any(|(name, _)| link.node.image().topic(name).is_none());
    let factors = match has_new {
        true => replication_factors(source).await,
        false => Ok(BTreeMap::new()),
    };
    // The partition count of a topic that is a mirror already.
    let mirrored = |name: &str, topic: &MetadataResponseTopic| {
        let image = link.node.image();
        let settings = image.overrides(ResourceType::Topic, name);
        let origin = topic_settings::source_identity(cluster_id, topic.topic_id);
        let is_mirror = topic_settings::is_mirror(settings, &link.definition.name, &origin);
        image.topic(name).filter(|_| is_mirror).map(|it| it.partitions.len())
    };
    let source_error = |error: &ClientError| format!("source: {error}");
    let sync_topic = async |name: &str, topic: &MetadataResponseTopic| {
        let mut theirs = source_topic(name, topic, cluster_id).map_err(|it| source_error(&it))?;
        // No retries, or every topic would wait for an unreachable source.
        let settings = async { source.any().await?.configs(&Resource::topic(name), false).await };
        let has_settings = settings
            .await
            .map(|it| theirs.settings = it)
            .map_err(|it| source_error(&it));
        if mirrored(name, topic).is_none() {
            has_settings.clone()?;
            may_add.then_some(()).ok_or("waiting for the source's ACLs")?;
            theirs.replicas = *factors
                .as_ref()
                .map_err(source_error)?
                .get(name)
                .unwrap_or(&theirs.replicas);
        }
        let mut plan = {
            let image = link.node.image();
            let ours = image.topic(name).map(|it| it.partitions.len());
            let ours = ours.map(|partitions| (partitions, image.overrides(ResourceType::Topic, name)));
            topics::plan_topic_changes(&link.definition, &theirs, ours, cluster)?
        };
        if !plan.changes.is_empty() {
            let checkpoint = initial_checkpoint(link, (source, local), &theirs, previous_round_ms).await;
            plan.changes.extend(checkpoint.map_err(|it| it.to_string())?);
        }
        apply_plan(local, name, &plan)
            .await
            .map_err(|it| format!("this cluster: {it}"))?;
        has_settings.map(|()| plan.unsupported)
    };
    let each = stream::iter(wanted.iter().map(|(name, topic)| sync_topic(name, topic)));
    let outcomes: Vec<_> = each.buffered(CONCURRENCY).collect().await;

    let (mut active, mut unsupported) = (Vec::new(), BTreeMap::<String, Vec<&str>>::new());
    for ((name, topic), outcome) in wanted.into_iter().zip(outcomes) {
        let mut found = TopicComparison {
            partitions: topic.partitions.len(),
            ..TopicComparison::default()
        };
        let count = match outcome {
            Ok(_) => found.partitions,
            Err(_) => mirrored(name, topic).unwrap_or(0).min(found.partitions),
        };
        active.extend((0..count as i32).map(|index| (name.to_owned(), index)));
        match outcome {
            Ok(settings) => {
                settings
                    .into_iter()
                    .for_each(|it| unsupported.entry(it).or_default().push(name));
            }
            Err(problem) => found.problem = Some(problem),
        }
        result.topics.insert(name.to_owned(), found);
    }
    let message = |(setting, names): (&String, &Vec<&str>)| {
        format!("cannot set {setting} on this cluster: {}", abbreviate_list(names))
    };
    result.differences.extend(unsupported.iter().map(message));
    let image = link.node.image();
    let marked = topic_settings::topics_of(&image, &link.definition.name).map(|(name, _)| name);
    for name in marked
        .filter(|name| !result.topics.contains_key(*name))
        .collect::<Vec<_>>()
    {
        let problem = "deleted at the source, hidden from the link, or now excluded: delete it on this cluster, or promote with --force";
        result.topics.entry(name.to_owned()).or_default().problem = Some(problem.to_owned());
    }
    Ok(active)
}

/// `default.replication.factor`. A controller-only node that does not set it takes the brokers' value. If nobody sets it, it is 3
/// given enough brokers, as for other topics.
fn default_replicas(settings: &Settings, image: &Image, is_controller_only: bool) -> usize {
    const NAME: &str = "default.replication.factor";
    let inherits = is_controller_only && settings.origin(NAME) == Origin::Default;
    let of_brokers = topic_default(image, NAME).filter(|_| inherits);
    let brokers = image.replica_hosts().filter(|broker| broker.has_registered()).count();
    match of_brokers.and_then(|count| usize::try_from(count).ok()) {
        Some(count) => count,
        None if settings.origin(NAME) == Origin::Default && brokers >= 3 => 3,
        None => settings.count(NAME),
    }
}

/// Rejects a link from a cluster to itself. Compares addresses too, because an adopted cluster has its source's id.
fn reject_self_link(link: &Link, source: &MetadataResponse) -> Result<(), String> {
    let image = link.node.image();
    let mut ours = image.brokers().flat_map(|broker| &broker.endpoints);
    let is_theirs = |host: &str, port| {
        source
            .brokers
            .iter()
            .any(|it| it.host.as_str() == host && it.port == port)
    };
    match source.cluster_id.as_deref() == Some(image.cluster_id())
        && ours.any(|it| is_theirs(&it.host, i32::from(it.port)))
    {
        true => Err("the source is this same cluster: --bootstrap is the source, and -b is the destination".to_owned()),
        false => Ok(()),
    }
}

/// Each topic's replication factor, excluding replicas that a reassignment is removing.
async fn replication_factors(source: &Cluster) -> Result<BTreeMap<String, usize>, ClientError> {
    let topics = source.topics_with_target_replicas().await?.into_iter();
    Ok(topics
        .filter_map(|it| Some((it.name, it.partitions.first()?.replicas.len())))
        .collect())
}

/// Converts a topic's metadata. `settings` is left empty.
fn source_topic(name: &str, topic: &MetadataResponseTopic, cluster_id: &str) -> Result<SourceTopic, ClientError> {
    let Some(first) = topic.partitions.first().filter(|_| topic.error_code == 0) else {
        let code = Some(topic.error_code).filter(|code| *code != 0);
        return Err(ClientError::Refused {
            subject: format!("topic {name}"),
            code: code.map_or(ErrorCode::LEADER_NOT_AVAILABLE, ErrorCode),
            message: None,
        });
    };
    Ok(SourceTopic {
        name: name.to_owned(),
        origin: topic_settings::source_identity(cluster_id, topic.topic_id),
        partitions: topic.partitions.len(),
        replicas: first.replica_nodes.len(),
        settings: Vec::new(),
    })
}

async fn apply_plan(local: &Cluster, name: &str, plan: &Plan) -> Result<(), ClientError> {
    if let Some(topic) = &plan.create {
        local.create_topic(topic, false).await?;
    }
    let (topic, mut altered) = (Resource::topic(name), Ok(()));
    if !plan.changes.is_empty() {
        altered = local.alter_configs(&topic, &plan.changes, false).await;
    }
    if altered.as_ref().is_err_and(|it| it.code().is_some()) {
        for changes in topics::split_changes(&plan.changes) {
            // Ignore errors of the subsets: the caller gets the error of the combined change.
            _ = local.alter_configs(&topic, &changes, false).await;
        }
    }
    match plan.grow_to {
        Some(count) => altered.and(local.create_partitions(name, count, false).await),
        None => altered,
    }
}

/// Fetches the source's end offsets and then the local ones, omitting unavailable partitions. Records each topic's lag
/// in `result`.
pub(super) async fn end_offsets(
    mirrored: &[TopicPartition],
    (source, local): (&Cluster, &Cluster),
    result: &mut Comparison,
) -> Result<(Offsets, Offsets), String> {
    let queries: Vec<_> = mirrored.iter().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let ends_of = async |cluster: &Cluster| {
        let offsets = cluster
            .offsets_by_partition(&queries, IfDeleted::Fail)
            .await
            .map_err(|it| it.to_string())?;
        let known = offsets.into_iter().filter_map(|(at, end)| Some((at, end.ok()??)));
        Ok::<Offsets, String>(known.collect())
    };
    if queries.is_empty() {
        return Ok(Default::default());
    }
    let (theirs, ours) = (ends_of(source).await?, ends_of(local).await?);
    for of_topic in mirrored.chunk_by(|a, b| a.0 == b.0) {
        let add = |sum: i64, at| Some(sum.saturating_add((theirs.get(at)? - ours.get(at)?).max(0)));
        result.topics.entry(of_topic[0].0.clone()).or_default().lag = of_topic.iter().try_fold(0, add);
    }
    Ok((theirs, ours))
}
