//! Client quotas: DescribeClientQuotas and AlterClientQuotas.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_error_code};
use crate::str_bytes;

/// Maps an entity type (`user`, `client-id` or `ip`) to a name. `None` is the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

impl Cluster {
    /// Returns the quota values of every entity that has any.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, ClientError> {
        let response = self
            .retry(Effect::None, async || {
                let response = self.any().await?.call(&DescribeClientQuotasRequest::default()).await?;
                check_error_code(response.error_code, &response.error_message, "quotas")?;
                Ok(response)
            })
            .await?;
        let entries = response.entries.into_iter().flatten().map(|entry| {
            let parts = entry.entity.into_iter();
            let parts = parts.map(|it| (it.entity_type.to_string(), it.entity_name.map(|name| name.to_string())));
            let values = entry.values.into_iter().map(|it| (it.key.to_string(), it.value));
            (parts.collect(), values.collect())
        });
        Ok(entries.collect())
    }

    /// Atomically sets an entity's quotas. A value of `None` removes that quota.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
    ) -> Result<(), ClientError> {
        let part = |(kind, name): (&String, &Option<String>)| {
            EntityData::default()
                .with_entity_type(str_bytes(kind))
                .with_entity_name(name.as_deref().map(str_bytes))
        };
        let op = |(key, value): &(String, Option<f64>)| {
            OpData::default()
                .with_key(str_bytes(key))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        };
        let entry = EntryData::default()
            .with_entity(entity.iter().map(part).collect())
            .with_ops(changes.iter().map(op).collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        self.retry(Effect::None, async || {
            // Use the same broker as `quotas()`: it applies the change before it responds.
            let response = self.any().await?.call(&request).await?;
            let mut entries = response.entries.iter();
            entries.try_for_each(|it| check_error_code(it.error_code, &it.error_message, "quotas"))
        })
        .await
    }
}
