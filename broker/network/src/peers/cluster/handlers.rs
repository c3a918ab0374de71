//! Handles requests from other nodes.

use std::sync::Arc;

use bytes::Bytes;
use consensus::member_of;
use model::Error;
use node::metadata::Decision;
use node::metadata::decide::{Registration, admit, is_out};
use node::metadata::image::Image;
use node::metadata::quorum::Declaration;
use node::metadata::record::{BrokerEndpoint, Directory};
use node::{Committed, Node};
use uuid::Uuid;

use super::requests::APPLY_TIMEOUT;
use super::{Cluster, roles};
use crate::peers::call::{Endpoint, PeerRequest, PeerResponse, RequestOrigin, TableChange};

impl Cluster {
    pub(in crate::peers) fn handle_request(&self, request: PeerRequest, body: Bytes) -> (PeerResponse, Bytes) {
        let response = match request {
            PeerRequest::State => {
                let state = self.own_bootstrap_state();
                PeerResponse::State {
                    node_id: state.node_id,
                    cluster_id: state.cluster_id,
                    list: state.list,
                    life: self.incarnation,
                }
            }
            PeerRequest::Join { node_id, directory } => self.runtime.block_on(self.admit_node(node_id, directory)),
            PeerRequest::Register {
                node_id,
                directory: (id, epoch),
                life,
                endpoints,
                rack,
                secondary_dirs,
                settings,
            } => {
                // A directory missing from the controller's committed metadata was removed from the cluster.
                let image = self.controller_image();
                if let Some(reason) = image.and_then(|image| is_out(&image, node_id, Directory { id, epoch })) {
                    return (PeerResponse::Refused(reason), Bytes::new());
                }
                let endpoint = |endpoint: Endpoint| BrokerEndpoint {
                    name: endpoint.name,
                    host: endpoint.host,
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                };
                let registration = Registration {
                    node_id,
                    incarnation_id: life,
                    endpoints: endpoints.into_iter().map(endpoint).collect(),
                    rack,
                };
                let declaration = Declaration::from(settings);
                let registering = self.handle_register(&registration, secondary_dirs, &declaration);
                self.runtime.block_on(registering)
            }
            PeerRequest::Request(origin) => return self.handle_forwarded(&origin, body),
            PeerRequest::Table { topic, change } => {
                return self.runtime.block_on(self.handle_table_change(&topic, change));
            }
            PeerRequest::Applied { until } => {
                self.runtime.block_on(self.await_applied(until, APPLY_TIMEOUT));
                let applied = self.node().map_or(0, |node| *node.applied().borrow());
                PeerResponse::Done { applied }
            }
            PeerRequest::AllocateProducerIds { node_id } => self.allocate_producer_ids(node_id),
            PeerRequest::ShareProducerIds => self.share_producer_ids(),
            PeerRequest::DiskUsage => return self.report_disk_usage(),
            PeerRequest::LedBy { node_id } => self.handle_leader_query(node_id),
            PeerRequest::Stopping { node_id, life } => self.handle_stopping(node_id, life),
            // The listener handles these, because it owns the connection.
            PeerRequest::Files { .. } | PeerRequest::Relay { .. } => {
                PeerResponse::Refused("this request needs its own connection".to_owned())
            }
        };
        (response, Bytes::new())
    }

    /// The metadata image, if this node is the controller.
    fn controller_image(&self) -> Option<Arc<Image>> {
        let node = self.node().filter(|node| node.is_controller())?;
        Some(node.image().clone())
    }

    /// The node and `service`, if both have started and this node is the controller; otherwise the response to send.
    pub(super) fn require_controller<T>(&self, service: Option<T>) -> Result<(Arc<Node>, T), PeerResponse> {
        let starting = || PeerResponse::Later("the node is still starting".to_owned());
        let (node, service) = self.node().zip(service).ok_or_else(starting)?;
        if !node.is_controller() {
            let controller = node.metadata_partition().known_leader().map(|(leader, _)| leader);
            let address = controller.and_then(|id| self.address_of(id)).map(|it| it.to_string());
            return Err(PeerResponse::NotController { controller, address });
        }
        Ok((node, service))
    }

