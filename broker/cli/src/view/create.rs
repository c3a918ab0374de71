//! `weir view create`: creates a table whose setting `weir.view` holds the definition.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use clap_complete::ArgValueCompleter;
use client::admin::{NewTopic, Resource};
use client::{Cluster, ErrorCode};
use model::columns::{self, Columns};
use model::{Index, KeyFormat};
use node::topic_id;
use serde::Serialize;
use weir_view::{Declaration, Definition, Envelope, Format, OnError, SETTING};

use super::parse_duration_ms;
use super::sample::SourceSample;
use crate::cluster_args::{ClientArgs, existing_topic, setting_in, topic_setting};
use crate::confirm::warn;
use crate::dynamic_completion;
use crate::error::{ToolError, bail, explain};
use crate::name_value::NameValue;
use crate::output::{Cell, Page, Report};

const NOT_AUTHORIZED: ErrorCode = ErrorCode(29);
/// The settings of a view, unless `--config` overrides them.
const DEFAULT_VIEW_SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "uncompressed"),
    ("kv.enable", "true"),
    ("segment.bytes", "104857600"),
];

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// View name
    #[arg(value_name = "VIEW")]
    name: String,
    /// Source topic
    #[arg(long, value_name = "TOPIC", add = ArgValueCompleter::new(dynamic_completion::topics))]
    from: String,
    /// Format of the source's values: JSON objects, values with a registered schema, or opaque bytes [default: the source's kv.value,
    /// or what a sample of its records has]
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "schema", "bytes"])]
    format: Option<String>,
    /// Remove Kafka Connect's envelope, or apply Debezium change events
    #[arg(long, value_name = "ENVELOPE", value_parser = ["connect", "debezium"])]
    unwrap: Option<String>,
    /// Each record replaces the previous one with its key, so aggregates and --key retract that one [default: for a compacted
    /// source, with --unwrap debezium, and if a sample has flattened change events]
    #[arg(long)]
    upsert: bool,
    /// Store the rows that --where excludes, so that they keep values that Debezium does not repeat; implies --upsert
    #[arg(long, requires = "condition")]
    keep_filtered: bool,
    /// Types of the source's fields, such as "id bigint, total numeric(12,2)" [default: from its schemas or its kv.columns]
    #[arg(long, value_name = "COLUMNS")]
    columns: Option<Columns>,
    /// Key the rows by this field of the value, not by the record's key; may be repeated
    #[arg(long, value_name = "FIELD")]
    key: Vec<String>,
    /// Key type: string, int, uuid, time, a composite such as string/int, integer or long (as Kafka's serializers write them), or
    /// bytes [default: the source's kv.key if the view keeps its keys, or bytes]
    #[arg(long, value_name = "TYPE")]
    key_type: Option<KeyFormat>,
    /// Only records that meet this condition; in a latest-value view, any other deletes its key's row
    #[arg(long = "where", value_name = "CONDITION")]
    condition: Option<String>,
    /// Secondary index, such as city+age or body:text; may be repeated
    #[arg(long = "index", value_name = "INDEX")]
    indexes: Vec<Index>,
    /// What an invalid record does: it stops the view, or it is counted and skipped [default: stop]
    #[arg(long, value_name = "ACTION", value_parser = ["skip", "stop"])]
    on_error: Option<String>,
    /// Count records by this field; may be repeated
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    group_by: Vec<String>,
    /// Add up this field, as sum_FIELD; may be repeated
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    sum: Vec<String>,
    /// Average this field, as avg_FIELD; may be repeated
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    avg: Vec<String>,
    /// Keep this field's smallest value, as min_FIELD; may be repeated
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    min: Vec<String>,
    /// Keep this field's largest value, as max_FIELD; may be repeated
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    max: Vec<String>,
    /// Length of tumbling windows, such as 1m
    #[arg(long, value_name = "TIME", value_parser = parse_duration_ms, help_heading = "Aggregates")]
    window: Option<i64>,
    /// Delete a window this long after its end, such as 7d [default: never]
    #[arg(long, value_name = "TIME", value_parser = parse_duration_ms, help_heading = "Aggregates")]
    retain: Option<i64>,
    /// Field with the event time: ISO 8601, or seconds, ms, µs or ns since 1970 [default: the record's timestamp]
    #[arg(long, value_name = "FIELD", help_heading = "Aggregates")]
    time_field: Option<String>,
    /// Number of partitions [default: one per broker, at most as many as the source has; one if the view retracts]
    #[arg(long, short = 'p', value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas per partition [default: the source's]
    #[arg(long, short = 'r', value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic setting of the view; may be repeated
    #[arg(long = "config", short = 'c', value_name = "NAME=VALUE")]
    configs: Vec<NameValue>,
    /// Succeed without changes if a view with this definition exists
    #[arg(long)]
    if_not_exists: bool,
    /// Only validate the request, and try it on a sample
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct CreateReport {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    definition: Definition,
    outcome: &'static str,
}

