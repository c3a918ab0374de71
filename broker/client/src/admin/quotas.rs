//! Clients' quotas: DescribeClientQuotas and AlterClientQuotas.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check};
use crate::text;

/// Whom quotas are for: names by their types, which are `user`, `client-id` and `ip`. No name is the default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

impl Cluster {
    /// Every entity that has quotas, with them by their keys.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, ClientError> {
        let answer = self
            .retry(Effect::None, async || {
                let answer = self.any().await?.call(&DescribeClientQuotasRequest::default()).await?;
                check(answer.error_code, &answer.error_message, || "quotas".to_owned())?;
                Ok(answer)
            })
            .await?;
        let entries = answer.entries.into_iter().flatten().map(|entry| {
            let parts = entry.entity.into_iter();
            let parts = parts.map(|it| (it.entity_type.to_string(), it.entity_name.map(|name| name.to_string())));
            let values = entry.values.into_iter().map(|it| (it.key.to_string(), it.value));
            (parts.collect(), values.collect())
        });
        Ok(entries.collect())
    }

    /// Sets quotas of an entity, and removes those without a value: all or none.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
    ) -> Result<(), ClientError> {
        let part = |(kind, name): (&String, &Option<String>)| {
            EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.as_deref().map(text))
        };
        let op = |(key, value): &(String, Option<f64>)| {
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        };
        let entry = EntryData::default()
            .with_entity(entity.iter().map(part).collect())
            .with_ops(changes.iter().map(op).collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        self.retry(Effect::None, async || {
            // The broker that lists them afterwards: it has the change when it answers.
            let answer = self.any().await?.call(&request).await?;
            let mut entries = answer.entries.iter();
            entries.try_for_each(|it| check(it.error_code, &it.error_message, || "quotas".to_owned()))
        })
        .await
    }
}
