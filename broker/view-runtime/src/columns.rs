//! Keeps a view's `kv.columns` in step with its source. The source's leaders do this, because only they see its schemas.
//!
//! A pull updates the setting before it returns rows that need the update. If the controller is slow or unreachable, the
//! rows go first. An update is refused if a user or another leader has changed the settings that it was derived from, and
//! a later pull derives it again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin::{ConfigChange, Resource};
use model::columns::{Columns, SETTING};
use node::metadata::image::{Image, ResourceType};
use tables::Layout;
use tokio::time::timeout;
use weir_view::{DERIVED_COLUMNS_SETTING, Declaration, PRECONDITION_FAILED, PRECONDITION_PREFIX};

use super::{View, Views};

/// How long a pull waits for an update.
const MAX_PULL_DELAY: Duration = Duration::from_secs(2);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Locked while the setting is checked or updated.
pub(super) type ColumnUpdates = Arc<tokio::sync::Mutex<LastCheck>>;

#[derive(Default)]
pub(super) struct LastCheck {
    /// The metadata offset, and the columns seen in records, for which the setting needs no further update.
    inputs: (i64, Columns),
    failed_at: Option<Instant>,
}

impl Views {
    pub(super) async fn update_columns(&self, view: &View) {
        if view.mapper.definition().version >= 2 {
            let _ = timeout(MAX_PULL_DELAY, self.check_columns(view)).await;
        }
    }

    async fn check_columns(&self, view: &View) -> Option<()> {
        let mut last = view.column_updates.clone().lock_owned().await;
        let image = self.node.image();
        let inputs = (image.offset(), view.mapper.seen_columns());
        let has_just_failed = last.failed_at.is_some_and(|at| at.elapsed() < RETRY_INTERVAL);
        if last.inputs == inputs || has_just_failed || self.node.is_metadata_stale() {
            return None;
        }
        let Some(changes) = setting_changes(&image, view, &inputs.1) else {
            last.inputs = inputs;
            return None;
        };
        let (client, name) = (
            self.context.registry.get()?.internal_client().clone(),
            view.name.clone(),
        );
        // The admin client's futures are not `Send`.
        let runtime = self.runtime.clone();
        let update = self.runtime.spawn_blocking(move || {
            let alter = async {
                let cluster = client.kafka("weir-views", UPDATE_TIMEOUT).await?;
                cluster.alter_configs(&Resource::topic(&name), &changes, false).await
            };
            match runtime.block_on(alter) {
                Ok(()) => last.inputs = inputs,
                // The other change will advance the metadata offset.
                Err(error) if error.to_string().contains(PRECONDITION_FAILED) => last.inputs = inputs,
                Err(error) => {
                    tracing::warn!(view = %name, %error, "cannot update the view's kv.columns");
                    last.failed_at = Some(Instant::now());
                }
            }
        });
        update.await.ok()
    }
}

fn setting_changes(image: &Image, view: &View, seen: &Columns) -> Option<Vec<ConfigChange>> {
    let (name, source) = (&image.topic_by_id(view.id)?.name, view.source(image).ok()?);
    let text = |topic: &str, setting: &str| {
        let text = image.overrides(ResourceType::Topic, topic).get(setting);
        text.cloned().unwrap_or_default()
    };
    let columns = |topic: &str, setting: &str| text(topic, setting).parse::<Columns>().unwrap_or_default();
    let current = Declaration {
        columns: columns(name, SETTING),
        derived: columns(name, DERIVED_COLUMNS_SETTING),
    };
    let keys = Layout::of(image, name).keys;
    let updated = current.follow_source(view.mapper.definition(), &keys, &columns(&source.name, SETTING), seen);
    let replace = |(setting, value): (&str, String)| {
        [
            ConfigChange::Set(format!("{PRECONDITION_PREFIX}{setting}"), text(name, setting)),
            ConfigChange::Set(setting.to_owned(), value),
        ]
    };
    (updated != current).then(|| updated.settings().map(replace).concat())
}
