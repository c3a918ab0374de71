//! Messages in a body: each behind a byte that says whether it is compressed, and four with its length.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};
use tonic::Code;

use crate::Result;
use crate::failure::{failed, invalid, too_large};

/// The most bytes of a request: those that a transaction may write, and some for its keys.
pub const MAX_BYTES: usize = 17 << 20;
/// Messages are sent together up to so many bytes.
pub const PIECE_BYTES: usize = 64 << 10;
/// The most fields of a message: more than any that is served has. An empty one takes two bytes, and a hundred times that once it is read.
const MAX_FIELDS: usize = 32 << 10;
/// The field of a search that has its query, the only message in another one that has a list.
const QUERY: u32 = 1;
const PREFIX: usize = 5;

/// The one message of a request's body, which has so many bytes at most.
pub(crate) fn read<M: Message + Default>(body: Bytes, most: usize) -> Result<M> {
    decode(only_message(body, most)?)
}

/// The same for one with a query in it, whose fields count too.
pub(crate) fn read_search<M: Message + Default>(body: Bytes, most: usize) -> Result<M> {
    decode_with(only_message(body, most)?, Some(QUERY))
}

fn only_message(mut body: Bytes, most: usize) -> Result<Bytes> {
    let not_one = || invalid("a call must have exactly one complete message");
    if body.len() < PREFIX {
        return Err(not_one());
    }
    if body.get_u8() != 0 {
        let message = "compressed messages are not supported: disable compression in the client";
        return Err(failed(Code::Unimplemented, "invalid", message));
    }
    if body.get_u32() as usize != body.len() {
        return Err(not_one());
    }
    if body.len() > most {
        return Err(too_large(&format!("the request exceeds {most} bytes")));
    }
    Ok(body)
}

/// A message, unless it has too many fields.
pub(crate) fn decode<M: Message + Default>(body: Bytes) -> Result<M> {
    decode_with(body, None)
}

fn decode_with<M: Message + Default>(body: Bytes, inner: Option<u32>) -> Result<M> {
    let unreadable = |error| {
        invalid(&format!(
            "the message does not match the schema (`weir proto`): {error}"
        ))
    };
    if fields(&body, inner).map_err(unreadable)? > MAX_FIELDS {
        return Err(invalid("a request can have 10000 rows at most, and a query 32000 args"));
    }
    M::decode(body).map_err(unreadable)
}

/// Counts those of a message, with those of the one in its field `inner`, until they are too many.
fn fields(mut rest: &[u8], inner: Option<u32>) -> Result<usize, DecodeError> {
    let mut count = 0;
    while !rest.is_empty() && count <= MAX_FIELDS {
        let (tag, kind) = decode_key(&mut rest)?;
        let whole = rest;
        skip_field(kind, tag, &mut rest, DecodeContext::default())?;
        count += 1;
        if Some(tag) == inner && kind == WireType::LengthDelimited {
            let mut field = &whole[..whole.len() - rest.len()];
            decode_varint(&mut field)?;
            count += fields(field, None)?;
        }
    }
    Ok(count)
}

/// What is to be sent, in pieces of whole messages. One that is larger than [`PIECE_BYTES`] has a single message.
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
        let last = self.0.pop_if(|last| last.len() + PREFIX + length <= PIECE_BYTES);
        let mut piece = last.unwrap_or_default();
        piece.reserve(PREFIX + length);
        piece.put_u8(0);
        piece.put_u32(length as u32);
        message.encode(&mut piece).expect("a vector grows");
        self.0.push(piece);
    }

    /// The bytes of all.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(Vec::len).sum()
    }

    /// The pieces, in their order.
    pub fn into_pieces(self) -> Vec<Vec<u8>> {
        self.0
    }
}