    async fn handle_table_change(&self, topic: &str, change: TableChange) -> (PeerResponse, Bytes) {
        let (node, tables) = match self.require_controller(self.services.tables.get()) {
            Ok(ready) => ready,
            Err(response) => return (response, Bytes::new()),
        };
        let changed = match change.into_definition() {
            Ok(change) => tables.change_here(topic, &change).await,
            Err(error) => Err(error),
        };
        match changed {
            Ok(existed) => {
                let applied = *node.applied().borrow();
                (PeerResponse::Done { applied }, vec![u8::from(existed)].into())
            }
            Err(Error::Invalid { reason, .. }) => (PeerResponse::Refused(reason), Bytes::new()),
            Err(error) => (PeerResponse::Later(error.to_string()), Bytes::new()),
        }
    }

    async fn admit_node(&self, node_id: i32, directory: Uuid) -> PeerResponse {
        // Before the bootstrap node has registered, voters would be chosen without it and regardless of roles.
        if self
            .controller_image()
            .is_some_and(|image| image.broker(self.node_id).is_none())
        {
            return PeerResponse::Later("the cluster is still being bootstrapped".to_owned());
        }
        let (admitted, response) = self.propose_and_wait(|image| admit(image, node_id, directory)).await;
        let first = self
            .node()
            .and_then(|node| node.meta().place)
            .map(|member| member.first);
        match (admitted, first) {
            (Some(Ok(directory)), Some(first)) => PeerResponse::Joined {
                cluster_id: self.cluster_id(),
                first,
                own: member_of(node_id, directory.epoch),
            },
            (Some(Err(refusal)), _) => PeerResponse::Refused(refusal.message),
            _ => response,
        }
    }

    fn handle_forwarded(&self, origin: &RequestOrigin, frame: Bytes) -> (PeerResponse, Bytes) {
        let (node, api) = match self.require_controller(self.api.get()) {
            Ok(ready) => ready,
            Err(response) => return (response, Bytes::new()),
        };
        match self.runtime.block_on(api.handle(origin, frame)) {
            Ok(response) => {
                let applied = *node.applied().borrow();
                (PeerResponse::Done { applied }, response)
            }
            Err(reason) => (PeerResponse::Refused(reason), Bytes::new()),
        }
    }

    pub(super) async fn handle_register(
        &self,
        registration: &Registration,
        secondary_dirs: u32,
        declaration: &Declaration,
    ) -> PeerResponse {
        let register = |image: &Image| roles::register(image, registration, secondary_dirs, declaration);
        match self.propose_and_wait(register).await {
            (Some(Err(reason)), _) => PeerResponse::Refused(reason),
            (_, response) => response,
        }
    }

    /// Proposes a metadata change as the controller, and waits until it is committed and applied.
    async fn propose_and_wait<R>(&self, decide: impl FnOnce(&Image) -> Decision<R>) -> (Option<R>, PeerResponse) {
        let (node, ()) = match self.require_controller(Some(())) {
            Ok(ready) => ready,
            Err(response) => return (None, response),
        };
        let log_end = node.metadata_partition().end();
        let proposal = match node.propose(decide) {
            Ok(proposal) => proposal,
            Err(error) => return (None, PeerResponse::Later(error.to_string())),
        };
        let end = proposal.end.unwrap_or(log_end);
        if !matches!(node.metadata_partition().committed(end).await, Ok(Committed::Yes)) {
            let reason = "another node has become the controller";
            return (None, PeerResponse::Later(reason.to_owned()));
        }
        let mut applied = node.applied();
        _ = applied.wait_for(|applied| *applied >= end.offset).await;
        (Some(proposal.response), PeerResponse::Done { applied: end.offset })
    }
}
