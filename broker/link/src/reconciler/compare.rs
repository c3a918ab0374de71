//! Compares the topics of both clusters: applies [`topics::plan`] and measures each mirror's lag.

use std::collections::BTreeMap;

use client::admin::{OffsetSpec, Resource, TopicPartition};
use client::{ClientError, Cluster, Effect, ErrorCode};
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use node::config::{Origin, Settings};
use node::metadata::image::{Image, ResourceType};
use node::metadata::quorum::topic_default;

use super::AT_ONCE;
use super::groups::Offsets;
use super::topics::{self, LocalCluster, Plan, SourceTopic};
use crate::links::Link;
use crate::report::{Survey, TopicSurvey, reports};
use crate::status::some_of;
use crate::topic_settings;

/// Makes the link's topics as the source has them. Answers the partitions that are followed.
pub(super) async fn topics(
    link: &Link,
    (source, here): (&Cluster, &Cluster),
    may_add: bool,
    survey: &mut Survey,
) -> Result<Vec<TopicPartition>, String> {
    let all = async || source.metadata(None, false).await;
    let answer = source.retry(Effect::None, all).await.map_err(|it| it.to_string())?;
    check_is_other(link, &answer)?;
    let (settings, cluster_id) = (link.home.settings(), answer.cluster_id.as_deref().unwrap_or_default());
    let has_unproven = topic_settings::topics_of(&link.node.image(), &link.definition.name)
        .any(|(_, it)| topic_settings::is_unproven(it));
    let reports = match has_unproven {
        true => reports(here, &link.definition.name).await.unwrap_or_default(),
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
    let wanted = answer
        .topics
        .iter()
        .filter_map(|it| Some((it.name.as_ref()?.as_str(), it)));
    let wanted: Vec<_> = wanted.filter(|(name, _)| link.definition.has_topic(name)).collect();
    // Only a new mirror needs the source's replication factor.
    let has_new = wanted.iter().any(|(name, _)| link.node.image().topic(name).is_none());
    let factors = match has_new {
        true => replication_factors(source).await,
        false => Ok(BTreeMap::new()),
    };
    // The partition count of a topic that is a mirror already.
    let mirrored = |name: &str, topic: &MetadataResponseTopic| {
        let (image, origin) = (link.node.image(), topic_settings::origin(cluster_id, topic.topic_id));
        let is_mirror = topic_settings::is_mirror(
            image.overrides(ResourceType::Topic, name),
            &link.definition.name,
            &origin,
        );
        image.topic(name).filter(|_| is_mirror).map(|it| it.partitions.len())
    };
    let of_source = |error: &ClientError| format!("source: {error}");
    let follow = async |name: &str, topic: &MetadataResponseTopic| {
        let mut theirs = described(name, topic, cluster_id).map_err(|it| of_source(&it))?;
        // Asked once: a source that has gone is not waited for with each topic.
        let settings = async { source.any().await?.configs(&Resource::topic(name), false).await };
        let has_settings = settings
            .await
            .map(|it| theirs.settings = it)
            .map_err(|it| of_source(&it));
        if mirrored(name, topic).is_none() {
            has_settings.clone()?;
            may_add.then_some(()).ok_or("waiting for the source's ACLs")?;
            theirs.replicas = *factors
                .as_ref()
                .map_err(of_source)?
                .get(name)
                .unwrap_or(&theirs.replicas);
        }
        let plan = {
            let image = link.node.image();
            let ours = image.topic(name).map(|it| it.partitions.len());
            let ours = ours.map(|partitions| (partitions, image.overrides(ResourceType::Topic, name)));
            topics::plan(&link.definition, &theirs, ours, cluster)?
        };
        carry_out(here, name, &plan)
            .await
            .map_err(|it| format!("this cluster: {it}"))?;
        has_settings.map(|()| plan.left_out)
    };
    let each = stream::iter(wanted.iter().map(|(name, topic)| follow(name, topic)));
    let outcomes: Vec<_> = each.buffered(AT_ONCE).collect().await;

    let (mut followed, mut left_out) = (Vec::new(), BTreeMap::<String, Vec<&str>>::new());
    for ((name, topic), outcome) in wanted.into_iter().zip(outcomes) {
        let mut found = TopicSurvey {
            partitions: topic.partitions.len(),
            ..TopicSurvey::default()
        };
        let count = match outcome {
            Ok(_) => found.partitions,
            Err(_) => mirrored(name, topic).unwrap_or(0).min(found.partitions),
        };
        followed.extend((0..count as i32).map(|index| (name.to_owned(), index)));
        match outcome {
            Ok(settings) => {
                settings
                    .into_iter()
                    .for_each(|it| left_out.entry(it).or_default().push(name));
            }
            Err(problem) => found.problem = Some(problem),
        }
        survey.topics.insert(name.to_owned(), found);
    }
    let said =
        |(setting, names): (&String, &Vec<&str>)| format!("cannot set {setting} on this cluster: {}", some_of(names));
    survey.differences.extend(left_out.iter().map(said));
    let image = link.node.image();
    let marked = topic_settings::topics_of(&image, &link.definition.name).map(|(name, _)| name);
    for name in marked
        .filter(|name| !survey.topics.contains_key(*name))
        .collect::<Vec<_>>()
    {
        let problem = "deleted at the source, hidden from the link, or now excluded: delete it on this cluster, or promote with --force";
        survey.topics.entry(name.to_owned()).or_default().problem = Some(problem.to_owned());
    }
    Ok(followed)
}

/// `default.replication.factor`. A controller-only node that does not set it takes the brokers' value.
fn default_replicas(settings: &Settings, image: &Image, is_controller_only: bool) -> usize {
    const NAME: &str = "default.replication.factor";
    let inherits = is_controller_only && settings.origin(NAME) == Origin::Default;
    let of_brokers = topic_default(image, NAME).filter(|_| inherits);
    (of_brokers.and_then(|count| usize::try_from(count).ok())).unwrap_or_else(|| settings.count(NAME))
}

/// One that was adopted or restored has its source's id, but other addresses.
fn check_is_other(link: &Link, source: &MetadataResponse) -> Result<(), String> {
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

/// By topic, without the replicas that a reassignment is removing.
async fn replication_factors(source: &Cluster) -> Result<BTreeMap<String, usize>, ClientError> {
    let topics = source.topics_with_target_replicas().await?.into_iter();
    Ok(topics
        .filter_map(|it| Some((it.name, it.partitions.first()?.replicas.len())))
        .collect())
}

/// The topic without its settings.
fn described(name: &str, topic: &MetadataResponseTopic, cluster_id: &str) -> Result<SourceTopic, ClientError> {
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
        origin: topic_settings::origin(cluster_id, topic.topic_id),
        partitions: topic.partitions.len(),
        replicas: first.replica_nodes.len(),
        settings: Vec::new(),
    })
}

