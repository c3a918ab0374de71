//! The interface through which the controller runs the Kafka requests that other brokers forward to it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use weir_config::BrokerConfig;

use super::RequestOrigin;

/// The Kafka request handlers, as the peer connections see them.
pub trait ForwardedRequests: Send + Sync {
    /// The current configuration, including dynamic changes.
    fn config(&self) -> Arc<BrokerConfig>;

    /// Runs a forwarded request on behalf of `origin`. Returns the complete response frame or an error message.
    fn handle<'a>(&'a self, origin: &'a RequestOrigin, frame: Bytes) -> BoxFuture<'a, Result<Bytes, String>>;

    /// As the controller, allocates a block of producer ids for a broker. It is committed when it is returned.
    fn allocate_producer_ids(&self, broker_id: i32) -> BoxFuture<'_, Option<Range<i64>>>;

    /// Removes a part of this broker's reserve of producer ids, for another broker.
    fn share_producer_ids(&self) -> Option<Range<i64>>;
}
