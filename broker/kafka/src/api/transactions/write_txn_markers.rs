//! WriteTxnMarkers, versions 1 and 2: sent by remote coordinators, and by tools that abort a hanging transaction.
//!
//! Deviation: internal topics other than `__consumer_offsets` reject markers with INVALID_TOPIC_EXCEPTION.

use std::sync::Arc;

use kafka_protocol::messages::WriteTxnMarkersRequest;
use weir_coordinator::service::transaction::{Markers, write_txn_markers};
use weir_network::connection::{Outcome, Request};

use crate::api::Context;
use crate::api::group_response::{encode, without_client_id};
use crate::api::response_budget::check_count;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = without_client_id(&request.header);
    let all = Markers::from_request(or_close!(request.decode::<WriteTxnMarkersRequest>()));
    or_close!(check_count(
        &context.limits,
        all.iter().map(|it| it.partitions.len()).sum()
    ));
    let written = write_txn_markers(&**context, all, context.authorizer(&request).check_cluster());
    Outcome::later(async move {
        let (response, failed) = written.await;
        encode(&header, &response, failed)
    })
}
