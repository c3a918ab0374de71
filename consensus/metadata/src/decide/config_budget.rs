//! The memory budget for dynamic configuration, which every node keeps in memory permanently.
//!
//! Invariant: no decision exceeds `weir.max.config.bytes` or `weir.max.client.metrics.subscriptions`. If a limit was
//! lowered below the current usage, only changes that do not increase the usage are allowed.

use super::{Context, Refusal, RefusalKind};
use crate::image::{Overrides, ResourceType, config_bytes};

/// Tracks usage of the budget across the resources of one request.
#[derive(Debug)]
pub struct ConfigBudget {
    bytes: usize,
    max_bytes: usize,
    subscriptions: usize,
    /// The number of subscriptions in this request. It is limited because each is slow to parse.
    requested: usize,
    max_subscriptions: usize,
}

impl ConfigBudget {
    /// Starts from the image's current usage.
    pub fn new(context: &Context<'_>) -> Self {
        ConfigBudget {
            bytes: context.image.config_bytes(),
            max_bytes: context.settings.max_config_bytes,
            subscriptions: context.image.resource_count(ResourceType::ClientMetrics),
            requested: 0,
            max_subscriptions: context.settings.max_client_metrics_subscriptions,
        }
    }

    /// Checks that replacing a resource's overrides `before` with `after` fits the budget. Call this before validating
    /// them.
    pub fn check(
        &mut self,
        kind: ResourceType,
        resource: &str,
        before: &Overrides,
        after: &Overrides,
    ) -> Result<(), Refusal> {
        let reject = |message: String| Err(Refusal::new(RefusalKind::Limit, message));
        if kind == ResourceType::ClientMetrics {
            self.requested += 1;
            let is_new = before.is_empty() && !after.is_empty();
            if self.requested > self.max_subscriptions || (is_new && self.subscriptions >= self.max_subscriptions) {
                return reject(format!(
                    "At most {} client metrics subscriptions are allowed (weir.max.client.metrics.subscriptions), in total and \
                     per request.",
                    self.max_subscriptions
                ));
            }
        }
        let (before, after) = (config_bytes(resource, before), config_bytes(resource, after));
        if after > before && self.bytes.saturating_add(after - before) > self.max_bytes {
            return reject(format!(
                "The configuration of all resources would exceed {} bytes (weir.max.config.bytes).",
                self.max_bytes
            ));
        }
        Ok(())
    }

    /// Charges the budget for replacing `before` with `after`.
    pub fn take(&mut self, kind: ResourceType, resource: &str, before: &Overrides, after: &Overrides) {
        self.bytes = self.bytes - config_bytes(resource, before) + config_bytes(resource, after);
        if kind == ResourceType::ClientMetrics {
            self.subscriptions = self.subscriptions + usize::from(!after.is_empty()) - usize::from(!before.is_empty());
        }
    }
}
