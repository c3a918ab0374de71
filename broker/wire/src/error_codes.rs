//! Finds the error codes in an encoded response, so that handlers need not report them.

use bytes::Buf;
use kafka_protocol::messages::ApiKey;

use super::response::{Part, Response, SIZE_LEN};
use super::versions::ApiSpec;

impl Response {
    /// Visits each error code other than 0, at any level. `version` is the request's. Neither allocates nor reads files.
    pub fn for_each_error(&self, api: &ApiSpec, version: i16, visit: &mut dyn FnMut(i16)) {
        // Only ApiVersions responds to an unsupported version, with version 0.
        let version = if api.serves(version) { version } else { 0 };
        let header_len = SIZE_LEN + 4 + usize::from(api.is_flexible(version) && !api.is(ApiKey::ApiVersions));
        let mut body = PartsCursor {
            bytes: &self.head,
            part_remaining: self.head.len(),
            rest: self.rest.iter(),
            remaining: self.len() as usize,
        };
        body.advance(header_len.min(body.remaining));
        // A malformed response, which another broker could send, has no further codes.
        _ = validation::visit_error_codes(api.key, version, body, visit);
    }
}

/// Reads the parts of a response in order. File ranges hold only records, which are skipped, and read as zeroes.
struct PartsCursor<'a> {
    /// The current part; empty for a file range.
    bytes: &'a [u8],
    part_remaining: usize,
    rest: std::slice::Iter<'a, Part>,
    remaining: usize,
}

impl Buf for PartsCursor<'_> {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        match self.bytes.len().checked_sub(self.part_remaining) {
            Some(read) => &self.bytes[read..],
            None => &[0],
        }
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining -= count;
        while count >= self.part_remaining
            && let Some(part) = self.rest.next()
        {
            count -= self.part_remaining;
            self.part_remaining = part.len() as usize;
            self.bytes = match part {
                Part::Bytes(bytes) => bytes,
                Part::File { .. } => &[],
            };
        }
        self.part_remaining -= count;
    }
}