/// The view to create.
struct Plan {
    topic: NewTopic,
    definition: Definition,
    /// The definition without what was detected in the sample.
    requested: Definition,
}

impl Report for CreateReport {
    fn draw(&self, page: &mut Page) {
        page.fields([
            ("View", Cell::strong(&self.name)),
            ("Source", Cell::plain(&self.definition.source)),
            ("Partitions", Cell::or_dash(self.partitions)),
            ("Replicas", Cell::or_dash(self.replication_factor)),
            ("Outcome", Cell::good(self.outcome)),
        ]);
    }
}

pub(super) async fn run(args: &CreateArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    let Plan {
        mut topic,
        mut definition,
        requested,
    } = args.plan(&cluster).await?;
    let outcome = match cluster.create_topic(&topic, args.dry_run).await {
        Ok(_) if args.dry_run => "would be created",
        Ok(_) => {
            // Ignore a timeout: the view exists, and readers will wait for its leaders.
            let _ = cluster
                .await_leaders(&args.name, topic.partitions.unwrap_or(1) as usize)
                .await;
            "created"
        }
        Err(problem) if args.if_not_exists && problem.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
            let existing = topic_setting(&cluster, &args.name, SETTING).await?;
            // The options of version 2 are compared separately, because the source can imply them.
            let without_options = |definition: &Definition| Definition {
                is_upsert: false,
                keeps_filtered_rows: false,
                columns: None,
                ..definition.clone()
            };
            let is_same = |existing: &Definition| {
                let upgraded = Definition {
                    version: requested.version,
                    on_error: args.on_error.as_ref().map_or(requested.on_error, |_| existing.on_error),
                    ..without_options(existing)
                };
                (upgraded == requested || upgraded == without_options(&definition))
                    && (existing.is_upsert || !args.upsert)
                    && (args.columns.is_none() || existing.columns == definition.columns)
                    && existing.keeps_filtered_rows == args.keep_filtered
            };
            let Some(existing) = existing.and_then(|text| Definition::parse(&text).ok()).filter(is_same) else {
                bail!("'{}' exists, and is not a view with this definition", args.name);
            };
            definition = existing;
            (topic.partitions, topic.replication_factor) = (None, None);
            "exists"
        }
        Err(problem) if problem.code() == Some(NOT_AUTHORIZED) => {
            let needs = format!("this needs Create on '{}' and Read on '{}'", args.name, args.from);
            bail!("{}\n  {needs}", explain(&problem));
        }
        Err(problem) => return Err(problem.into()),
    };
    args.client.show(&CreateReport {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        definition,
        outcome,
    })
}

impl CreateArgs {
    async fn plan(&self, cluster: &Arc<Cluster>) -> Result<Plan, ToolError> {
        let source = existing_topic(cluster, &self.from).await?;
        // The source's settings only supply defaults, and Read permission is not enough to see them.
        let settings = match cluster.configs(&Resource::topic(&self.from), false).await {
            Err(problem) if problem.code() == Some(NOT_AUTHORIZED) => {
                warn(
                    "without DescribeConfigs on the source, --format, --upsert and --columns do not default to its settings",
                );
                Vec::new()
            }
            settings => settings?,
        };
        let source_setting = |name| setting_in(&settings, name).map(str::to_owned);
        let format = self.format.clone().or_else(|| source_setting("kv.value"));
        let requested = self.definition(&topic_id::encode(source.id), format.as_deref());
        requested.validate().map_err(ToolError::usage)?;
        let (sample, mut definition) = (SourceSample::read(cluster, &source).await, requested.clone());
        sample.detect(&mut definition, self.format.is_some(), &self.client);
        // A table's rows are current, whatever fields they have.
        let is_table = source_setting("kv.enable").is_some_and(|it| it == "true");
        let has_changes = !is_table && sample.detect_flattened_changes(&definition, &self.client);
        let is_compacted = source_setting("cleanup.policy").is_some_and(|it| it.contains("compact"));
        let source_columns: Columns = source_setting(columns::SETTING)
            .and_then(|it| it.parse().ok())
            .unwrap_or_default();
        self.add_options(&mut definition, is_compacted || has_changes, &source_columns);
        definition.validate().map_err(ToolError::usage)?;

        let mut configs = self.settings(&definition, source_setting)?;
        let keys: KeyFormat = configs.get("kv.key").and_then(|it| it.parse().ok()).unwrap_or_default();
        let seen = sample.preview(&definition, &keys, &self.client);
        // The brokers do the same for each new schema, but a view of this view may be created before they have.
        if let Ok(columns) = configs.get(columns::SETTING).map_or("", String::as_str).parse() {
            let given = Declaration {
                columns,
                ..Declaration::default()
            };
            let settings = given
                .follow_source(&definition, &keys, &source_columns, &seen)
                .settings();
            configs.extend(
                settings
                    .into_iter()
                    .filter(|it| !it.1.is_empty())
                    .map(|(name, value)| (name.to_owned(), value)),
            );
        }
        let brokers = cluster.nodes().await.len().max(1);
        let replicas = source
            .partitions
            .first()
            .map(|it| it.replicas.len().clamp(1, brokers) as i16);
        // Each partition of a retracting view tracks all of the source's keys.
        let max_partitions = if definition.retracts() { 1 } else { brokers };
        let topic = NewTopic {
            name: self.name.clone(),
            partitions: self
                .partitions
                .or(Some(source.partitions.len().clamp(1, max_partitions) as i32)),
            replication_factor: self.replication_factor.or(replicas),
            configs: configs.into_iter().collect(),
        };
        Ok(Plan {
            topic,
            definition,
            requested,
        })
    }

