//! The restored metadata records other than topics: producer ids, configs, ACLs and quotas.

use node::metadata::record::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, EntityPart, ProducerIdsRecord, Record,
};
use uuid::Uuid;

use crate::manifest::ClusterState;

/// How many producer ids a restore skips after the highest one in the backup. The source may have allocated ids that
/// appear in no backed-up batch, and those producers may still be running.
const PRODUCER_ID_GAP: i64 = 1 << 28;

/// `producer_id` is the highest id in the backup.
pub(super) fn records(state: &ClusterState, producer_id: i64, node_id: i32) -> Vec<Record> {
    let mut records = vec![Record::ProducerIds(ProducerIdsRecord {
        broker_id: node_id,
        broker_epoch: -1,
        next_producer_id: producer_id.max(0).saturating_add(PRODUCER_ID_GAP),
    })];
    for (kind, resource, settings) in &state.settings {
        records.extend(settings.iter().map(|(name, value)| {
            Record::Config(ConfigRecord {
                resource_type: *kind,
                resource_name: resource.clone(),
                name: name.clone(),
                value: Some(value.clone()),
            })
        }));
    }
    records.extend(state.rules.iter().cloned().map(|rule| {
        Record::AccessControlEntry(AccessControlEntryRecord {
            id: Uuid::new_v4(),
            resource_type: rule.resource_type,
            resource_name: rule.resource_name,
            pattern_type: rule.pattern_type,
            principal: rule.principal,
            host: rule.host,
            operation: rule.operation,
            permission_type: rule.permission_type,
        })
    }));
    for quota in &state.quotas {
        let entity = quota.entity.clone().into_iter();
        let entity = entity.map(|(entity_type, entity_name)| EntityPart {
            entity_type,
            entity_name,
        });
        let entity: Vec<_> = entity.collect();
        records.extend(quota.values.iter().map(|(key, value)| {
            Record::ClientQuota(ClientQuotaRecord {
                entity: entity.clone(),
                key: key.clone(),
                value: *value,
                remove: false,
            })
        }));
    }
    records
}
