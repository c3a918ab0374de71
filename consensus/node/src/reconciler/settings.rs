//! Resolves the settings of topics, and applies their changes to the open partitions.

use std::sync::Arc;

use weir_settings::{PartitionSettings, RemoteRules};

use super::Reconciler;
use crate::metadata::decide::is_table;
use crate::metadata::image::{Image, Overrides, ResourceType};
use crate::metadata::topic_name::is_internal_topic;
use crate::store::flush::Urgency;

impl Reconciler {
    pub(super) fn settings_of(&self, topic: &str, image: &Image) -> Arc<PartitionSettings> {
        let overrides = image.overrides(ResourceType::Topic, topic);
        self.settings
            .partition_settings(topic, overrides, &self.broker_overrides(image))
    }

    pub(super) fn remote_rules_of(&self, topic: &str, settings: &PartitionSettings, image: &Image) -> RemoteRules {
        let overrides = image.overrides(ResourceType::Topic, topic);
        match overrides.is_empty() || is_internal_topic(topic) {
            true => RemoteRules::DISABLED,
            false => self
                .settings
                .remote_rules(settings, overrides, &self.broker_overrides(image)),
        }
    }

    /// The effective broker-level overrides. This node's own take precedence over the cluster defaults.
    pub(crate) fn broker_overrides(&self, image: &Image) -> Overrides {
        let mut overrides = image.overrides(ResourceType::Broker, "").clone();
        let own = image.overrides(ResourceType::Broker, &self.node_id.to_string());
        overrides.extend(own.iter().map(|(name, value)| (name.clone(), value.clone())));
        overrides
    }

    pub(super) fn apply_config_changes(&self, before: &Image, after: &Image) {
        // Equal settings can hide that a topic was recreated, or that a table was disabled to add partitions.
        let is_redefined = |name: &str| {
            before.topic(name).zip(after.topic(name)).is_some_and(|(old, new)| {
                old.id != new.id || (old.partitions.len() != new.partitions.len() && is_table(after, name))
            })
        };
        let has_redefined = self.hosted.topics.load().iter().any(|it| is_redefined(&it.name));
        if !has_redefined && before.is_configured_as(after) {
            return;
        }
        let all = self.broker_overrides(before) != self.broker_overrides(after);
        let kind = ResourceType::ClientMetrics;
        let mut any = all || has_redefined || !before.resources(kind).eq(after.resources(kind));
        for topic in self.hosted.topics.load().iter() {
            let changed =
                before.overrides(ResourceType::Topic, &topic.name) != after.overrides(ResourceType::Topic, &topic.name);
            if !all && !changed {
                continue;
            }
            any = true;
            let settings = self.settings_of(&topic.name, after);
            let remote_rules = self.remote_rules_of(&topic.name, &settings, after);
            for partition in topic.partitions.values() {
                partition.set_remote_rules(remote_rules);
                partition.set_settings(settings.clone());
                self.flusher.push(partition, Urgency::Now);
            }
        }
        if let Some(observer) = self.observer.get().filter(|_| any) {
            observer.configured(after);
        }
    }
}
