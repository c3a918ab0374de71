//! The network between group clients and brokers. It delays and drops requests and responses.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_protocol::ResponseError;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;

use super::{Handler, Stage};
use crate::cluster::executor::TopicPartition;

const REQUEST_TIMEOUT_MS: u64 = 400;

/// Node id and incarnation.
pub(super) type Address = (i32, u64);

/// What happens to a request that is still in flight when its sender times out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnTimeout {
    Deliver,
    /// The request is lost with its connection. The heartbeat protocols rely on this, because they cannot recognize a
    /// stale heartbeat.
    Drop,
}

/// The `__consumer_offsets` partition of all groups.
pub(super) fn offsets_partition() -> TopicPartition {
    (CONSUMER_OFFSETS_TOPIC.into(), 0)
}

impl Stage {
    /// A random node that believes it leads the partition.
    pub(super) fn find_leader(&self, tp: &TopicPartition) -> Option<Address> {
        let leader = self.random_host(|host| host.partition(tp).is_some_and(|it| it.leader_epoch().is_some()));
        leader.map(|host| (host.id, host.incarnation))
    }

    /// Sends a client request, which runs `serve` on the node, and waits for the response.
    pub(super) async fn request<T: 'static>(
        self: &Rc<Self>,
        to: Option<Address>,
        on_timeout: OnTimeout,
        serve: impl AsyncFnOnce(&Handler<'_>) -> Result<T, ResponseError> + 'static,
    ) -> Result<T, ResponseError> {
        let (id, incarnation) = to.ok_or(ResponseError::NotLeaderOrFollower)?;
        let response = Rc::new(RefCell::new(None));
        let (stage, caller) = (self.clone(), Rc::downgrade(&response));
        self.spawn(Some((id, incarnation)), async move {
            if !stage.transmit(None).await || (on_timeout == OnTimeout::Drop && caller.strong_count() == 0) {
                return;
            }
            let response = serve(&Handler { stage: &stage, id }).await;
            if stage.transmit(None).await
                && let Some(caller) = caller.upgrade()
            {
                caller.replace(Some(response));
            }
        });
        let is_refused = || self.host(id).is_none_or(|host| host.incarnation != incarnation);
        let poll = || {
            let broken = || is_refused().then_some(Err(ResponseError::NetworkException));
            response.take().or_else(broken)
        };
        let response = self.within(REQUEST_TIMEOUT_MS, poll).await;
        response.unwrap_or(Err(ResponseError::RequestTimedOut))
    }
}
