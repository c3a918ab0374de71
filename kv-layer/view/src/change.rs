//! The effect of a source record on a view, and its wire format between brokers.
//!
//! ```text
//! response  length u32 | JSON: for each source partition its share without the changes, or an error | changes of each share
//! changes   length u32 | change...
//! change    kind u8 | offset i64 | epoch i32 | timestamp i64 | length u32 | key | length u32 | value
//! ```
//!
//! The value of a truncate, of a partial put, and of any put if the view keeps entries, begins with an origin and the types
//! from the record's schema, and the row is not filtered yet.

use bytes::{Buf, BufMut, Bytes, TryGetError};

use crate::{Paused, Share};

/// The effect of one source record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change<'a> {
    pub kind: ChangeKind,
    /// The source record's offset.
    pub offset: i64,
    /// The source's leader epoch at that offset.
    pub epoch: i32,
    /// The source record's timestamp.
    pub timestamp: i64,
    /// The key of the view's row; in a view that retracts, the source key.
    pub key: &'a [u8],
    /// See [`ChangeKind`].
    pub value: &'a [u8],
}

/// What a change does. The numbers are part of the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The value is the new row.
    Put = 0,
    /// The value is a row with Debezium's placeholders. It is not filtered yet.
    PutPartial = 1,
    /// The row is deleted.
    Delete = 2,
    /// The value is an event for the key's group.
    Add = 3,
    /// The source record is invalid, but its key's previous row is known to be gone. The value is the error message.
    InvalidRow = 4,
    /// The source record is invalid, and changes nothing if it is skipped. The value is the error message.
    Invalid = 5,
    /// The source table was truncated.
    Truncate = 6,
    /// The view's definition does not fit its source, so it stops even if it skips invalid records. The value is the reason.
    Incompatible = 7,
    /// The record's schema is not registered yet. The value is its id, an i32.
    UnknownSchema = 8,
}

/// Bytes from the network or from a view's log that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed view data: {0}")]
pub struct FormatError(pub(crate) String);

impl From<TryGetError> for FormatError {
    fn from(error: TryGetError) -> Self {
        FormatError(error.to_string())
    }
}

impl From<serde_json::Error> for FormatError {
    fn from(error: serde_json::Error) -> Self {
        FormatError(error.to_string())
    }
}

impl From<FormatError> for Paused {
    fn from(error: FormatError) -> Self {
        Paused(error.to_string())
    }
}

impl<'a> Change<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.kind as u8);
        out.put_i64(self.offset);
        out.put_i32(self.epoch);
        out.put_i64(self.timestamp);
        put_bytes(out, self.key);
        put_bytes(out, self.value);
    }

    /// Decodes one change and advances `bytes` past it.
    #[inline]
    pub(crate) fn decode(bytes: &mut &'a [u8]) -> Result<Self, FormatError> {
        use ChangeKind::{Add, Delete, Incompatible, Invalid, InvalidRow, Put, PutPartial, Truncate, UnknownSchema};
        let code = bytes.try_get_u8()?;
        let mut kinds = [
            Put,
            PutPartial,
            Delete,
            Add,
            InvalidRow,
            Invalid,
            Truncate,
            Incompatible,
            UnknownSchema,
        ]
        .into_iter();
        let kind = kinds.find(|kind| *kind as u8 == code);
        Ok(Change {
            kind: kind.ok_or_else(|| FormatError(format!("unknown kind of change {code}")))?,
            offset: bytes.try_get_i64()?,
            epoch: bytes.try_get_i32()?,
            timestamp: bytes.try_get_i64()?,
            key: get_bytes(bytes)?,
            value: get_bytes(bytes)?,
        })
    }
}

/// Encodes a source leader's response.
pub fn encode_shares(shares: &[Result<Share, String>]) -> Bytes {
    let head = serde_json::to_vec(shares).expect("shares have only strings and integers");
    let parts = std::iter::once(&head[..]).chain(shares.iter().flatten().map(|share| &share.changes[..]));
    let mut out = Vec::with_capacity(parts.clone().map(|part| 4 + part.len()).sum());
    parts.for_each(|part| put_bytes(&mut out, part));
    out.into()
}

/// The inverse of [`encode_shares`]. The changes are decoded when they are folded.
pub fn decode_shares(response: Bytes) -> Result<Vec<Result<Share, String>>, FormatError> {
    let mut bytes = &response[..];
    let mut shares: Vec<Result<Share, String>> = serde_json::from_slice(get_bytes(&mut bytes)?)?;
    for share in shares.iter_mut().flatten() {
        share.changes = response.slice_ref(get_bytes(&mut bytes)?);
    }
    Ok(shares)
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

#[inline]
fn get_bytes<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], FormatError> {
    let (length, found) = (bytes.try_get_u32()? as usize, bytes.len());
    let taken = bytes.split_off(..length);
    taken.ok_or_else(|| FormatError(format!("{length} bytes expected, {found} found")))
}
