//! Reads and writes the topic setting that lists a table's indexes.

use client::Cluster;
use client::admin::{ConfigChange, Resource};
use model::Index;

use crate::cluster_args::{existing_topic, setting_in};
use crate::config::send_changes;
use crate::error::{ToolError, bail};

pub(super) const INDEXES_SETTING: &str = "kv.indexes";

/// Fails if the topic is missing or is not a table.
pub(super) async fn read(cluster: &Cluster, table: &str) -> Result<Vec<Index>, ToolError> {
    existing_topic(cluster, table).await?;
    let entries = cluster.configs(&Resource::topic(table), false).await?;
    let known = entries.iter().find(|entry| entry.name == INDEXES_SETTING);
    let known = known
        .ok_or_else(|| ToolError::Failed("this cluster does not support tables: they are a Weir feature".to_owned()))?;
    if setting_in(&entries, "kv.enable") != Some("true") {
        bail!(
            "topic {table} is not a table\n  convert it with `weir topic alter {table} --set cleanup.policy=compact --set kv.enable=true`\n  \
             warning: compaction then deletes all but the latest record of each key"
        );
    }
    Index::list(known.value.as_deref().unwrap_or_default()).map_err(ToolError::failed)
}

pub(super) async fn write(cluster: &Cluster, table: &str, indexes: &[Index]) -> Result<(), ToolError> {
    let change = match indexes {
        [] => ConfigChange::Unset(INDEXES_SETTING.to_owned()),
        _ => ConfigChange::Set(INDEXES_SETTING.to_owned(), Index::text(indexes)),
    };
    Ok(send_changes(cluster, &Resource::topic(table), &[change], false).await?)
}

pub(super) fn summary(table: &str, indexes: &[Index]) -> String {
    match indexes {
        [] => format!("indexes of {table}: none"),
        _ => format!("indexes of {table}: {}", Index::text(indexes)),
    }
}
