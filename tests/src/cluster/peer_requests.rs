//! Carries Kafka requests between brokers, as bytes, and passes them to the real code that serves them. Requests and responses are
//! delayed and lost, and requests arrive twice.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey, ProduceRequest, ProduceResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::sync::oneshot;
use weir_coordinator::codec::share_state;
use weir_coordinator::service::share::persister;
use weir_coordinator::service::{PeerRequest, transaction};
use weir_coordinator::share::Key;
use weir_wire::RequestHeader;

use super::broker::Call;
use super::executor::Stage;
use super::handler::Handler;

/// Most connections break after this long without a response. Some never do, to exercise the broker's own timeouts.
const CONNECTION_TIMEOUT_MS: u64 = 600;
const NEVER_MS: u64 = 1 << 40;
const WELL_FORMED: &str = "brokers exchange well-formed messages";

/// The sender for the first response. `None` after the connection closes.
type Connection = Rc<RefCell<Option<oneshot::Sender<Bytes>>>>;

fn is_closed(connection: &Connection) -> bool {
    connection.borrow().as_ref().is_none_or(oneshot::Sender::is_closed)
}

impl<L: 'static> Stage<L> {
    /// Executes a call made by node `from`.
    pub(super) async fn complete(self: Rc<Self>, from: i32, call: Call) {
        match call {
            Call::Request(to, request, sender) => self.exchange(from, to, request, sender).await,
            Call::ProducerId(sender) => {
                self.sleep(self.between(0, 20)).await;
                if !self.fault_chance(10) {
                    _ = sender.send(self.new_producer_id());
                }
            }
        }
    }

    async fn exchange(self: &Rc<Self>, from: i32, to: i32, request: PeerRequest, sender: oneshot::Sender<Bytes>) {
        if from == to {
            let handler = Handler { stage: self, id: to };
            if let Some(response) = handler.serve_peer(&request, false).await {
                _ = sender.send(response);
            }
            return;
        }
        let Some(incarnation) = self.host(to).map(|host| host.incarnation) else {
            return;
        };
        let connection = Rc::new(RefCell::new(Some(sender)));
        let duplicate_after_ms = self.fault_chance(6).then(|| self.between(0, 150));
        for after_ms in [0].into_iter().chain(duplicate_after_ms) {
            let (stage, request, connection) = (self.clone(), request.clone(), connection.clone());
            self.spawn(Some((to, incarnation)), async move {
                stage.sleep(after_ms).await;
                let handler = Handler { stage: &stage, id: to };
                if stage.transmit(Some((from, to))).await
                    && let Some(response) = handler.serve_peer(&request, is_closed(&connection)).await
                    && stage.transmit(Some((to, from))).await
                    && let Some(sender) = connection.take()
                {
                    _ = sender.send(response);
                }
            });
        }
        let timeout_ms = if self.fault_chance(15) {
            NEVER_MS
        } else {
            CONNECTION_TIMEOUT_MS
        };
        let has_ended = || is_closed(&connection) || self.host(to).is_none_or(|host| host.incarnation != incarnation);
        self.within(timeout_ms, || has_ended().then_some(())).await;
        connection.take();
    }
}

impl<L> Handler<'_, L> {
    /// Returns the response frame, or `None` if the request is dropped. `is_late` means that the sender has stopped
    /// waiting.
    async fn serve_peer(&self, request: &PeerRequest, is_late: bool) -> Option<Bytes> {
        let (broker, mut body, mut response) = (self.broker(), request.frame.clone(), BytesMut::new());
        let header = RequestHeader::decode(&mut body).expect(WELL_FORMED);
        let (api, version) = (request.key, header.api_version);
        header.put_response_header(&mut response);
        if is_late {
            self.stage.count("inter-broker requests delivered late");
        }
        match api {
            ApiKey::WriteTxnMarkers => {
                let all = transaction::Markers::from_request(Decodable::decode(&mut body, version).expect(WELL_FORMED));
                // Before transaction version 2, a late marker is indistinguishable from the next transaction's marker
                // (KAFKA-17754).
                if is_late && !all[0].bumps_epoch {
                    return None;
                }
                self.stage.trace(format!("node {} gets {all:?}", self.id));
                let (written, _) = transaction::write_txn_markers(&*broker, all, Ok(())).await;
                written.encode(&mut response, version).expect(WELL_FORMED);
            }
            ApiKey::AddPartitionsToTxn => {
                let mut request = AddPartitionsToTxnRequest::decode(&mut body, version).expect(WELL_FORMED);
                let result = transaction::add_partitions(&*broker, request.transactions.remove(0), version, None).await;
                let results = AddPartitionsToTxnResponse::default().with_results_by_transaction(vec![result]);
                results.encode(&mut response, version).expect(WELL_FORMED);
            }
            ApiKey::Produce => {
                let request = ProduceRequest::decode(&mut body, version).expect(WELL_FORMED);
                let code = transaction::code_of(&self.append_dead_letters(request).await, true);
                let partition = PartitionProduceResponse::default().with_error_code(code);
                let topic = TopicProduceResponse::default().with_partition_responses(vec![partition]);
                let results = ProduceResponse::default().with_responses(vec![topic]);
                results.encode(&mut response, version).expect(WELL_FORMED);
            }
            // The simulation creates the internal topics itself.
            ApiKey::FindCoordinator => return None,
            _ => {
                let (group, mut topics) = share_state::decode_request(api, version, &body).expect(WELL_FORMED);
                let (topic_id, mut partitions) = topics.remove(0);
                let (partition, ask) = partitions.remove(0);
                let key = Key {
                    group,
                    topic_id,
                    partition,
                };
                let line = format!("node {} gets {ask:?} for {key}", self.id);
                let result = persister::call_local_coordinator(&*broker, &key, ask).await;
                self.stage
                    .trace(format!("{line}: {:?}", result.as_ref().map(|it| it.summary)));
                let results = vec![(topic_id, vec![(partition, result)])];
                response.extend_from_slice(&share_state::encode_response(api, version, &results));
            }
        }
        Some(response.freeze())
    }

    /// Rejects some batches as too large, so that the broker falls back to smaller ones.
    async fn append_dead_letters(&self, mut request: ProduceRequest) -> Result<(), ResponseError> {
        if self.stage.fault_chance(20) {
            return Err(ResponseError::MessageTooLarge);
        }
        let mut topic = request.topic_data.remove(0);
        let data = topic.partition_data.remove(0);
        let batch = data.records.expect(WELL_FORMED);
        self.append(&(topic.name.as_str().into(), data.index), batch.clone())
            .await?;
        self.stage.dead_letters.borrow_mut().push(batch);
        Ok(())
    }
}
