//! What a config change deletes from the remote store.

use client::Cluster;
use client::admin::Topic;
use files::Settings;
use weir_health::remote::Tiers;

use super::{Impact, has_value};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::output::human_bytes;
use crate::remote::report::{self, TIERING_SETTING};

/// Adds the deletion of the remote log to `impact` if the change disables tiering. The broker requires a topic setting
/// that allows this deletion, but it may have been set long ago, so the user must still confirm.
pub(super) async fn assess(
    cluster: &Cluster,
    args: &ClusterArgs,
    topic: &Topic,
    before: &Settings,
    after: &Settings,
    impact: &mut Impact,
) {
    if !is_tiered(before) || is_tiered(after) {
        return;
    }
    let deletes = format!("{TIERING_SETTING}=false deletes the remote log of {}", topic.name);
    let tiers = match partition_tiers(cluster, args, topic).await {
        Ok(tiers) => tiers,
        Err(error) => {
            let loss = "all records that are not on the brokers' disks are lost, and their number is unknown";
            return impact.blockers.push(format!("{deletes}: {loss}: {}", error.reason()));
        }
    };
    let size = human_bytes(tiers.iter().map(|it| it.remote_bytes).sum());
    match tiers.iter().map(|it| it.local_start_offset - it.log_start_offset).sum::<i64>() {
        0 if tiers.iter().all(|it| it.remote_bytes == 0) => {}
        0 => impact.warnings.push(format!(
            "{deletes} ({size}); the leaders' disks have all its records at the moment"
        )),
        lost => impact.blockers.push(format!(
            "{deletes} ({size}): up to {lost} records that are only in the store are lost; to keep them and stop uploading, set \
             remote.log.copy.disable=true instead"
        )),
    }
}

pub(super) fn is_tiered(settings: &Settings) -> bool {
    has_value(settings, TIERING_SETTING, "true")
}

/// The tiers of all partitions of a tiered topic.
pub(super) async fn partition_tiers(
    cluster: &Cluster,
    args: &ClusterArgs,
    topic: &Topic,
) -> Result<Vec<Tiers>, ToolError> {
    let report = report::fetch(cluster, args).await?;
    let tiered = report.and_then(|mut it| it.topics.remove(&topic.name));
    match tiered.filter(|it| it.is_complete()) {
        Some(tiered) => Ok(tiered.reported.into_values().collect()),
        None => Err(ToolError::failed("a leader does not report the size of its remote log")),
    }
}
