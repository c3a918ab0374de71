//! Fetches a cluster's tiered storage status, for every command that shows it.

use client::Cluster;
use node::metadata::features::WEIR;
use weir_health::remote::{RemoteReport, remote_findings};
use weir_health::{Facts, Finding, Severity};

use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, failed};
use crate::http_client::HttpClient;
use crate::output::OutputArgs;

/// The topic setting that enables tiering.
pub(crate) const TIERING_SETTING: &str = "remote.storage.enable";

/// The contacted broker gathers the report from all nodes. Returns `None` for Kafka, which must not get an HTTP request.
pub(crate) async fn fetch(cluster: &Cluster, args: &ClusterArgs) -> Result<Option<RemoteReport>, ToolError> {
    let features = cluster.describe().await?.supported;
    if !features.iter().any(|it| it.name == WEIR.name) {
        return Ok(None);
    }
    match HttpClient::new(args)?.get("/cluster/remote").await {
        Ok(response) => response.json(),
        Err(error) if error.reason().ends_with("400 Bad Request") => Err(failed!(
            "{}\n  the status of tiered storage needs http in weir.doors",
            error.reason()
        )),
        Err(error) => Err(error),
    }
}

/// Fetches the report if any of `topics` is tiered. On failure, prints a warning and returns an empty report.
pub(crate) async fn fetch_if_tiered(
    cluster: &Cluster,
    args: &ClusterArgs,
    topics: &[&str],
    output: &OutputArgs,
) -> RemoteReport {
    if !has_tiered_topic(cluster, topics).await {
        return RemoteReport::default();
    }
    let report = fetch(cluster, args).await;
    let report =
        report.inspect_err(|error| output.note(&format!("weir: remote sizes are unknown: {}", error.reason())));
    report.ok().flatten().unwrap_or_default()
}

/// The health findings about tiered storage.
pub(crate) async fn findings(cluster: &Cluster, args: &ClusterArgs, facts: &Facts) -> Vec<Finding> {
    let topics: Vec<&str> = facts.topics.iter().map(|it| it.name.as_str()).collect();
    match fetch(cluster, args).await {
        Ok(report) => report.iter().flat_map(remote_findings).collect(),
        Err(error) if has_tiered_topic(cluster, &topics).await => {
            let reason = error.reason().lines().next().unwrap_or_default();
            vec![Finding {
                severity: Severity::Warning,
                kind: "remote_status_unknown".to_owned(),
                topic: None,
                partitions: Vec::new(),
                broker: None,
                detail: format!("the state of tiered storage is unknown: {reason}"),
                step: "it needs http in weir.doors, and the permission Describe on the cluster".to_owned(),
                cause: String::new(),
            }]
        }
        Err(_) => Vec::new(),
    }
}

async fn has_tiered_topic(cluster: &Cluster, topics: &[&str]) -> bool {
    let settings = cluster
        .setting_of_topics(topics, TIERING_SETTING)
        .await
        .unwrap_or_default();
    settings.values().any(|it| it.trim().eq_ignore_ascii_case("true"))
}
