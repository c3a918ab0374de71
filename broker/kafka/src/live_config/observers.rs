//! Observers of topic creation, topic deletion and configuration changes.

use std::sync::Arc;

use arc_swap::ArcSwap;
use node::metadata::image::{Image, ResourceType};
use node::{Partition, TopicObserver};
use uuid::Uuid;
use weir_config::BrokerConfig;
use weir_settings::with_sound;

/// Notifies several observers in order, because a node accepts only one.
#[derive(Default)]
pub struct Observers(Vec<Arc<dyn TopicObserver>>);

impl Observers {
    pub fn new(observers: Vec<Arc<dyn TopicObserver>>) -> Self {
        Observers(observers)
    }
}

impl TopicObserver for Observers {
    fn opened(&self, partition: &Arc<Partition>) {
        self.0.iter().for_each(|observer| observer.opened(partition));
    }

    fn reassigned(&self, partition: &Partition) {
        self.0.iter().for_each(|observer| observer.reassigned(partition));
    }

    fn removed(&self, topic: &str, id: Uuid) {
        self.0.iter().for_each(|observer| observer.removed(topic, id));
    }

    fn configured(&self, image: &Image) {
        self.0.iter().for_each(|observer| observer.configured(image));
    }
}

/// Applies dynamic broker settings. Put it first among the [`Observers`], so that the others see the new values.
#[derive(Debug)]
pub struct LiveConfig {
    config: Arc<ArcSwap<BrokerConfig>>,
}

impl LiveConfig {
    /// Keeps this configuration up to date.
    pub fn new(config: Arc<ArcSwap<BrokerConfig>>) -> Self {
        LiveConfig { config }
    }

    /// A broker's configuration with the dynamic overrides in `image`.
    pub fn of(config: &BrokerConfig, image: &Image) -> BrokerConfig {
        let cluster_wide = image.overrides(ResourceType::Broker, "");
        let own = image.overrides(ResourceType::Broker, &config.node_id.to_string());
        with_sound(config, BrokerConfig::with_dynamic, cluster_wide, own)
    }
}

impl TopicObserver for LiveConfig {
    fn opened(&self, _: &Arc<Partition>) {}

    fn removed(&self, _: &str, _: Uuid) {}

    fn configured(&self, image: &Image) {
        let current = self.config.load();
        let config = Self::of(&current, image);
        if config != **current {
            self.config.store(Arc::new(config));
        }
    }
}
