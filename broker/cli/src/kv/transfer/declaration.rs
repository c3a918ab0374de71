//! Creates an import's table with its declared columns, or extends those of an existing one.
//!
//! Invariant: a declaration that the user has not asked for never makes an import fail.

use std::sync::Once;

use client::admin::{ConfigChange, Resource, Topic};
use client::{ClientError, Cluster};
use files::Settings;
use model::columns::{Columns, SETTING};
use weir_view::{PRECONDITION_FAILED, PRECONDITION_PREFIX};

use super::log::Log;
use super::{table_writer, with_hint};
use crate::cluster_args::topic_setting;
use crate::config::send_changes;
use crate::error::{ToolError, bail};
use crate::kv::columns::MAX_RETRIES;

/// The limit of any setting's value.
const MAX_SETTING_BYTES: usize = i16::MAX as usize;

/// Creates a table. Unless `is_required`, it has no declaration if the cluster refuses one.
pub(in crate::kv) async fn create(
    cluster: &Cluster,
    name: &str,
    mut settings: Settings,
    partitions: i32,
    is_required: bool,
) -> Result<Topic, ToolError> {
    let problem = match settings.get(SETTING) {
        None if is_required => {
            bail!("the source has no column types: give them with --columns, for a table of JSON rows")
        }
        Some(columns) if columns.trim().is_empty() => {
            settings.remove(SETTING);
            return table_writer::create(cluster, name, &settings, partitions).await;
        }
        Some(columns) if columns.len() > MAX_SETTING_BYTES => too_long(),
        columns => match table_writer::create(cluster, name, &settings, partitions).await {
            Err(ToolError::Failed(problem)) if columns.is_some() && problem.contains(SETTING) => problem,
            created => return created,
        },
    };
    if is_required {
        bail!("{problem}");
    }
    eprintln!("weir: {name} is created without column types: {problem}");
    settings.remove(SETTING);
    table_writer::create(cluster, name, &settings, partitions).await
}

/// Stores the declaration in `settings`, if the import has changed it.
pub(in crate::kv) async fn extend(log: &Log, settings: &Settings, is_required: bool) -> Result<(), ToolError> {
    let name = &log.topic.name;
    let Some(columns) = settings.get(SETTING).filter(|it| log.settings.get(SETTING) != Some(it)) else {
        return Ok(());
    };
    let problem = match columns.len() {
        ..=MAX_SETTING_BYTES => match store(log, columns.clone()).await {
            Err(refusal @ ClientError::Refused { .. }) => refusal.to_string(),
            altered => {
                let columns = altered.map_err(|problem| with_hint(problem.into(), "no row was written"))?;
                eprintln!("weir: the columns of {name} are now: {columns}");
                return Ok(());
            }
        },
        _ => too_long(),
    };
    let problem = format!("cannot extend the column types of {name}: {problem}");
    if is_required {
        bail!("{problem}\n  no row was written");
    }
    // An import that polls warns only once.
    static WARN_ONCE: Once = Once::new();
    WARN_ONCE.call_once(|| {
        eprintln!("weir: {problem}\n  the rows are imported if the table accepts them; change the types with `weir kv columns {name}`")
    });
    Ok(())
}

/// Replaces the declaration that the import has read, keeping any edits made since. Returns what it has stored.
async fn store(log: &Log, mut columns: String) -> Result<String, ClientError> {
    let name = &log.topic.name;
    let mut expected = log.settings.get(SETTING).cloned().unwrap_or_default();
    let mut retries = 0;
    loop {
        let change = [
            ConfigChange::Set(SETTING.to_owned(), columns.clone()),
            ConfigChange::Set(format!("{PRECONDITION_PREFIX}{SETTING}"), expected.clone()),
        ];
        let conflict = match send_changes(&log.cluster, &Resource::topic(name), &change, false).await {
            Err(problem) if retries < MAX_RETRIES && problem.to_string().contains(PRECONDITION_FAILED) => problem,
            altered => return altered.map(|_| columns),
        };
        let current = topic_setting(&log.cluster, name, SETTING).await?.unwrap_or_default();
        let rebased = match [&columns, &expected, &current].map(|text| text.parse::<Columns>().ok()) {
            [Some(ours), Some(base), Some(theirs)] => ours.rebase(&base, &theirs).map(|it| it.to_string()),
            _ => None,
        };
        columns = rebased.filter(|it| it.len() <= MAX_SETTING_BYTES).ok_or(conflict)?;
        expected = current;
        retries += 1;
    }
}

fn too_long() -> String {
    format!("{SETTING} would exceed {MAX_SETTING_BYTES} bytes")
}
