//! `throttle_time_ms` in a response that is encoded already, so that no handler has to know of quotas.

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
    Nowhere,
    /// Behind so many bytes.
    Behind(usize),
    /// As its last field; none that is tagged follows.
    Last,
    /// Behind a list, with tagged fields behind it.
    OfProduce,
    /// The same.
    OfApiVersions,
}

fn place(header: &RequestHeader) -> FieldPosition {
    use ApiKey::*;
    let from = |first: i16, place| {
        if header.api_version >= first {
            place
        } else {
            FieldPosition::Nowhere
        }
    };
    let front = FieldPosition::Behind(0);
    match ApiKey::try_from(header.api.key) {
        Ok(Produce) => FieldPosition::OfProduce,
        // What is asked in an unknown version is answered in version 0.
        Ok(ApiVersions) if !header.api.serves(header.api_version) => FieldPosition::Nowhere,
        Ok(ApiVersions) => from(1, FieldPosition::OfApiVersions),
        Ok(FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups) => from(1, front),
        Ok(ListOffsets | JoinGroup) => from(2, front),
        Ok(Metadata | OffsetCommit | OffsetFetch) => from(3, front),
        Ok(OffsetDelete) => FieldPosition::Behind(2),
        Ok(CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken) => {
            FieldPosition::Last
        }
        Ok(SaslHandshake | SaslAuthenticate | WriteTxnMarkers | DescribeQuorum) => FieldPosition::Nowhere,
        Ok(InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState) => FieldPosition::Nowhere,
        Ok(DeleteShareGroupState | ReadShareGroupStateSummary) => FieldPosition::Nowhere,
        _ => front,
    }
}

impl Response {
    /// Tells the client of this request to pause for so many milliseconds at least, where the version has a way to. How long it is told
    /// to in the end: its handler, or the controller, may have said more.
    pub fn throttle(&mut self, header: &RequestHeader, pause_ms: u64) -> u64 {
        let wanted = i32::try_from(pause_ms).unwrap_or(i32::MAX);
        let is_flexible = header.is_flexible();
        let body = SIZE_LEN + 4 + usize::from(is_flexible && !header.api.is(ApiKey::ApiVersions));
        let at = match place(header) {
            FieldPosition::Behind(bytes) => Some(body + bytes),
            FieldPosition::Last => (self.len() as usize).checked_sub(4 + usize::from(is_flexible)),
            FieldPosition::OfApiVersions => behind_api_keys(&self.head, body, is_flexible),
            FieldPosition::OfProduce if wanted > 0 => return self.throttle_produce(header, body, wanted),
            FieldPosition::OfProduce | FieldPosition::Nowhere => None,
        };
        let told = at.and_then(|at| self.raise(at, wanted));
        told.unwrap_or(wanted) as u64
    }

    fn throttle_produce(&mut self, header: &RequestHeader, body: usize, wanted: i32) -> u64 {
        if let Ok(decoded) = ProduceResponse::decode(&mut self.head.slice(body..), header.api_version)
            && let Ok(again) = Response::encode(header, &decoded.with_throttle_time_ms(wanted))
        {
            *self = again.failed(self.failed);
        }
        wanted as u64
    }

    /// Makes the number at this place of the frame at least `wanted`; what it is then.
    fn raise(&mut self, mut at: usize, wanted: i32) -> Option<i32> {
        let rest = self.rest.iter_mut().map_while(|part| match part {
            Part::Bytes(bytes) => Some(bytes),
            Part::File { .. } => None,
        });
        for part in std::iter::once(&mut self.head).chain(rest) {
            if at >= part.len() {
                at -= part.len();
                continue;
            }
            let told = i32::from_be_bytes(*part[at..].first_chunk()?);
            if told < wanted {
                let mut changed = BytesMut::from(std::mem::take(part));
                changed[at..at + 4].copy_from_slice(&wanted.to_be_bytes());
                *part = changed.freeze();
            }
            return Some(told.max(wanted));
        }
        None
    }
}

/// Where the list of an ApiVersions response ends, which follows its error code and has three numbers for each API.
fn behind_api_keys(frame: &Bytes, body: usize, is_flexible: bool) -> Option<usize> {
    let mut list = frame.slice(body + 2..);
    let mut reader = super::reader::Reader::new(&mut list, is_flexible);
    let each = 6 + usize::from(is_flexible);
    let count = reader.count(each).ok()?;
    Some(frame.len() - reader.remaining() + count * each)
}
