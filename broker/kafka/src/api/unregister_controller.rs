//! UnregisterController, version 0: a controller-only node that has stopped leaves the cluster.
//!
//! Deviation: a node has one registration for all its roles, so a node that is also a broker is removed with UnregisterBroker.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use node::metadata::image::Roles;
use weir_network::connection::{Outcome, Request};

use super::unregister_broker::unregister;
use super::{Context, reply};
use crate::controller::decide::ApiError;
use crate::error_fields::ErrorFields;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: UnregisterControllerRequest = or_close!(request.decode());
    let node_id = body.controller_id;
    let Err(error) = check_can_unregister(context, node_id) else {
        return unregister::<UnregisterControllerResponse>(context, request, node_id);
    };
    let response = UnregisterControllerResponse::default().with_error(&error);
    reply(&request, &response, true)
}

fn check_can_unregister(context: &Context, node_id: i32) -> Result<(), ApiError> {
    let image = context.node.image();
    if !context.node.is_controller() {
        Err(ApiError::new(ResponseError::NotController, "No controller is active."))
    } else if node_id == context.config.load().node_id {
        Err(ApiError::invalid_request(
            "The active controller cannot unregister itself.",
        ))
    } else if image.broker(node_id).is_none() || image.roles(node_id) == Roles::Broker {
        let message = format!("Controller ID {node_id} is not currently registered.");
        Err(ApiError::new(ResponseError::ControllerIdNotRegistered, message))
    } else if image.roles(node_id) == Roles::Combined {
        let message = format!("Node {node_id} is also a broker: unregister the broker instead.");
        Err(ApiError::invalid_request(message))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_node::TestNode;

    #[tokio::test]
    async fn rejects_active_controller_and_unknown_nodes() {
        let node = TestNode::start(&[]);
        let code = |id| check_can_unregister(&node.context, id).unwrap_err().code();
        assert_eq!((code(1), code(77)), (ResponseError::InvalidRequest.code(), 136));
    }
}
