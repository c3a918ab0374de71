//! Creates tables, and changes their settings and indexes, in the cluster metadata.

use model::{Error, Index, KeyFormat, Result, Values};
use node::metadata::Decision;
use node::metadata::decide::{
    self, ConfigBudget, ConfigRules, Context, InternalTopicSettings, NewTopic, Refusal, RefusalKind, Registration,
    TopicIds, ValidatedTopic, create_topic, is_table, register_broker,
};
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::quorum::topic_default;
use node::metadata::record::Record;
use node::metadata::topic_name::{TABLE_COMMITS_TOPIC, is_internal_topic};
use node::{Committed, Node};
use uuid::Uuid;
use weir_settings::topic::{self, TopicKind};
use weir_settings::{Origin, Settings, TopicConfig};

use crate::store::{
    INDEXES_SETTING, KEY_FORMAT_SETTING, MAX_BYTES_TOGETHER, VALUE_FORMAT_SETTING, check_change, check_settings,
    check_view_change, indexes_of, unavailable,
};
use crate::table::{DECISION_LOG_PARTITION, TEXT_ENABLED};

/// The settings of a new table's topic. Only sealed segments are compacted, so with Kafka's default segment size one
/// frequently updated row would occupy 2 GB.
const TABLE_SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "uncompressed"),
    ("kv.enable", "true"),
    ("segment.bytes", "104857600"),
];

/// The maximum size of a commit decision: all rows of a transaction, plus overhead.
const MAX_DECISION_BYTES: usize = 2 * MAX_BYTES_TOGETHER;

/// The definition that a table gets if a write creates it. An existing table gets the indexes that it lacks.
#[derive(Debug, Clone)]
pub struct TableSpec {
    pub keys: KeyFormat,
    pub values: Values,
    pub indexes: Vec<Index>,
    /// Whether the caller has created `indexes` before. If so, they are not added again, since one may have been
    /// dropped on purpose.
    pub is_given: bool,
}

impl TableSpec {
    /// A table with the default key format and no indexes.
    pub fn of(values: Values) -> Self {
        TableSpec {
            keys: KeyFormat::default(),
            values,
            indexes: Vec::new(),
            is_given: false,
        }
    }
}

/// A change to a table's definition.
#[derive(Debug, Clone)]
pub enum Definition {
    /// Creates the table if it does not exist, and adds missing indexes.
    Define(TableSpec),
    /// Sets these topic settings.
    Alter(Vec<(String, String)>),
    DropIndex(Index),
}

impl Definition {
    /// The indexes that the change asks for.
    pub(crate) fn indexes(&self) -> Vec<Index> {
        match self {
            Definition::Define(spec) if !spec.is_given => spec.indexes.clone(),
            Definition::Alter(settings) => {
                let list = settings.iter().rfind(|(name, _)| name == INDEXES_SETTING);
                list.and_then(|(_, list)| Index::list(list).ok()).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }
}

const REPLICATION_FACTOR: &str = "default.replication.factor";
/// `default.replication.factor` is not set.
const UNSET_REPLICATION_FACTOR: i16 = 0;

/// Creates and alters topics by the same rules as a broker.
pub(crate) struct TableAdmin {
    settings: Settings,
    decide: decide::Settings,
}

impl TableAdmin {
    pub(crate) fn new(node_id: i32, settings: Settings) -> Self {
        let internal = InternalTopicSettings {
            num_partitions: 1,
            replication_factor: 1,
            segment_bytes: 1 << 20,
        };
        let decide = decide::Settings {
            node_id,
            num_partitions: 1,
            default_replication_factor: match settings.origin(REPLICATION_FACTOR) {
                Origin::Default => UNSET_REPLICATION_FACTOR,
                _ => i16::try_from(settings.int(REPLICATION_FACTOR)).unwrap_or(1),
            },
            delete_topic_enable: true,
            max_partitions: settings.count("weir.max.partitions"),
            max_config_bytes: settings.memory(storage::memory::Budget::Configs),
            max_client_metrics_subscriptions: 0,
            offsets_topic: internal,
            transaction_topic: internal,
            transaction_topic_min_isr: 1,
            share_topic: internal,
            share_topic_min_isr: 1,
        };
        TableAdmin { settings, decide }
    }

    /// Changes a topic on this node, which must be the controller. Returns `false` if an index to drop did not exist.
    pub(crate) async fn apply_definition(&self, node: &Node, topic: &str, change: &Definition) -> Result<bool> {
        match change {
            Definition::Define(spec) => self.define(node, topic, spec).await.map(|()| true),
            Definition::Alter(settings) => self.alter(node, topic, settings).await.map(|()| true),
            Definition::DropIndex(index) => self.drop_index(node, topic, index).await,
        }
    }

    /// Creates a table with one partition and waits until it accepts records. An existing topic must be a table, and
    /// gets the missing indexes. [`TABLE_COMMITS_TOPIC`] is the only internal topic that is allowed.
    async fn define(&self, node: &Node, topic: &str, spec: &TableSpec) -> Result<()> {
        let is_for_cluster = topic == TABLE_COMMITS_TOPIC && node.meta().place.is_some();
        if is_for_cluster {
            // Delete the decision log of a former single broker. It has only one replica, and is empty by now.
            let remove = |context: &Context<'_>| {
                let old = context
                    .image
                    .topic(topic)
                    .filter(|old| old.id != DECISION_LOG_PARTITION.topic_id);
                Ok(Vec::from_iter(old.map(|old| decide::delete_topic(old))))
            };
            self.propose(node, remove).await?;
        }
        self.propose(node, |context| {
            records_to_define_table(context, topic, spec, is_for_cluster)
        })
        .await
    }

    /// Changes the settings of a topic, which need not be a table.
    async fn alter(&self, node: &Node, topic: &str, settings: &[(String, String)]) -> Result<()> {
        let decide = |context: &Context<'_>| {
            let mut overrides = context.image.overrides(ResourceType::Topic, topic).clone();
            overrides.extend(settings.iter().cloned());
            records_to_alter_settings(
                context,
                topic,
                &overrides,
                settings.iter().map(|(name, _)| name.as_str()),
            )
        };
        self.propose(node, decide).await
    }

