//! What only the controller answers: another broker passes it on, and gives the answer to the client.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest, InitProducerIdRequest};
use node::metadata::features::{has_level_2, knows_security};
use weir_config::BrokerConfig;
use weir_network::connection::{ConnectionInfo, Outcome, Request, Service};
use weir_network::peers::{Cluster, Forwarded, ForwardedRequests, RequestOrigin};
use weir_wire::{Part, RequestHeader, Response};

use super::{Api, Context, Handler};

/// The APIs that change the metadata, or are answered of what only the controller knows.
const OF_CONTROLLER: [ApiKey; 20] = [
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
    ApiKey::InitProducerId,
    ApiKey::UnregisterBroker,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];
/// The APIs that are acknowledged only when their change is in force on every broker.
const IN_FORCE_EVERYWHERE: [ApiKey; 7] = [
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::ExpireDelegationToken,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
];
/// Those of [`OF_CONTROLLER`] that usually append nothing.
const NEVER_DELAYED: [ApiKey; 3] = [
    ApiKey::ListPartitionReassignments,
    ApiKey::DescribeQuorum,
    ApiKey::InitProducerId,
];
/// How long a change waits for a controller that cannot append, and how often it checks.
const MAX_TRANSFER_WAIT: Duration = Duration::from_secs(3);
const TRANSFER_POLL: Duration = Duration::from_millis(10);
/// Where what is passed on has arrived.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Kafka's number of a broker's loggers, which are its own.
const BROKER_LOGGER: i8 = 8;

impl Context {
    /// The cluster, where another node decides on the metadata.
    pub(super) fn controlled_by_other(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref().filter(|_| !self.node.is_controller())
    }

    /// Has the controller answer the same request, for what it makes of that, where something is to be made; this broker answers it
    /// afterwards. Without a controller it does not wait for one, because other requests share the connection.
    pub(super) async fn pass_on_if(&self, is_missing: bool, request: &Request) {
        let should_forward = is_missing && !self.node.lacks_controller();
        if let Some(cluster) = self.controlled_by_other().filter(|_| should_forward) {
            let _ = cluster
                .forward(RequestOrigin::on(&request.connection), frame(request))
                .await;
        }
    }
}

/// Has a request answered: by the controller if it is for that, else by its handler here.
pub(super) fn where_it_belongs(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let must_propagate = |_: &&Arc<Cluster>| {
        IN_FORCE_EVERYWHERE.iter().any(|key| request.header.api.is(*key)) && !is_passed_on(&request)
    };
    let cluster = context.cluster.as_ref().filter(must_propagate);
    let propagation = cluster.map(|cluster| (cluster.clone(), *context.node.applied().borrow()));
    let outcome = match is_mid_transfer(context, &request) {
        true => Outcome::later(after_transfer(context.clone(), request, handler)),
        false => dispatch(context, request, handler),
    };
    match propagation {
        Some((cluster, before)) => Outcome::later(once_in_force(context.clone(), cluster, before, outcome)),
        None => outcome,
    }
}

fn dispatch(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    match is_for_other(context, &request) {
        true => forward(context, request, handler),
        false => handler(context, request),
    }
}

/// Whether a request would change the metadata while this node is the controller but cannot append, as during a leadership transfer.
fn is_mid_transfer(context: &Context, request: &Request) -> bool {
    let is_any = |keys: &[ApiKey]| keys.iter().any(|key| request.header.api.is(*key));
    is_any(&OF_CONTROLLER)
        && !is_any(&NEVER_DELAYED)
        && context.cluster.is_some()
        && context.node.is_controller()
        && !context.node.metadata_partition().is_writable()
}

/// Kafka's brokers retry in this case, so not every client retries `NOT_CONTROLLER`.
async fn after_transfer(context: Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let begun = Instant::now();
    while is_mid_transfer(&context, &request) && begun.elapsed() < MAX_TRANSFER_WAIT {
        tokio::time::sleep(TRANSFER_POLL).await;
    }
    dispatch(&context, request, handler)
}

/// Delays a response until the other brokers have what was applied here after the metadata offset `before`.
async fn once_in_force(context: Arc<Context>, cluster: Arc<Cluster>, before: i64, mut outcome: Outcome) -> Outcome {
    while let Outcome::Later(later) | Outcome::Detached(later) = outcome {
        outcome = later.await;
    }
    let applied = *context.node.applied().borrow();
    if applied > before {
        cluster.await_applied_by_others(applied).await;
    }
    outcome
}

