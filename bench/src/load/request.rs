//! Encodes requests once and patches fields for each send. Only the few versions that the benchmarks use are supported.
//!
//! Fields are named in the message schemas of Apache Kafka (`clients/src/main/resources/common/message`).

use crate::wire::Put as _;

/// Position of the correlation id in a request frame.
const CORRELATION_POS: usize = 8;

/// Starts a request with header v1. [`crate::wire::end_frame`] completes it.
pub(super) fn begin_request((api_key, version): (i16, i16)) -> Vec<u8> {
    let mut request = Vec::new();
    request.i32(0).i16(api_key).i16(version).i32(0).string(b"bench");
    request
}

/// Writes the correlation id into a finished request.
pub(super) fn set_correlation(request: &mut [u8], correlation: i32) {
    set_i32(request, CORRELATION_POS, correlation);
}

/// Writes a field into a finished request.
pub(super) fn set_i32(request: &mut [u8], pos: usize, value: i32) {
    request[pos..pos + 4].copy_from_slice(&value.to_be_bytes());
}

/// Writes a field into a finished request.
pub(super) fn set_i64(request: &mut [u8], pos: usize, value: i64) {
    request[pos..pos + 8].copy_from_slice(&value.to_be_bytes());
}
