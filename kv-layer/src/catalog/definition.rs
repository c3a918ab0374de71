//! Creates tables, and changes their settings and indexes, in the cluster metadata.

use model::{Error, Index, KeyFormat, Result, Values};
use node::config::topic::{self, TopicKind};
use node::config::{Origin, Settings, TopicConfig};
use node::metadata::Decision;
use node::metadata::decide::{
    self, ConfigBudget, ConfigRules, Context, InternalTopicSettings, MadeTopic, NewTopic, Refusal, RefusalKind,
    Registration, TopicIds, create_topic, is_table, register_broker,
};
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::quorum::topic_default;
use node::metadata::record::Record;
use node::metadata::topic_name::{TABLE_COMMITS_TOPIC, is_internal_topic};
use node::{Committed, Node};
use uuid::Uuid;

use crate::store::{
    INDEXES, KEYS, MAX_BYTES_TOGETHER, VALUES, check_change, check_list_indexes, check_partitions, check_settings,
    check_view_change, indexes_of, unavailable,
};
use crate::table::{DECISIONS, IS_THERE};

/// What a table's topic is given. Overwritten rows leave the disk when full segments are cleaned: with Kafka's segments a busy
/// counter would keep 2 GB.
const TABLE: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "uncompressed"),
    ("kv.enable", "true"),
    ("segment.bytes", "104857600"),
];

/// The most bytes of a decision: all rows of a transaction, and what stands beside them.
const DECISION_BYTES: usize = 2 * MAX_BYTES_TOGETHER;

/// The definition that a table gets if a write creates it. An existing table gets the indexes that it lacks.
#[derive(Debug, Clone)]
pub struct TableSpec {
    /// What its keys are.
    pub keys: KeyFormat,
    /// What its values are.
    pub values: Values,
    /// Its indexes.
    pub indexes: Vec<Index>,
    /// An existing one has had them from here, and may lack one on purpose.
    pub is_given: bool,
}

impl TableSpec {
    /// Without indexes, and with any keys.
    pub fn of(values: Values) -> Self {
        TableSpec {
            keys: KeyFormat::default(),
            values,
            indexes: Vec::new(),
            is_given: false,
        }
    }
}

/// What is made of a topic.
#[derive(Debug, Clone)]
pub enum Definition {
    /// It is a table, with these indexes among its own. One that does not exist is made.
    Define(TableSpec),
    /// It has other settings.
    Alter(Vec<(String, String)>),
    /// It lacks an index.
    DropIndex(Index),
}