/// Whether a request has come by another broker, and not by a connection.
pub(super) fn is_passed_on(request: &Request) -> bool {
    request.connection.local == NOWHERE
}

/// Whether this request is for the controller, which is elsewhere.
fn is_for_other(context: &Context, request: &Request) -> bool {
    if request.header.api.key == weir_wire::versions::UNREGISTER_CONTROLLER {
        // A controller of an earlier release would close the connection.
        return context.controlled_by_other().is_some() && super::unregister_controller::is_enabled(context);
    }
    let of_controller = |_| OF_CONTROLLER.iter().find(|key| request.header.api.is(**key));
    let Some(key) = context.controlled_by_other().and_then(of_controller) else {
        return false;
    };
    let is_of_loggers = || {
        let body = request.decode::<IncrementalAlterConfigsRequest>();
        body.is_ok_and(|body| {
            body.resources
                .iter()
                .any(|resource| resource.resource_type == BROKER_LOGGER)
        })
    };
    match key {
        ApiKey::IncrementalAlterConfigs => !is_of_loggers(),
        // A controller of an earlier release would close the connection.
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => has_level_2(&context.node.image()),
        ApiKey::InitProducerId if context.with_id_reserves().is_some() || context.node.lacks_controller() => false,
        // One with a transactional id is for its coordinator.
        ApiKey::InitProducerId => {
            let body = request.decode::<InitProducerIdRequest>();
            body.is_ok_and(|body| body.transactional_id.is_none())
        }
        _ => true,
    }
}

/// Passes a request on. Where no controller is known the broker's own handler says so, in the words of its API.
pub(super) fn forward(context: &Arc<Context>, request: Request, handler: Handler) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let Some(cluster) = context.controlled_by_other() else {
            return handler(&context, request);
        };
        match cluster
            .forward(RequestOrigin::on(&request.connection), frame(&request))
            .await
        {
            Forwarded::Answered(response) => Response::whole(response).into(),
            Forwarded::NotSent => handler(&context, request),
            // A controller of an earlier release hangs up on these. This node can say why.
            Forwarded::Unknown if is_new(&request) && !knows_security(&context.node.image()) => {
                handler(&context, request)
            }
            Forwarded::Unknown => Outcome::Close(
                "no response from the controller; the outcome of the forwarded request is unknown".into(),
            ),
        }
    })
}

fn is_new(request: &Request) -> bool {
    let new = [ApiKey::AlterClientQuotas, ApiKey::AlterUserScramCredentials];
    new.into_iter().any(|key| request.header.api.is(key))
}

pub(super) fn frame(request: &Request) -> Bytes {
    let mut frame = BytesMut::with_capacity(request.body.len() + 64);
    request.header.encode(&mut frame);
    frame.extend_from_slice(&request.body);
    frame.freeze()
}

impl ForwardedRequests for Api {
    fn config(&self) -> Arc<BrokerConfig> {
        self.context.config.load_full()
    }

    fn handle<'a>(&'a self, asker: &'a RequestOrigin, frame: Bytes) -> BoxFuture<'a, Result<Bytes, String>> {
        Box::pin(self.answer_forwarded(asker, frame))
    }

    fn allocate_producer_ids(&self, broker_id: i32) -> BoxFuture<'_, Option<Range<i64>>> {
        Box::pin(self.context.allocate_id_block(broker_id))
    }

    fn share_producer_ids(&self) -> Option<Range<i64>> {
        self.context.share_producer_ids()
    }
}

impl Api {
    pub(super) async fn answer_forwarded(&self, asker: &RequestOrigin, mut frame: Bytes) -> Result<Bytes, String> {
        let header = RequestHeader::decode(&mut frame).map_err(|error| error.to_string())?;
        let client = asker.client.parse().unwrap_or(NOWHERE);
        let connection = ConnectionInfo::new(0, client, NOWHERE, asker.listener.as_str().into());
        let request = Request {
            header,
            body: frame,
            connection: Arc::new(connection.of(asker.identity())),
            received_at: Instant::now(),
        };
        let mut outcome = self.call(request);
        loop {
            outcome = match outcome {
                Outcome::Ready(response) => return Ok(whole_frame(response)),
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

fn whole_frame(response: Response) -> Bytes {
    let mut bytes = BytesMut::with_capacity(response.len() as usize);
    for part in response.into_parts() {
        // What the controller answers has no files in it.
        if let Part::Bytes(part) = part {
            bytes.extend_from_slice(&part);
        }
    }
    bytes.freeze()
}
