//! Produce v3-7. With `acks=0` there is no response; `acks=1` is treated like `acks=all`.

use std::sync::Arc;

use super::index::AppendError;
use super::request::Header;
use super::topics::{Log, Topics};
use crate::wire::{Malformed, Put as _, Reader, begin_response, end_frame};

const CORRUPT_MESSAGE: i16 = 2;
const STORAGE_ERROR: i16 = 56;

/// Passes each partition's batches to `append`, which returns their base offset, and writes the response to `out`.
pub(super) fn produce<L: Log>(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics<L>,
    out: &mut Vec<u8>,
    mut append: impl FnMut(Arc<L>, &mut [u8]) -> Result<i64, AppendError>,
) -> Result<(), Malformed> {
    let begin = begin_response(out, header.correlation);
    let _transactional_id = request.nullable_string()?;
    let acks = request.i16()?;
    let _timeout_ms = request.i32()?;
    let count = request.array()?;
    out.count(count);
    for _ in 0..count {
        let topic = request.string()?;
        out.string(topic);
        let count = request.array()?;
        out.count(count);
        for _ in 0..count {
            let index = request.i32()?;
            let records = request.bytes()?;
            let (error, base_offset) = match topics.partition(topic, index).map(|log| append(log, records)) {
                Ok(Ok(base_offset)) => (0, base_offset),
                Ok(Err(AppendError::Corrupt)) => (CORRUPT_MESSAGE, -1),
                Ok(Err(AppendError::Io(_))) => (STORAGE_ERROR, -1),
                Err(error) => (error.code(), -1),
            };
            out.i32(index);
            out.i16(error);
            out.i64(base_offset);
            out.i64(-1); // log append time
            if header.version >= 5 {
                out.i64(0); // log start offset
            }
        }
    }
    out.i32(0); // throttle time
    if acks == 0 {
        out.truncate(begin);
    } else {
        end_frame(out, begin, 0);
    }
    Ok(())
}
