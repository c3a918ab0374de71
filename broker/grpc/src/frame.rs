//! gRPC message framing: a compression flag (1 byte) and a length (4 bytes) precede each message.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};
use tonic::Code;

use crate::Result;
use crate::failure::{failed, invalid, too_large};

/// Maximum request size: a transaction's write limit, plus space for its keys.
pub const MAX_BYTES: usize = 17 << 20;
/// Outgoing messages are batched into buffers of up to this size.
pub const PIECE_BYTES: usize = 64 << 10;
/// Maximum number of fields in a message, above what any valid request has. An empty field takes 2 bytes on the wire
/// but about 200 when decoded.
const MAX_FIELDS: usize = 32 << 10;
/// The field number of a request's `Query`, the only nested message with a repeated field.
const QUERY_TAG: u32 = 1;
const HEADER_LEN: usize = 5;

/// Decodes the single message in a request body.
pub(crate) fn read<M: Message + Default>(body: Bytes, max_bytes: usize) -> Result<M> {
    decode(unframe(body, max_bytes)?)
}

/// Like [`read`], but also counts the fields of the nested query against the limit.
pub(crate) fn read_search<M: Message + Default>(body: Bytes, max_bytes: usize) -> Result<M> {
    decode_with_field_limit(unframe(body, max_bytes)?, Some(QUERY_TAG))
}

fn unframe(mut body: Bytes, max_bytes: usize) -> Result<Bytes> {
    let not_one = || invalid("a call must have exactly one complete message");
    if body.len() < HEADER_LEN {
        return Err(not_one());
    }
    if body.get_u8() != 0 {
        let message = "compressed messages are not supported: disable compression in the client";
        return Err(failed(Code::Unimplemented, "invalid", message));
    }
    if body.get_u32() as usize != body.len() {
        return Err(not_one());
    }
    if body.len() > max_bytes {
        return Err(too_large(&format!("the request exceeds {max_bytes} bytes")));
    }
    Ok(body)
}

/// Decodes a message, rejecting it if it has too many fields.
pub(crate) fn decode<M: Message + Default>(body: Bytes) -> Result<M> {
    decode_with_field_limit(body, None)
}

fn decode_with_field_limit<M: Message + Default>(body: Bytes, inner: Option<u32>) -> Result<M> {
    let malformed = |error| {
        invalid(&format!(
            "the message does not match the schema (`weir proto`): {error}"
        ))
    };
    if count_fields(&body, inner).map_err(malformed)? > MAX_FIELDS {
        return Err(invalid("a request can have 10000 rows at most, and a query 32000 args"));
    }
    M::decode(body).map_err(malformed)
}

/// Counts a message's fields, including those nested in field `inner`. Stops after exceeding [`MAX_FIELDS`].
fn count_fields(mut rest: &[u8], inner: Option<u32>) -> Result<usize, DecodeError> {
    let mut count = 0;
    while !rest.is_empty() && count <= MAX_FIELDS {
        let (tag, kind) = decode_key(&mut rest)?;
        let whole = rest;
        skip_field(kind, tag, &mut rest, DecodeContext::default())?;
        count += 1;
        if Some(tag) == inner && kind == WireType::LengthDelimited {
            let mut field = &whole[..whole.len() - rest.len()];
            decode_varint(&mut field)?;
            count += count_fields(field, None)?;
        }
    }
    Ok(count)
}

/// Framed outgoing messages, batched into buffers. A buffer exceeds [`PIECE_BYTES`] only if it holds a single message.
#[derive(Debug, Default)]
pub struct Messages(Vec<Vec<u8>>);

impl Messages {
    pub(crate) fn of(message: &impl Message) -> Self {
        let mut messages = Messages::default();
        messages.push(message);
        messages
    }

    pub(crate) fn push(&mut self, message: &impl Message) {
        let length = message.encoded_len();
        let last = self.0.pop_if(|last| last.len() + HEADER_LEN + length <= PIECE_BYTES);
        let mut piece = last.unwrap_or_default();
        piece.reserve(HEADER_LEN + length);
        piece.put_u8(0);
        piece.put_u32(length as u32);
        message.encode(&mut piece).expect("a vector grows");
        self.0.push(piece);
    }

    /// The total size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(Vec::len).sum()
    }

    /// The buffers in sending order.
    pub fn into_pieces(self) -> Vec<Vec<u8>> {
        self.0
    }
}
