//! The layout of record keys in a `kv.value=bytes` table. This is a persistent format: see "In the topic" in
//! `docs/internals/redis.md`.

use std::borrow::Cow;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;

/// A collection's unique id. It survives renames and is never reused.
pub type Id = [u8; 16];

/// The key of the marker record, which exists once a table has held a collection.
pub const MARK: Bytes = Bytes::from_static(b"\0m:weir:");
/// Appended to a collection's key to form the key of its head record.
const HEAD_SUFFIX: &[u8] = b"\0k";
/// Precedes the id in the keys of a collection's other records. The sweeper may delete keys with this prefix, and
/// producers can write any key, so it is long enough that a binary number or digest will not match by chance.
const COLLECTION_RECORD_PREFIX: &[u8] = b"\0c:weir:";
/// An element with a longer name is keyed by the name's SHA-256 digest.
const MAX_INLINE_NAME_BYTES: usize = 256;

/// Converts a Redis key into its record key. With `escapes`, each `00` byte becomes `00 FF`; any other byte after `00`
/// marks an internal record.
pub fn stored(key: &Bytes, escapes: bool) -> Cow<'_, Bytes> {
    if !escapes || !key.contains(&0) {
        return Cow::Borrowed(key);
    }
    let mut stored = Vec::with_capacity(key.len() + 8);
    for byte in key {
        stored.push(*byte);
        stored.extend((*byte == 0).then_some(0xFF));
    }
    Cow::Owned(stored.into())
}

/// Converts a record key into the client-visible key. `None` if the record is neither a string nor a collection head.
pub fn shown(key: Bytes, escapes: bool) -> Option<Bytes> {
    if !escapes || !key.contains(&0) {
        return Some(key);
    }
    let (mut shown, mut rest) = (
        Vec::with_capacity(key.len()),
        key.strip_suffix(HEAD_SUFFIX).unwrap_or(&key).iter(),
    );
    while let Some(byte) = rest.next() {
        if *byte == 0 && rest.next() != Some(&0xFF) {
            return None;
        }
        shown.push(*byte);
    }
    Some(shown.into())
}

/// The key of a collection's head record, given its [`stored`] key.
pub fn head(stored: &[u8]) -> Bytes {
    [stored, HEAD_SUFFIX].concat().into()
}

/// Whether a record key that [`shown`] accepts belongs to a collection head.
pub fn is_head(key: &[u8]) -> bool {
    key.ends_with(HEAD_SUFFIX)
}

/// The key of a collection's owner record, whose value is the key of the head record.
pub(crate) fn owner_record_key(id: &Id) -> Bytes {
    [COLLECTION_RECORD_PREFIX, id, b"o"].concat().into()
}

/// The key of one of a collection's B-tree pages.
pub(crate) fn page_key(id: &Id, number: u64) -> Bytes {
    [COLLECTION_RECORD_PREFIX, id, b"p", &number.to_be_bytes()]
        .concat()
        .into()
}

/// The key of the record that lists the detached pages of a collection. No page has the number 0.
pub(crate) fn garbage_list_key(id: &Id) -> Bytes {
    page_key(id, 0)
}

/// The key of an element's record.
pub(crate) fn element_key(id: &Id, name: &[u8]) -> Bytes {
    match name.len() <= MAX_INLINE_NAME_BYTES {
        true => [COLLECTION_RECORD_PREFIX, id, b"e", name].concat().into(),
        false => [COLLECTION_RECORD_PREFIX, id, b"d", digest(&SHA256, name).as_ref()]
            .concat()
            .into(),
    }
}

/// The id of the collection that an owner, page or element record belongs to. `None` for other records.
pub fn part_of(key: &[u8]) -> Option<Id> {
    let (id, rest) = key.strip_prefix(COLLECTION_RECORD_PREFIX)?.split_first_chunk()?;
    matches!(rest, [b'o' | b'p' | b'e' | b'd', ..]).then_some(*id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_keys_do_not_collide_with_internal_keys() {
        let key = Bytes::from_static(b"\0c\0\0k");
        let stored = stored(&key, true).into_owned();
        assert_eq!(stored, &b"\0\xFFc\0\xFF\0\xFFk"[..]);
        assert!(!is_head(&stored) && part_of(&stored).is_none());
        assert_eq!(shown(head(&stored), true), Some(key.clone()));
        assert_eq!(shown(stored, true), Some(key.clone()));
        assert_eq!(shown(element_key(&[7; 16], HEAD_SUFFIX), true), None);
        assert_eq!(shown(MARK, true), None);
        assert_eq!(shown(key.clone(), false), Some(key));
    }

    #[test]
    fn binary_producer_keys_are_not_collection_records() {
        let key = [&99_u16.to_be_bytes()[..], &[7; 16], b"east"].concat();
        assert_eq!(part_of(&key), None);
        assert_ne!(MARK, &109_u16.to_be_bytes()[..]);
        assert_eq!(part_of(&element_key(&[7; 16], b"ast")), Some([7; 16]));
    }
}
