//! A node's clocks, sent before each [`Frame::Alive`](super::Frame::Alive).
//!
//! The frame is a Raft message for [`CLOCK_REPORT_GROUP`] from no member. Its context is
//!
//! ```text
//! system time i64 | cluster time i64, if one is agreed        milliseconds since 1970, big-endian
//! ```

use bytes::Buf;
use consensus::PeerMessage;
use storage::journal::GroupId;
use uuid::Uuid;

use super::frame::{OutboundFrame, empty_message};
use crate::base::clock::agreement::Report;

/// No topic has this id, and no partition this index.
pub(crate) const CLOCK_REPORT_GROUP: GroupId = GroupId::new(Uuid::nil(), -3);

pub(crate) fn encode(report: Report) -> OutboundFrame {
    let mut peer = empty_message();
    let times = std::iter::once(report.system_ms).chain(report.agreed_ms);
    peer.message.context = times.flat_map(i64::to_be_bytes).collect();
    OutboundFrame::Reserved(CLOCK_REPORT_GROUP, peer)
}

pub(crate) fn decode(peer: &PeerMessage) -> Option<Report> {
    let mut times = &peer.message.context[..];
    Some(Report {
        system_ms: times.try_get_i64().ok()?,
        agreed_ms: times.try_get_i64().ok(),
    })
}
