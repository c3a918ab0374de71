//! Forwards requests that only the controller can handle, and relays its response to the client.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest};
use weir_config::BrokerConfig;
use weir_network::connection::{ConnectionInfo, Outcome, Request, Service};
use weir_network::peers::{Cluster, Forwarded, ForwardedRequests, RequestOrigin};
use weir_wire::{Part, RequestHeader, Response};

use super::{Api, Context, Handler};
use crate::controller::describe::BROKER_LOGGER;

/// The APIs that change the metadata or read state that only the controller has.
const CONTROLLER_APIS: [ApiKey; 20] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::CreatePartitions,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterClientQuotas,
    ApiKey::UpdateFeatures,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::DescribeQuorum,
    ApiKey::UnregisterBroker,
    ApiKey::UnregisterController,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];
/// The APIs that are acknowledged only after every broker has applied their change.
const APIS_AWAITING_PROPAGATION: [ApiKey; 7] = [
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::ExpireDelegationToken,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
];
/// The [`CONTROLLER_APIS`] that usually append nothing.
const APIS_EXEMPT_FROM_TRANSFER_WAIT: [ApiKey; 2] = [ApiKey::ListPartitionReassignments, ApiKey::DescribeQuorum];
/// How long a metadata change waits while the controller cannot append, as during a leadership transfer.
const MAX_TRANSFER_WAIT: Duration = Duration::from_secs(3);
const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The placeholder local address that marks a forwarded request.
const FORWARDED_MARKER_ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

impl Context {
    /// Returns the cluster, unless this node is the controller or standalone.
    pub(super) fn cluster_if_not_controller(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref().filter(|_| !self.node.is_controller())
    }

    /// If `is_missing`, forwards the request so that the controller auto-creates its topics, and discards the response.
    /// Does not wait for a controller election, because other requests share the connection.
    pub(super) async fn forward_if_topics_missing(&self, is_missing: bool, request: &Request) {
        let should_forward = is_missing && !self.node.lacks_controller();
        if let Some(cluster) = self.cluster_if_not_controller().filter(|_| should_forward) {
            let _ = send_to_controller(cluster, request).await;
        }
    }
}

/// Forwards a controller request to the controller, and runs any other request locally.
pub(super) fn route(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let must_propagate = |_: &&Arc<Cluster>| {
        APIS_AWAITING_PROPAGATION.iter().any(|key| request.header.api.is(*key)) && !is_forwarded(&request)
    };
    let cluster = context.cluster.as_ref().filter(must_propagate);
    let propagation = cluster.map(|cluster| (cluster.clone(), *context.node.applied().borrow()));
    let outcome = match is_blocked_by_leader_transfer(context, &request) {
        true => Outcome::later(dispatch_after_leader_transfer(context.clone(), request, handler)),
        false => dispatch(context, request, handler),
    };
    match propagation {
        Some((cluster, before)) => Outcome::later(await_propagation(context.clone(), cluster, before, outcome)),
        None => outcome,
    }
}

fn dispatch(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    match must_forward(context, &request) {
        true => forward(context, request, handler),
        false => handler(context, request),
    }
}

/// Whether a request would change the metadata while this node is the controller but cannot append, as during a leadership transfer.
fn is_blocked_by_leader_transfer(context: &Context, request: &Request) -> bool {
    let is_any = |keys: &[ApiKey]| keys.iter().any(|key| request.header.api.is(*key));
    is_any(&CONTROLLER_APIS)
        && !is_any(&APIS_EXEMPT_FROM_TRANSFER_WAIT)
        && context.cluster.is_some()
        && context.node.is_controller()
        && !context.node.metadata_partition().is_writable()
}

/// Waits up to [`MAX_TRANSFER_WAIT`] for the controller's leadership transfer, then dispatches the request. Not every
/// client retries `NOT_CONTROLLER`, because Kafka's brokers retry on their behalf.
async fn dispatch_after_leader_transfer(context: Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let begun = Instant::now();
    while is_blocked_by_leader_transfer(&context, &request) && begun.elapsed() < MAX_TRANSFER_WAIT {
        tokio::time::sleep(TRANSFER_POLL_INTERVAL).await;
    }
    dispatch(&context, request, handler)
}