const REPLICATION_FACTOR: &str = "default.replication.factor";
/// Nobody has said how many replicas topics get.
const NOT_SAID: i16 = 0;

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
                Origin::Default => NOT_SAID,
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

    /// Has this node, which decides on the metadata, change a topic. Whether that was as said: it had the index that is to go.
    pub(crate) async fn change(&self, node: &Node, topic: &str, change: &Definition) -> Result<bool> {
        match change {
            Definition::Define(made) => self.define(node, topic, made).await.map(|()| true),
            Definition::Alter(settings) => self.alter(node, topic, settings).await.map(|()| true),
            Definition::DropIndex(index) => self.drop_index(node, topic, index).await,
        }
    }

    /// Makes the topic as a table of one partition, and waits until it takes records. An existing one has to be a table. Either
    /// gets these indexes, beside those that it has. Of the cluster's own topics only [`TABLE_COMMITS_TOPIC`] is one.
    async fn define(&self, node: &Node, topic: &str, made: &TableSpec) -> Result<()> {
        let is_for_cluster = topic == TABLE_COMMITS_TOPIC && node.meta().place.is_some();
        if is_for_cluster {
            // That of a node that was alone has one replica, and nothing stands in it any more.
            let remove = |context: &Context<'_>| {
                let old = context.image.topic(topic).filter(|old| old.id != DECISIONS.topic_id);
                Ok(Vec::from_iter(old.map(|old| decide::delete_topic(old))))
            };
            self.propose(node, remove).await?;
        }
        self.propose(node, |context| decide(context, topic, made, is_for_cluster))
            .await
    }

    /// Gives a topic other settings, whether it is a table or not.
    async fn alter(&self, node: &Node, topic: &str, settings: &[(String, String)]) -> Result<()> {
        let decide = |context: &Context<'_>| {
            let mut overrides = context.image.overrides(ResourceType::Topic, topic).clone();
            overrides.extend(settings.iter().cloned());
            alter(
                context,
                topic,
                &overrides,
                settings.iter().map(|(name, _)| name.as_str()),
            )
        };
        self.propose(node, decide).await
    }

    /// Takes an index away; whether the topic had it.
    async fn drop_index(&self, node: &Node, topic: &str, index: &Index) -> Result<bool> {
        let mut had_it = false;
        let decide = |context: &Context<'_>| {
            let mut known = indexes_of(context.image, topic);
            let before = known.len();
            known.retain(|known| known != index);
            had_it = known.len() < before;
            let mut overrides = context.image.overrides(ResourceType::Topic, topic).clone();
            match known.is_empty() {
                true => overrides.remove(INDEXES),
                false => overrides.insert(INDEXES.to_owned(), Index::text(&known)),
            };
            alter(context, topic, &overrides, [INDEXES].into_iter())
        };
        self.propose(node, decide).await?;
        Ok(had_it)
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
            // The lead of the metadata is just beginning, or being handed over.
            node::MetadataError::Append(consensus::AppendError::NotReady) if node.meta().place.is_some() => {
                Error::Elsewhere(error.to_string())
            }
            error => unavailable(error),
        })?;
        proposal.response.map_err(|it| Error::invalid(it.message))?;
        // Somebody else may have made it just now.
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

    /// The most bytes of a record in a topic, whether that exists or not.
    pub(crate) fn most_bytes(&self, image: &Image, topic: &str) -> usize {
        let overrides = image.overrides(ResourceType::Topic, topic);
        let config = TopicConfig::resolve(&self.settings, overrides, TopicKind::User);
        usize::try_from(config.max_message_bytes).unwrap_or_default()
    }
}

/// `is_for_cluster`: it is the topic for the decisions of several nodes.
fn decide(context: &Context<'_>, topic: &str, made: &TableSpec, is_for_cluster: bool) -> Result<Vec<Record>, Refusal> {
    if let Some(index) = made.indexes.iter().find(|index| index.is_text() && !IS_THERE) {
        let message = format!("index {index} needs the `text` feature of the weir crate: enable it in Cargo.toml");
        return Err(Refusal::new(RefusalKind::Config, message));
    }
    match context.image.topic(topic) {
        _ if is_internal_topic(topic) && topic != TABLE_COMMITS_TOPIC => Err(own_topic(topic)),
        None => create(context, topic, made, is_for_cluster),
        Some(_) if is_table(context.image, topic) && made.is_given => Ok(Vec::new()),
        Some(_) if is_table(context.image, topic) => add_indexes(context, topic, &made.indexes),
        Some(_) => Err(no_table(topic)),
    }
}

/// The records that give a topic these settings in place of its own. `changed`: the names of those that may be others.
fn alter<'a>(
    context: &Context<'_>,
    topic: &str,
    overrides: &Overrides,
    changed: impl Iterator<Item = &'a str>,
) -> Result<Vec<Record>, Refusal> {
    if is_internal_topic(topic) {
        return Err(own_topic(topic));
    }
    check_list_indexes(context.image, overrides)?;
    let mut room = ConfigBudget::new(context);
    decide::configure(context, &mut room, ResourceType::Topic, topic, overrides, changed)
}

