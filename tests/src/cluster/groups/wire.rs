//! Requests on their way: they and their answers are delayed and lost.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_protocol::ResponseError;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;

use super::{Handler, Stage};
use crate::cluster::stage::Place;

/// So long a client waits for an answer.
const PATIENCE_MS: u64 = 400;

/// A node, and its life.
pub(super) type Address = (i32, u64);

/// What becomes of a request that is still on its way when its sender gives up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Late {
    /// It arrives all the same.
    Arrives,
    /// It is lost with its connection. Nothing in a heartbeat tells it from the one before, so the protocols rest on that.
    IsLost,
}

/// Where all groups have their records.
pub(super) fn coordinators() -> Place {
    (CONSUMER_OFFSETS_TOPIC.into(), 0)
}

impl Stage {
    /// One of the nodes that take themselves for a partition's leader.
    pub(super) fn find_leader(&self, place: &Place) -> Option<Address> {
        let leader = self.some_host(|host| host.partition(place).is_some_and(|it| it.leader_epoch().is_some()));
        leader.map(|host| (host.id, host.life))
    }

    /// A client has `serve` done on a node, and waits for the answer.
    pub(super) async fn ask<T: 'static>(
        self: &Rc<Self>,
        to: Option<Address>,
        late: Late,
        serve: impl AsyncFnOnce(&Handler<'_>) -> Result<T, ResponseError> + 'static,
    ) -> Result<T, ResponseError> {
        let (id, life) = to.ok_or(ResponseError::NotLeaderOrFollower)?;
        let answer = Rc::new(RefCell::new(None));
        let (stage, asker) = (self.clone(), Rc::downgrade(&answer));
        self.spawn(Some((id, life)), async move {
            if !stage.travel(None).await || (late == Late::IsLost && asker.strong_count() == 0) {
                return;
            }
            let answer = serve(&Handler { stage: &stage, id }).await;
            if stage.travel(None).await
                && let Some(asker) = asker.upgrade()
            {
                asker.replace(Some(answer));
            }
        });
        let is_refused = || self.host(id).is_none_or(|host| host.life != life);
        let look = || {
            let broken = || is_refused().then_some(Err(ResponseError::NetworkException));
            answer.take().or_else(broken)
        };
        let answer = self.within(PATIENCE_MS, look).await;
        answer.unwrap_or(Err(ResponseError::RequestTimedOut))
    }
}
