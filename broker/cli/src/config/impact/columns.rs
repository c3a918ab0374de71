//! Existing rows that do not fit a changed `kv.columns`.

use std::sync::Arc;

use client::Cluster;
use files::Settings;
use model::Index;
use model::columns::{Columns, SETTING};

use super::Impact;
use crate::cluster_args::ClusterArgs;
use crate::kv::existing_rows::ExistingRows;

/// Misfits need consent only where the columns are enforced, because they can no longer be written back unchanged.
pub(super) async fn assess(
    cluster: &Arc<Cluster>,
    args: &ClusterArgs,
    topic: &str,
    before: &Settings,
    after: &Settings,
    impact: &mut Impact,
) {
    let indexes = after.get("kv.indexes").and_then(|list| Index::list(list).ok());
    let has = |name: &str, value: &str| after.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(value));
    let is_view = after.get("weir.view").is_some_and(|it| !it.is_empty());
    let checks_rows = has("kv.enable", "true") && !has("kv.value", "schema") && !is_view;
    let parse = |settings: &Settings| settings.get(SETTING)?.parse::<Columns>().ok();
    let [before, after] = [before, after].map(|settings| parse(settings).unwrap_or_default());
    if before == after {
        return;
    }
    for index in indexes.iter().flatten().filter(|it| it.is_unique()) {
        let typed = index.typed(&after);
        if typed != *index && typed != index.typed(&before) {
            impact.warnings.push(format!(
                "the index {index} will compare by the new types, and fails if they make existing values equal\n  \
                 check it afterwards with `weir kv stats {topic}`"
            ));
        }
    }
    let misfits = async {
        ExistingRows::of(cluster, args, topic)
            .await?
            .misfits(&before, &after)
            .await
    };
    let (list, effect) = match checks_rows && after.is_enforced() {
        true => (
            &mut impact.blockers,
            "these rows stay, but an update must also correct them",
        ),
        false => (
            &mut impact.warnings,
            "these rows stay; a value that does not fit is read as if it had no declared type",
        ),
    };
    list.extend(match misfits.await {
        Ok(misfits) => misfits.map(|text| format!("{text}\n  {effect}")),
        Err(problem) => Some(format!(
            "cannot check whether the rows of {topic} fit: {}",
            problem.reason()
        )),
    });
}