async fn carry_out(here: &Cluster, name: &str, plan: &Plan) -> Result<(), ClientError> {
    if let Some(topic) = &plan.create {
        here.create_topic(topic, false).await?;
    }
    let (topic, mut altered) = (Resource::topic(name), Ok(()));
    if !plan.changes.is_empty() {
        altered = here.alter_configs(&topic, &plan.changes, false).await;
    }
    if altered.as_ref().is_err_and(|it| it.code().is_some()) {
        for changes in topics::independent(&plan.changes) {
            // The first refusal is reported.
            _ = here.alter_configs(&topic, &changes, false).await;
        }
    }
    match plan.grow_to {
        Some(count) => altered.and(here.create_partitions(name, count, false).await),
        None => altered,
    }
}

/// The ends of these partitions at the source, then here, as far as they are told. The survey gets the lags.
pub(super) async fn ends(
    followed: &[TopicPartition],
    (source, here): (&Cluster, &Cluster),
    survey: &mut Survey,
) -> Result<(Offsets, Offsets), String> {
    let asked: Vec<_> = followed.iter().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let ends_of = async |cluster: &Cluster| {
        let told = cluster.offsets_at_hand(&asked).await.map_err(|it| it.to_string())?;
        let known = told.into_iter().filter_map(|(at, end)| Some((at, end.ok()??)));
        Ok::<Offsets, String>(known.collect())
    };
    if asked.is_empty() {
        return Ok(Default::default());
    }
    let (theirs, ours) = (ends_of(source).await?, ends_of(here).await?);
    for of_topic in followed.chunk_by(|a, b| a.0 == b.0) {
        let add = |sum: i64, at| Some(sum.saturating_add((theirs.get(at)? - ours.get(at)?).max(0)));
        survey.topics.entry(of_topic[0].0.clone()).or_default().lag = of_topic.iter().try_fold(0, add);
    }
    Ok((theirs, ours))
}