/// Delays a response until the other brokers have applied the metadata that this node applied after offset `before`.
async fn await_propagation(context: Arc<Context>, cluster: Arc<Cluster>, before: i64, mut outcome: Outcome) -> Outcome {
    while let Outcome::Later(later) | Outcome::Detached(later) = outcome {
        outcome = later.await;
    }
    let applied = *context.node.applied().borrow();
    if applied > before {
        cluster.await_applied_by_others(applied).await;
    }
    outcome
}

pub(super) fn is_forwarded(request: &Request) -> bool {
    request.connection.local == FORWARDED_MARKER_ADDR
}

fn must_forward(context: &Context, request: &Request) -> bool {
    let controller_api = |_| CONTROLLER_APIS.iter().find(|key| request.header.api.is(**key));
    let Some(key) = context.cluster_if_not_controller().and_then(controller_api) else {
        return false;
    };
    let alters_loggers = || {
        let body = request.decode::<IncrementalAlterConfigsRequest>();
        body.is_ok_and(|body| {
            body.resources
                .iter()
                .any(|resource| resource.resource_type == BROKER_LOGGER)
        })
    };
    *key != ApiKey::IncrementalAlterConfigs || !alters_loggers()
}

/// Forwards a request. If no controller is known, the local handler returns its API's error for that.
pub(super) fn forward(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let Some(cluster) = context.cluster_if_not_controller() else {
            return handler(&context, request);
        };
        match send_to_controller(cluster, &request).await {
            Forwarded::Answered(response) => {
                let (response, mut failed) = (Response::whole(response), false);
                response.for_each_error(request.header.api, request.header.api_version, &mut |_| failed = true);
                response.failed(failed).into()
            }
            Forwarded::NotSent => handler(&context, request),
            Forwarded::Unknown => Outcome::Close(
                "no response from the controller; the outcome of the forwarded request is unknown".into(),
            ),
        }
    })
}

/// Sends a client's request to the controller, with the client's identity.
pub(super) async fn send_to_controller(cluster: &Arc<Cluster>, request: &Request) -> Forwarded {
    let mut frame = BytesMut::with_capacity(request.body.len() + 64);
    request.header.encode(&mut frame);
    frame.extend_from_slice(&request.body);
    let origin = RequestOrigin::on(&request.connection);
    cluster.forward(origin, frame.freeze()).await
}

impl ForwardedRequests for Api {
    fn config(&self) -> Arc<BrokerConfig> {
        self.context.config.load_full()
    }

    fn handle<'a>(&'a self, origin: &'a RequestOrigin, frame: Bytes) -> BoxFuture<'a, Result<Bytes, String>> {
        Box::pin(self.handle_forwarded(origin, frame))
    }

    fn allocate_producer_ids(&self, broker_id: i32) -> BoxFuture<'_, Option<Range<i64>>> {
        Box::pin(self.context.allocate_id_block(broker_id))
    }

    fn share_producer_ids(&self) -> Option<Range<i64>> {
        self.context.donate_producer_ids()
    }
}

impl Api {
    pub(super) async fn handle_forwarded(&self, origin: &RequestOrigin, mut frame: Bytes) -> Result<Bytes, String> {
        let header = RequestHeader::decode(&mut frame).map_err(|error| error.to_string())?;
        let client = origin.client.parse().unwrap_or(FORWARDED_MARKER_ADDR);
        let connection = ConnectionInfo::new(0, client, FORWARDED_MARKER_ADDR, origin.listener.as_str().into());
        let request = Request {
            header,
            body: frame,
            connection: Arc::new(connection.of(origin.identity())),
            received_at: Instant::now(),
        };
        let mut outcome = self.call(request);
        loop {
            outcome = match outcome {
                Outcome::Ready(response) => return Ok(response_to_bytes(&response)),
                Outcome::Later(later) | Outcome::Detached(later) => later.await,
                Outcome::Large(build) => tokio::task::spawn_blocking(build)
                    .await
                    .map_err(|error| error.to_string())?,
                Outcome::Silent => return Err("the forwarded request produced no response".to_owned()),
                Outcome::Close(reason) => return Err(reason.into_owned()),
            };
        }
    }
}

/// The frame of an admin response, which has no file ranges.
pub(super) fn response_to_bytes(response: &Response) -> Bytes {
    let mut bytes = BytesMut::with_capacity(response.len() as usize);
    bytes.extend_from_slice(&response.head);
    for part in &response.rest {
        if let Part::Bytes(part) = part {
            bytes.extend_from_slice(part);
        }
    }
    bytes.freeze()
}
