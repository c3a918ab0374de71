//! Warnings about a changed `kv.columns`. The broker itself refuses enforced columns that a table's rows do not fit.

use std::sync::Arc;

use client::Cluster;
use files::Settings;
use model::Index;
use model::columns::{Columns, SETTING};

use super::Impact;
use crate::cluster_args::ClusterArgs;
use crate::kv::existing_rows::ExistingRows;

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
    if checks_rows && after.is_enforced() {
        return;
    }
    let mismatches = async {
        ExistingRows::of(cluster, args, topic)
            .await?
            .mismatches(&before, &after)
            .await
    };
    let effect = "these rows stay; a value that does not fit is read as if it had no declared type";
    impact.warnings.extend(match mismatches.await {
        Ok(mismatches) => mismatches.map(|text| format!("{text}\n  {effect}")),
        Err(problem) => Some(format!(
            "cannot check whether the rows of {topic} fit: {}",
            problem.reason()
        )),
    });
}
