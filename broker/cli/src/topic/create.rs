//! `weir topic create`.

use clap::Args;
use node::topic_id;
use serde::Serialize;

use crate::cluster_args::ClusterArgs;
use crate::config::explain_config_error;
use crate::error::ToolError;
use crate::name_value::NameValue;
use crate::output::{Cell, OutputArgs, Page, Report, Table};
use client::admin::{NewTopic, Resource};
use client::{Cluster, ErrorCode};

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Topic names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    options: CreateOptions,
}

// Shared with `weir kv create`.
#[derive(Debug, Args)]
pub(crate) struct CreateOptions {
    /// Number of partitions [default: the cluster's num.partitions]
    #[arg(long, short = 'p', value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas per partition [default: the cluster's default.replication.factor]
    #[arg(long, short = 'r', value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic setting; may be repeated
    #[arg(long = "config", short = 'c', value_name = "NAME=VALUE")]
    pub(crate) configs: Vec<NameValue>,
    /// Succeed without changes if the topic exists
    #[arg(long)]
    pub(crate) if_not_exists: bool,
    /// Only validate the request
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Serialize)]
struct CreateResult {
    name: String,
    id: Option<String>,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    outcome: &'static str,
}

impl Report for Vec<CreateResult> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("topic", |it| Cell::strong(&it.name))
            .column(">partitions", |it| Cell::or_dash(it.partitions))
            .column(">replicas", |it| Cell::or_dash(it.replication_factor))
            .column("outcome", |it| match it.outcome {
                "exists" => Cell::dim(it.outcome),
                _ => Cell::good(it.outcome),
            })
            .draw(page);
    }
}

pub(super) async fn run(args: &CreateArgs) -> Result<(), ToolError> {
    let cluster = args.options.cluster.connect().await?;
    create(&cluster, &args.names, Vec::new(), &args.options).await
}

/// Creates topics with `configs` and the settings of `--config`, and prints the outcomes.
pub(crate) async fn create(
    cluster: &Cluster,
    names: &[String],
    mut configs: Vec<(String, String)>,
    args: &CreateOptions,
) -> Result<(), ToolError> {
    configs.extend(args.configs.iter().map(|it| (it.name.clone(), it.value.clone())));
    // Continue after a failure, and report each topic's error separately.
    let (mut all, mut errors) = (Vec::new(), Vec::new());
    for name in names {
        let topic = NewTopic {
            name: name.clone(),
            partitions: args.partitions,
            replication_factor: args.replication_factor,
            configs: configs.clone(),
        };
        let created = match cluster.create_topic(&topic, args.dry_run).await {
            Ok(created) => {
                if !args.dry_run {
                    let partitions = created.partitions.and_then(|count| usize::try_from(count).ok());
                    // Ignore a timeout: the topic exists, and clients will wait for its leaders.
                    let _ = cluster.await_leaders(name, partitions.unwrap_or(1)).await;
                }
                CreateResult {
                    name: name.clone(),
                    id: Some(created.id).filter(|id| !id.is_nil()).map(topic_id::encode),
                    partitions: created.partitions.or(args.partitions),
                    replication_factor: created.replication_factor.or(args.replication_factor),
                    outcome: if args.dry_run { "would be created" } else { "created" },
                }
            }
            Err(problem) if args.if_not_exists && problem.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                let topic = cluster.topic(name).await?;
                CreateResult {
                    name: name.clone(),
                    id: Some(topic.id).filter(|id| !id.is_nil()).map(topic_id::encode),
                    partitions: i32::try_from(topic.partitions.len()).ok(),
                    replication_factor: topic
                        .partitions
                        .first()
                        .and_then(|it| i16::try_from(it.replicas.len()).ok()),
                    outcome: "exists",
                }
            }
            Err(problem) => {
                let given = configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                errors.push(
                    explain_config_error(cluster, &Resource::topic(name), &given.collect::<Vec<_>>(), problem).await,
                );
                continue;
            }
        };
        all.push(created);
    }
    // Report the created topics even if others failed.
    if errors.is_empty() || !all.is_empty() {
        args.output.show(&all)?;
    }
    let last = errors.pop();
    for problem in errors {
        // The last error determines the exit code.
        _ = problem.end();
    }
    last.map_or(Ok(()), Err)
}