fn create(context: &Context<'_>, topic: &str, made: &TableSpec, is_for_cluster: bool) -> Result<Vec<Record>, Refusal> {
    let mut configs: Overrides = TABLE.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    if made.keys != KeyFormat::default() {
        configs.insert(KEYS.to_owned(), made.keys.to_string());
    }
    if made.values != Values::default() {
        configs.insert(VALUES.to_owned(), made.values.to_string());
    }
    if !made.indexes.is_empty() {
        configs.insert(INDEXES.to_owned(), Index::text(&made.indexes));
    }
    if topic == TABLE_COMMITS_TOPIC {
        configs.insert("max.message.bytes".to_owned(), DECISION_BYTES.to_string());
    }
    check_list_indexes(context.image, &configs)?;
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(1),
        replicas: Some(replicas(context, is_for_cluster)),
        configs,
        ..NewTopic::default()
    };
    let existing = decide::assignment::limited_partitions(context.image);
    let mut random = || {
        if is_for_cluster {
            DECISIONS.topic_id
        } else {
            Uuid::new_v4()
        }
    };
    let mut ids = TopicIds::new(context.image, &mut random);
    let made = create_topic(context, &new, existing, &mut ConfigBudget::new(context), &mut ids);
    made.map(|MadeTopic { records, .. }| records)
}

/// As many as other topics get, as far as there are nodes.
fn replicas(context: &Context<'_>, is_for_cluster: bool) -> i16 {
    let nodes = context
        .image
        .replica_hosts()
        .filter(|broker| broker.has_registered())
        .count();
    let nodes = i16::try_from(nodes).unwrap_or(i16::MAX).max(1);
    match default_replicas(context) {
        // Any one node may be lost then.
        NOT_SAID if nodes >= 3 => 3,
        // All tables depend on it.
        wanted if is_for_cluster && nodes >= 3 => wanted.clamp(3, nodes),
        wanted => wanted.clamp(1, nodes),
    }
}

/// `default.replication.factor`. A controller-only node that does not set it takes the brokers' value.
fn default_replicas(context: &Context<'_>) -> i16 {
    match context.settings.default_replication_factor {
        NOT_SAID if !context.image.hosts_replicas(context.settings.node_id) => {
            let of_brokers = topic_default(context.image, REPLICATION_FACTOR);
            of_brokers
                .and_then(|count| i16::try_from(count).ok())
                .unwrap_or(NOT_SAID)
        }
        own => own,
    }
}

fn add_indexes(context: &Context<'_>, topic: &str, indexes: &[Index]) -> Result<Vec<Record>, Refusal> {
    let mut known = indexes_of(context.image, topic);
    let missing: Vec<_> = indexes.iter().filter(|index| !known.contains(index)).cloned().collect();
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    known.extend(missing);
    let mut overrides = context.image.overrides(ResourceType::Topic, topic).clone();
    overrides.insert(INDEXES.to_owned(), Index::text(&known));
    alter(context, topic, &overrides, [INDEXES].into_iter())
}

impl ConfigRules for TableAdmin {
    fn validate(&self, _: ResourceType, name: &str, overrides: &Overrides, current: &Overrides) -> Result<(), Refusal> {
        check_view_change(current, overrides)?;
        check_change(current, overrides)?;
        topic::validate(&self.settings, overrides)
            .map_err(|error| Refusal::new(RefusalKind::Config, error.to_string()))?;
        node::config::check_tiering(&self.settings, name, overrides, current)?;
        check_settings(overrides)
    }

    fn validate_partitions(&self, overrides: &Overrides, partitions: usize) -> Result<(), Refusal> {
        check_partitions(overrides, partitions)
    }

    fn wants_tie_breakers(&self) -> bool {
        self.settings.bool("weir.tie.breakers.enable")
    }
}

pub(crate) fn own_topic(topic: &str) -> Refusal {
    let message = format!("topic '{topic}' is internal and cannot be a table: choose another name");
    Refusal::new(RefusalKind::Config, message)
}

pub(crate) fn no_table(topic: &str) -> Refusal {
    let message = format!(
        "topic '{topic}' is not a table: set cleanup.policy=compact and kv.enable=true on it (compaction then deletes all but the \
         latest record of each key), or choose another name"
    );
    Refusal::new(RefusalKind::Config, message)
}

/// Puts a node that serves no clients into its own metadata, unless a broker has done so: topics lie on nodes that are known.
pub fn register_alone(node: &Node) -> Result<()> {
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
