//! Patches `throttle_time_ms` into an encoded response, so that handlers need not know about quotas.

#[cfg(test)]
mod tests;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ProduceResponse};
use kafka_protocol::protocol::Decodable;

use super::header::RequestHeader;
use super::response::{Part, Response, SIZE_LEN};

/// The position of `throttle_time_ms` in a response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FieldPosition {
    Absent,
    /// At this byte offset.
    Offset(usize),
    /// The last field, with no tagged fields after it.
    Last,
    /// Between the topic list and the tagged fields.
    InProduce,
    /// Between the API list and the tagged fields.
    InApiVersions,
}

fn field_position(header: &RequestHeader) -> FieldPosition {
    use ApiKey::*;
    let from = |first: i16, position| {
        if header.api_version >= first {
            position
        } else {
            FieldPosition::Absent
        }
    };
    let front = FieldPosition::Offset(0);
    match ApiKey::try_from(header.api.key) {
        Ok(Produce) => FieldPosition::InProduce,
        // A request with an unsupported version gets a version 0 response.
        Ok(ApiVersions) if !header.api.serves(header.api_version) => FieldPosition::Absent,
        Ok(ApiVersions) => from(1, FieldPosition::InApiVersions),
        Ok(FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups) => from(1, front),
        Ok(ListOffsets | JoinGroup) => from(2, front),
        Ok(Metadata | OffsetCommit | OffsetFetch) => from(3, front),
        Ok(OffsetDelete) => FieldPosition::Offset(2),
        Ok(CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken) => {
            FieldPosition::Last
        }
        Ok(SaslHandshake | SaslAuthenticate | WriteTxnMarkers | DescribeQuorum) => FieldPosition::Absent,
        Ok(InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState) => FieldPosition::Absent,
        Ok(DeleteShareGroupState | ReadShareGroupStateSummary) => FieldPosition::Absent,
        _ => front,
    }
}

impl Response {
    /// Raises the throttle time to at least `pause_ms`, if the version has the field. Returns the resulting value,
    /// since the handler or the controller may have set a larger one.
    pub fn throttle(&mut self, header: &RequestHeader, pause_ms: u64) -> u64 {
        let wanted = i32::try_from(pause_ms).unwrap_or(i32::MAX);
        let is_flexible = header.is_flexible();
        let body = SIZE_LEN + 4 + usize::from(is_flexible && !header.api.is(ApiKey::ApiVersions));
        let at = match field_position(header) {
            FieldPosition::Offset(bytes) => Some(body + bytes),
            FieldPosition::Last => (self.len() as usize).checked_sub(4 + usize::from(is_flexible)),
            FieldPosition::InApiVersions => api_keys_end(&self.head, body, is_flexible),
            FieldPosition::InProduce if wanted > 0 => return self.throttle_produce(header, body, wanted),
            FieldPosition::InProduce | FieldPosition::Absent => None,
        };
        let effective = at.and_then(|at| self.raise_i32_at(at, wanted));
        effective.unwrap_or(wanted) as u64
    }

    fn throttle_produce(&mut self, header: &RequestHeader, body: usize, wanted: i32) -> u64 {
        if let Ok(decoded) = ProduceResponse::decode(&mut self.head.slice(body..), header.api_version)
            && let Ok(again) = Response::encode(header, &decoded.with_throttle_time_ms(wanted))
        {
            *self = again.failed(self.failed);
        }
        wanted as u64
    }

    /// Raises the i32 at this frame position to at least `wanted`, and returns the result.
    fn raise_i32_at(&mut self, mut at: usize, wanted: i32) -> Option<i32> {
        let rest = self.rest.iter_mut().map_while(|part| match part {
            Part::Bytes(bytes) => Some(bytes),
            Part::File { .. } => None,
        });
        for part in std::iter::once(&mut self.head).chain(rest) {
            if at >= part.len() {
                at -= part.len();
                continue;
            }
            let current = i32::from_be_bytes(*part[at..].first_chunk()?);
            if current < wanted {
                let mut changed = BytesMut::from(std::mem::take(part));
                changed[at..at + 4].copy_from_slice(&wanted.to_be_bytes());
                *part = changed.freeze();
            }
            return Some(current.max(wanted));
        }
        None
    }
}

/// The position after an ApiVersions response's API list, which follows the error code and has three i16s per API.
fn api_keys_end(frame: &Bytes, body: usize, is_flexible: bool) -> Option<usize> {
    let mut reader = crate::Reader::new(frame.get(body + 2..)?, is_flexible);
    let entry_len = 6 + usize::from(is_flexible);
    let count = reader.count(entry_len).ok()?;
    Some(frame.len() - reader.remaining() + count * entry_len)
}
