//! The minimal list of records that recreates an image.
//!
//! Invariant: applying the records to an empty image with the same cluster id gives an equal image. Their order is
//! fixed: features, brokers by id, topics by name (each with its partitions), configuration by resource, producer ids,
//! users, tokens, ACLs, quotas, controller state.

use super::Image;
use crate::record::{FeatureLevelRecord, ProducerIdsRecord, Record};

/// The broker id in a snapshot's `ProducerIdsRecord`, where the owner of the last block is irrelevant.
const NO_BROKER: i32 = -1;

impl Image {
    /// The records that recreate this image, in a fixed order.
    pub fn snapshot(&self) -> impl Iterator<Item = Record> {
        let features = self.features().map(|(name, feature_level)| {
            Record::FeatureLevel(FeatureLevelRecord {
                name: name.to_owned(),
                feature_level,
            })
        });
        let brokers = self.brokers().map(|broker| broker.record());
        let topics = self.topics().flat_map(|topic| topic.records());
        let configs = self.configs.iter().flat_map(|(kind, resources)| {
            let overrides = resources
                .iter()
                .flat_map(|(resource, overrides)| overrides.iter().map(move |(name, value)| (resource, name, value)));
            overrides.map(|(resource, name, value)| Record::config(*kind, resource, name, Some(value)))
        });
        let next_producer_id = Some(self.next_producer_id).filter(|next| *next > 0);
        let producer_ids = next_producer_id.map(|next_producer_id| {
            Record::ProducerIds(ProducerIdsRecord {
                broker_id: NO_BROKER,
                broker_epoch: -1,
                next_producer_id,
            })
        });
        let security = (self.credentials.iter().cloned().map(Record::UserScramCredential))
            .chain(self.delegation_tokens.iter().cloned().map(Record::DelegationToken))
            .chain(self.acls.iter().cloned().map(Record::AccessControlEntry))
            .chain(self.client_quotas.records());
        features
            .chain(brokers)
            .chain(topics)
            .chain(configs)
            .chain(producer_ids)
            .chain(security)
            .chain(self.state.records())
    }
}
