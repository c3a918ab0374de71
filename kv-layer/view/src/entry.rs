//! What a view remembers about a row of its source, so that it can retract the row without a `before` image.
//!
//! ```text
//! entry   stamp | origin | member, if the row contributes to this partition under another key
//! member  bytes view key | optional window end | bytes input...
//! claim   timestamp | source partition | offset | row length | source key; numbers are i64 with the sign bit flipped
//! ```

use bytes::Buf;

use crate::FormatError;
use crate::origin::Origin;
use crate::stamp::{STAMP_BYTES, Stamp};
use crate::varint::{get_bytes, get_optional, put_bytes, put_optional};

/// The state of one source key that has a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) stamp: Stamp,
    pub(crate) origin: Origin,
    pub(crate) member: Option<Member<'a>>,
}

/// What a source row contributes to a row of the view.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) window_end_ms: Option<i64>,
    /// One byte string per measure, empty for null; with `--key`, only the row's claim to the key.
    pub(crate) inputs: &'a [u8],
}

/// A source row's claim to a `--key`. The greatest claim wins.
pub(crate) fn encode_claim(timestamp: i64, origin: Origin, row_bytes: usize, source_key: &[u8]) -> Vec<u8> {
    let numbers = [timestamp, origin.partition.into(), origin.offset, row_bytes as i64];
    [
        numbers.map(|it| (it ^ i64::MIN).to_be_bytes()).as_flattened(),
        source_key,
    ]
    .concat()
}

/// The length of the row that made a claim, and its source key.
pub(crate) fn decode_claim(mut claim: &[u8]) -> Result<(usize, &[u8]), FormatError> {
    let [.., row_bytes] = [(); 4].map(|()| claim.try_get_i64());
    Ok(((row_bytes? ^ i64::MIN) as usize, claim))
}

impl<'a> Entry<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(96);
        out.extend(self.stamp.encode());
        self.origin.encode(&mut out);
        if let Some(member) = self.member {
            member.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let stamp = Stamp::decode(bytes)?;
        let mut rest = &bytes[STAMP_BYTES..];
        Ok(Entry {
            stamp,
            origin: Origin::decode(&mut rest)?,
            member: (!rest.is_empty()).then(|| Member::decode(rest)).transpose()?,
        })
    }
}

impl<'a> Member<'a> {
    pub(crate) fn each_input(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.inputs;
        std::iter::from_fn(move || rest.first().and_then(|_| get_bytes(&mut rest).ok()))
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_bytes(out, self.key);
        put_optional(out, self.window_end_ms);
        out.extend_from_slice(self.inputs);
    }

    pub(crate) fn decode(mut bytes: &'a [u8]) -> Result<Self, FormatError> {
        Ok(Member {
            key: get_bytes(&mut bytes)?,
            window_end_ms: get_optional(&mut bytes)?,
            inputs: bytes,
        })
    }
}