    /// Returns whether the index existed.
    async fn drop_index(&self, node: &Node, topic: &str, index: &Index) -> Result<bool> {
        let mut existed = false;
        let decide = |context: &Context<'_>| {
            let mut known = indexes_of(context.image, topic);
            let before = known.len();
            known.retain(|known| known != index);
            existed = known.len() < before;
            records_to_set_indexes(context, topic, &known)
        };
        self.propose(node, decide).await?;
        Ok(existed)
    }

    /// Changes the metadata, and waits until that has been applied.
    async fn propose(
        &self,
        node: &Node,
        mut decide: impl FnMut(&Context<'_>) -> Result<Vec<Record>, Refusal>,
    ) -> Result<()> {
        let proposal = node.propose(|image| {
            let context = Context {
                image,
                settings: &self.decide,
                rules: self,
            };
            let (records, response) = match decide(&context) {
                Ok(records) => (records, Ok(())),
                Err(refusal) => (Vec::new(), Err(refusal)),
            };
            Decision { records, response }
        });
        let proposal = proposal.map_err(|error| match error {
            // The controller was just elected, or is transferring its leadership.
            node::MetadataError::Append(consensus::AppendError::NotReady) if node.meta().place.is_some() => {
                Error::Elsewhere(error.to_string())
            }
            error => unavailable(error),
        })?;
        proposal.response.map_err(|it| Error::invalid(it.message))?;
        // Wait even if nothing was proposed: a concurrent request may have just made the same change.
        let metadata = node.metadata_partition();
        let end = proposal.end.unwrap_or_else(|| metadata.end());
        let is_committed = metadata.committed(end).await == Ok(Committed::Yes);
        if !is_committed || node.applied().wait_for(|applied| *applied >= end.offset).await.is_err() {
            return Err(Error::Unavailable(
                "cannot commit the metadata change: see the server log".to_owned(),
            ));
        }
        Ok(())
    }

    /// The maximum record size of a topic, which need not exist yet.
    pub(crate) fn max_record_bytes(&self, image: &Image, topic: &str) -> usize {
        let overrides = image.overrides(ResourceType::Topic, topic);
        let config = TopicConfig::resolve(&self.settings, overrides, TopicKind::User);
        usize::try_from(config.max_message_bytes).unwrap_or_default()
    }
}

/// The metadata records that define a table. `is_for_cluster` is set for the cluster's decision log.
fn records_to_define_table(
    context: &Context<'_>,
    topic: &str,
    spec: &TableSpec,
    is_for_cluster: bool,
) -> Result<Vec<Record>, Refusal> {
    if let Some(index) = spec.indexes.iter().find(|index| index.is_text() && !TEXT_ENABLED) {
        let message = format!("index {index} needs the `text` feature of the weir crate: enable it in Cargo.toml");
        return Err(Refusal::new(RefusalKind::Config, message));
    }
    match context.image.topic(topic) {
        _ if is_internal_topic(topic) && topic != TABLE_COMMITS_TOPIC => Err(internal_topic_error(topic)),
        None => records_to_create_table(context, topic, spec, is_for_cluster),
        Some(_) if is_table(context.image, topic) && spec.is_given => Ok(Vec::new()),
        Some(_) if is_table(context.image, topic) => records_to_add_indexes(context, topic, &spec.indexes),
        Some(_) => Err(not_a_table(topic)),
    }
}

/// The metadata records that replace a topic's settings with `overrides`. `changed` names the settings that may differ.
fn records_to_alter_settings<'a>(
    context: &Context<'_>,
    topic: &str,
    overrides: &Overrides,
    changed: impl Iterator<Item = &'a str>,
) -> Result<Vec<Record>, Refusal> {
    if is_internal_topic(topic) {
        return Err(internal_topic_error(topic));
    }
    let mut budget = ConfigBudget::new(context);
    decide::configure(context, &mut budget, ResourceType::Topic, topic, overrides, changed)
}

