//! UnregisterBroker, version 0: abandons the data directory of a stopped broker. A broker without replicas leaves the
//! cluster. Otherwise, the next broker that starts with its id and an empty directory takes over its replicas.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_protocol::protocol::Encodable;
use node::metadata::decide::{Decommission, decommission_dir};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::{Context, reply};
use crate::controller::decide::{ApiError, Decision};
use crate::error_fields::ErrorFields;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: UnregisterBrokerRequest = or_close!(request.decode());
    unregister::<UnregisterBrokerResponse>(context, request, body.broker_id.0)
}

/// Abandons a node's data directory, and responds.
pub(super) fn unregister<R: ErrorFields + Encodable + 'static>(
    context: &Arc<Context>,
    request: Request,
    node_id: i32,
) -> Outcome {
    let refusal = context.node.decommission_error(node_id);
    let change = propose(context, &request, |decide| match refusal {
        Some(refusal) => Decision::without_records(Err(ApiError::from(refusal))),
        None => {
            let decision = decommission_dir(decide.image, node_id);
            let response = match decision.response {
                Decommission::Left | Decommission::ToBeReplaced => Ok(()),
                Decommission::Unknown => Err(ApiError::new(
                    ResponseError::BrokerIdNotRegistered,
                    format!("Broker ID {node_id} is not currently registered."),
                )),
            };
            Decision {
                records: decision.records,
                response,
            }
        }
    });
    let context = context.clone();
    Outcome::later(async move {
        let (decided, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        let error = decided.and(result).err();
        reply(&request, &R::default().with_error(&error), error.is_some())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_node::TestNode;

    #[tokio::test]
    async fn rejects_running_and_unknown_brokers() {
        let node = TestNode::start(&[]);
        let request = |id: i32| UnregisterBrokerRequest::default().with_broker_id(id.into());
        let own = node.call(0, &request(1)).await;
        assert_eq!(own.error_code, ResponseError::PolicyViolation.code());
        assert!(
            own.error_message
                .is_some_and(|text| text.contains("stop it, and retry"))
        );
        let unknown = node.call(0, &request(77)).await;
        assert_eq!(unknown.error_code, ResponseError::BrokerIdNotRegistered.code());
    }
}
