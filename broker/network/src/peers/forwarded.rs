//! The interface through which the controller runs the Kafka requests that other brokers forward to it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use weir_config::BrokerConfig;

use super::RequestOrigin;

/// The Kafka request handlers, as the peer connections see them.
pub trait ForwardedRequests: Send + Sync {
    /// The current configuration, including dynamic changes.
    fn config(&self) -> Arc<BrokerConfig>;

    /// Runs a forwarded request as `asker`. Returns the whole response frame, or the reason why there is none.
    fn handle<'a>(&'a self, asker: &'a RequestOrigin, frame: Bytes) -> BoxFuture<'a, Result<Bytes, String>>;
}
