//! The telemetry state of one client (Kafka: `ClientMetricsInstance`).

use std::sync::{Arc, Weak};

use kafka_protocol::error::ResponseError;
use weir_network::connection::ConnectionInfo;

use super::Push;

#[derive(Debug, Default)]
pub(super) struct Instance {
    pub(super) subscription_id: i32,
    /// The version of the subscription list that `matched` refers to.
    pub(super) version: u64,
    /// The indexes of the subscriptions that match this client.
    pub(super) matched: Arc<[usize]>,
    pub(super) interval_ms: i32,
    /// The client's first connection. The instance is discarded after it closes.
    pub(super) connection: Weak<ConnectionInfo>,
    pub(super) expires_ms: u64,
    subscribed_ms: Option<u64>,
    pushed_ms: Option<u64>,
    is_terminating: bool,
    /// The error of the client's last request.
    last_error: Option<ResponseError>,
}

impl Instance {
    pub(super) fn is_connected(&self) -> bool {
        self.connection.strong_count() > 0
    }

    pub(super) fn on_get_subscription(&mut self, now_ms: u64) -> Result<(), ResponseError> {
        let needs_refresh = matches!(
            self.last_error,
            Some(ResponseError::UnknownSubscriptionId | ResponseError::UnsupportedCompressionType)
        );
        if self.has_interval_elapsed(self.subscribed_ms.max(self.pushed_ms), now_ms) {
            self.subscribed_ms = Some(now_ms);
        } else if !needs_refresh {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        self.last_error = None;
        Ok(())
    }

    pub(super) fn on_push(&mut self, push: &Push<'_>, now_ms: u64) -> Result<(), ResponseError> {
        let checked = self.validate_push(push, now_ms);
        self.is_terminating = push.terminating;
        self.last_error = checked.err();
        checked
    }

    /// Records that the last push could not be decoded.
    pub(super) fn record_decode_failure(&mut self) {
        self.last_error = Some(ResponseError::InvalidRecord);
    }

    fn validate_push(&mut self, push: &Push<'_>, now_ms: u64) -> Result<(), ResponseError> {
        if self.is_terminating {
            return Err(ResponseError::InvalidRequest);
        }
        // The first push after subscribing is exempt from the interval, because clients add jitter.
        let is_first = self.subscribed_ms > self.pushed_ms;
        if is_first || self.has_interval_elapsed(self.pushed_ms, now_ms) {
            self.pushed_ms = Some(now_ms);
        } else if !push.terminating {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        if push.subscription_id != self.subscription_id {
            return Err(ResponseError::UnknownSubscriptionId);
        }
        if push.codec().is_none() {
            return Err(ResponseError::UnsupportedCompressionType);
        }
        if push.metrics.len() > push.max_bytes {
            return Err(ResponseError::TelemetryTooLarge);
        }
        Ok(())
    }

    fn has_interval_elapsed(&self, last_ms: Option<u64>, now_ms: u64) -> bool {
        let interval_ms = u64::from(self.interval_ms.unsigned_abs());
        last_ms.is_none_or(|last_ms| now_ms.saturating_sub(last_ms) >= interval_ms)
    }
}