    fn add_options(&self, definition: &mut Definition, has_changing_rows: bool, source_columns: &Columns) {
        definition.keeps_filtered_rows = self.keep_filtered;
        definition.is_upsert =
            self.upsert || self.keep_filtered || has_changing_rows || definition.unwrap == Some(Envelope::Debezium);
        definition.columns = self.columns.clone();
        let (mut columns, fields) = (definition.declared_columns(source_columns).columns, definition.fields());
        columns.retain(|column| fields.iter().any(|field| field.names().first() == Some(&column.name)));
        definition.columns = Some(Columns {
            columns,
            ..Columns::default()
        })
        .filter(|it| !it.is_empty());
    }

    fn settings(
        &self,
        definition: &Definition,
        source_setting: impl Fn(&'static str) -> Option<String>,
    ) -> Result<BTreeMap<String, String>, ToolError> {
        let keeps_keys = self.key.is_empty() && definition.unwrap.is_none() && !definition.is_aggregate();
        let inherited = [
            ("kv.key", source_setting("kv.key").filter(|_| keeps_keys)),
            ("max.message.bytes", source_setting("max.message.bytes")),
        ];
        let flags = [
            (SETTING, Some(definition.to_json())),
            (
                columns::SETTING,
                self.columns
                    .as_ref()
                    .filter(|_| !definition.is_aggregate())
                    .map(Columns::to_string),
            ),
            ("kv.value", Some(definition.value_format().to_owned())),
            ("kv.key", self.key_type.as_ref().map(KeyFormat::to_string)),
            (
                "kv.indexes",
                Some(Index::text(&self.indexes)).filter(|it| !it.is_empty()),
            ),
        ];
        let is_flag = |name: &str| flags.iter().any(|(flag, value)| *flag == name && value.is_some());
        if let Some(given) = self.configs.iter().find(|it| is_flag(&it.name)) {
            return Err(ToolError::Usage(format!(
                "`weir view create` sets {0}: omit --config {0}",
                given.name
            )));
        }
        // A later value replaces an earlier one.
        let defaults = DEFAULT_VIEW_SETTINGS.map(|(name, value)| (name, Some(value.to_owned())));
        let given = self.configs.iter().map(|it| (it.name.as_str(), Some(it.value.clone())));
        let all = defaults.into_iter().chain(inherited).chain(flags).chain(given);
        Ok(all.filter_map(|(it, value)| Some((it.to_owned(), value?))).collect())
    }

    fn definition(&self, source_id: &str, format: Option<&str>) -> Definition {
        Definition {
            version: 2,
            format: match format {
                Some("schema") => Format::Schema,
                Some("bytes") => Format::Bytes,
                _ => Format::Json,
            },
            unwrap: self.unwrap.as_deref().map(|name| match name {
                "debezium" => Envelope::Debezium,
                _ => Envelope::Connect,
            }),
            key: self.key.clone(),
            condition: self.condition.clone(),
            group_by: self.group_by.clone(),
            sum: self.sum.clone(),
            avg: self.avg.clone(),
            min: self.min.clone(),
            max: self.max.clone(),
            window_ms: self.window,
            retain_ms: self.retain,
            time_field: self.time_field.clone(),
            on_error: if self.on_error.as_deref() == Some("skip") {
                OnError::Skip
            } else {
                OnError::Stop
            },
            ..Definition::new(&self.from, source_id)
        }
    }
}
