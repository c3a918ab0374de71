//! The keys of records in a table of bytes. They are on users' disks: see "In the topic" in `docs/tables/redis.md`.

use std::borrow::Cow;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;

/// Names one collection for as long as it lives, whatever its key is, and never another one.
pub type Id = [u8; 16];

/// The key of a record that is there once a table has had a collection.
pub const MARK: Bytes = Bytes::from_static(b"\0m:weir:");
/// Stands behind the key of a collection in that of its head.
const HEAD: &[u8] = b"\0k";
/// Stands before the id in the keys of all other records of a collection. What has it may be swept away, and producers write any
/// bytes for keys: so it is too long to be the beginning of a number or a digest by chance.
const PART: &[u8] = b"\0c:weir:";
/// An element with a longer name is found by the digest of that.
const LONGEST_NAME: usize = 256;

/// A key as it stands in the topic. In tables of bytes each `00` is written `00 FF`: what has another byte there is no string,
/// but a part of something else.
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

/// The key that a client knows; `None` where the record is neither a string nor a head.
pub fn shown(key: Bytes, escapes: bool) -> Option<Bytes> {
    if !escapes || !key.contains(&0) {
        return Some(key);
    }
    let (mut shown, mut rest) = (
        Vec::with_capacity(key.len()),
        key.strip_suffix(HEAD).unwrap_or(&key).iter(),
    );
    while let Some(byte) = rest.next() {
        if *byte == 0 && rest.next() != Some(&0xFF) {
            return None;
        }
        shown.push(*byte);
    }
    Some(shown.into())
}

/// The key of the head of the collection with this stored key.
pub fn head(stored: &[u8]) -> Bytes {
    [stored, HEAD].concat().into()
}

/// Whether a key that is [`shown`] is that of a head.
pub fn is_head(key: &[u8]) -> bool {
    key.ends_with(HEAD)
}

/// The key of the record that says where the head of a collection is.
pub(crate) fn owner(id: &Id) -> Bytes {
    [PART, id, b"o"].concat().into()
}

/// The key of a page of the order of a collection.
pub(crate) fn page(id: &Id, number: u64) -> Bytes {
    [PART, id, b"p", &number.to_be_bytes()].concat().into()
}

/// The key of the record that lists the detached pages of a collection. No page has the number 0.
pub(crate) fn garbage(id: &Id) -> Bytes {
    page(id, 0)
}

/// The key of an element.
pub(crate) fn element(id: &Id, name: &[u8]) -> Bytes {
    match name.len() <= LONGEST_NAME {
        true => [PART, id, b"e", name].concat().into(),
        false => [PART, id, b"d", digest(&SHA256, name).as_ref()].concat().into(),
    }
}

/// The collection that a record is a part of, unless it is its head.
pub fn part_of(key: &[u8]) -> Option<Id> {
    let (id, rest) = key.strip_prefix(PART)?.split_first_chunk()?;
    matches!(rest, [b'o' | b'p' | b'e' | b'd', ..]).then_some(*id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_zeroes_are_told_from_parts_of_other_things() {
        let key = Bytes::from_static(b"\0c\0\0k");
        let stored = stored(&key, true).into_owned();
        assert_eq!(stored, &b"\0\xFFc\0\xFF\0\xFFk"[..]);
        assert!(!is_head(&stored) && part_of(&stored).is_none());
        assert_eq!(shown(head(&stored), true), Some(key.clone()));
        assert_eq!(shown(stored, true), Some(key.clone()));
        assert_eq!(shown(element(&[7; 16], HEAD), true), None);
        assert_eq!(shown(MARK, true), None);
        assert_eq!(shown(key.clone(), false), Some(key));
    }

    #[test]
    fn a_number_that_a_producer_has_for_a_key_is_no_part() {
        let key = [&99_u16.to_be_bytes()[..], &[7; 16], b"east"].concat();
        assert_eq!(part_of(&key), None);
        assert_ne!(MARK, &109_u16.to_be_bytes()[..]);
        assert_eq!(part_of(&element(&[7; 16], b"ast")), Some([7; 16]));
    }
}