fn records_to_create_table(
    context: &Context<'_>,
    topic: &str,
    made: &TableSpec,
    is_for_cluster: bool,
) -> Result<Vec<Record>, Refusal> {
    let mut configs: Overrides = TABLE_SETTINGS
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    if made.keys != KeyFormat::default() {
        configs.insert(KEY_FORMAT_SETTING.to_owned(), made.keys.to_string());
    }
    if made.values != Values::default() {
        configs.insert(VALUE_FORMAT_SETTING.to_owned(), made.values.to_string());
    }
    if !made.indexes.is_empty() {
        configs.insert(INDEXES_SETTING.to_owned(), Index::text(&made.indexes));
    }
    if topic == TABLE_COMMITS_TOPIC {
        configs.insert("max.message.bytes".to_owned(), MAX_DECISION_BYTES.to_string());
    }
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(1),
        replicas: Some(replication_factor(context, is_for_cluster)),
        configs,
        ..NewTopic::default()
    };
    let existing = decide::assignment::limited_partitions(context.image);
    let mut random = || {
        if is_for_cluster {
            DECISION_LOG_PARTITION.topic_id
        } else {
            Uuid::new_v4()
        }
    };
    let mut ids = TopicIds::new(context.image, &mut random);
    let made = create_topic(context, &new, existing, &mut ConfigBudget::new(context), &mut ids);
    made.map(|ValidatedTopic { records, .. }| records)
}

/// The replication factor of a new table: the default for topics, limited by the number of nodes.
fn replication_factor(context: &Context<'_>, is_for_cluster: bool) -> i16 {
    let nodes = context
        .image
        .replica_hosts()
        .filter(|broker| broker.has_registered())
        .count();
    let nodes = i16::try_from(nodes).unwrap_or(i16::MAX).max(1);
    match default_replicas(context) {
        // Tolerates the loss of any one node.
        UNSET_REPLICATION_FACTOR if nodes >= 3 => 3,
        // All tables depend on the decision log.
        wanted if is_for_cluster && nodes >= 3 => wanted.clamp(3, nodes),
        wanted => wanted.clamp(1, nodes),
    }
}

/// `default.replication.factor`. A controller-only node that does not set it takes the brokers' value.
fn default_replicas(context: &Context<'_>) -> i16 {
    match context.settings.default_replication_factor {
        UNSET_REPLICATION_FACTOR if !context.image.hosts_replicas(context.settings.node_id) => {
            let of_brokers = topic_default(context.image, REPLICATION_FACTOR);
            of_brokers
                .and_then(|count| i16::try_from(count).ok())
                .unwrap_or(UNSET_REPLICATION_FACTOR)
        }
        own => own,
    }
}

fn records_to_add_indexes(context: &Context<'_>, topic: &str, indexes: &[Index]) -> Result<Vec<Record>, Refusal> {
    let mut known = indexes_of(context.image, topic);
    let missing: Vec<_> = indexes.iter().filter(|index| !known.contains(index)).cloned().collect();
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    known.extend(missing);
    records_to_set_indexes(context, topic, &known)
}

fn records_to_set_indexes(context: &Context<'_>, topic: &str, indexes: &[Index]) -> Result<Vec<Record>, Refusal> {
    let mut overrides = context.image.overrides(ResourceType::Topic, topic).clone();
    match indexes.is_empty() {
        true => overrides.remove(INDEXES_SETTING),
        false => overrides.insert(INDEXES_SETTING.to_owned(), Index::text(indexes)),
    };
    records_to_alter_settings(context, topic, &overrides, [INDEXES_SETTING].into_iter())
}

impl ConfigRules for TableAdmin {
    fn validate(&self, _: ResourceType, name: &str, overrides: &Overrides, current: &Overrides) -> Result<(), Refusal> {
        check_view_change(current, overrides)?;
        check_change(current, overrides)?;
        topic::validate(&self.settings, overrides)
            .map_err(|error| Refusal::new(RefusalKind::Config, error.to_string()))?;
        weir_settings::check_tiering(&self.settings, name, overrides, current)?;
        check_settings(overrides)
    }

    fn wants_tie_breakers(&self) -> bool {
        self.settings.bool("weir.tie.breakers.enable")
    }
}

pub(crate) fn internal_topic_error(topic: &str) -> Refusal {
    let message = format!("topic '{topic}' is internal and cannot be a table: choose another name");
    Refusal::new(RefusalKind::Config, message)
}

pub(crate) fn not_a_table(topic: &str) -> Refusal {
    let message = format!(
        "topic '{topic}' is not a table: set cleanup.policy=compact and kv.enable=true on it (compaction then deletes all but the \
         latest record of each key), or choose another name"
    );
    Refusal::new(RefusalKind::Config, message)
}

/// Registers an embedded node in its own metadata, unless a broker has. Only registered nodes get replicas.
pub fn register_standalone(node: &Node) -> Result<()> {
    let registration = Registration {
        node_id: node.meta().node_id,
        incarnation_id: Uuid::new_v4(),
        endpoints: Vec::new(),
        rack: None,
    };
    let proposal = node.propose(|image| match image.broker(registration.node_id) {
        Some(known) => Decision::without_records(known.epoch),
        None => register_broker(image, &registration),
    });
    proposal.map(drop).map_err(unavailable)
}
