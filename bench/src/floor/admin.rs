//! CreateTopics v2-4, DeleteTopics v1-3 and InitProducerId v0-1. A new topic's configs, replication factor and
//! assignments are ignored.

use super::request::Header;
use super::topics::{Log, Topics};
use crate::wire::{Malformed, Put as _, Reader, begin_response, end_frame};

pub(super) fn create_topics(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics<impl Log>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let begin = begin_response(out, header.correlation);
    out.i32(0); // throttle time
    let count = request.array()?;
    out.count(count);
    for _ in 0..count {
        let name = request.string()?;
        let partitions = request.i32()?;
        let _replication_factor = request.i16()?;
        for _ in 0..request.array()? {
            let _partition = request.i32()?;
            for _ in 0..request.array()? {
                let _node = request.i32()?;
            }
        }
        for _ in 0..request.array()? {
            let _configuration = (request.string()?, request.nullable_string()?);
        }
        out.string(name);
        out.i16(topics.create(name, partitions).err().map_or(0, |error| error.code()));
        out.i16(-1); // error message
    }
    end_frame(out, begin, 0);
    Ok(())
}

pub(super) fn delete_topics(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics<impl Log>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let begin = begin_response(out, header.correlation);
    out.i32(0); // throttle time
    let count = request.array()?;
    out.count(count);
    for _ in 0..count {
        let name = request.string()?;
        out.string(name);
        out.i16(topics.delete(name).err().map_or(0, |error| error.code()));
    }
    end_frame(out, begin, 0);
    Ok(())
}

/// Responds with a new producer id at epoch 0.
pub(super) fn init_producer_id(header: Header, topics: &Topics<impl Log>, out: &mut Vec<u8>) {
    let begin = begin_response(out, header.correlation);
    out.i32(0); // throttle time
    out.i16(0); // error
    out.i64(topics.next_producer_id());
    out.i16(0);
    end_frame(out, begin, 0);
}
