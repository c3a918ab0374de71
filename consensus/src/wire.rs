//! Wire format of a peer message: the Raft message, then its entries' batches exactly as stored in the segments.
//!
//! ```text
//! type u8 | reject u8 | from, to, term, log term, index, commit, commit term, reject hint u64 | priority i64
//! | length u8, context | count u16, entries: term u64, kind u8, length u32, data        all big-endian
//! ```
//!
//! Invariant: decoding never panics, and its memory use is bounded by the input size. Semantic validation happens when
//! the message is stepped.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use crate::PeerMessage;
use crate::descriptor::Descriptor;

const MAX_ENTRIES: usize = u16::MAX as usize;
/// Bytes of an entry before its data.
const ENTRY_HEADER_LEN: usize = 8 + 1 + 4;

/// Wire codes of the message types that nodes exchange. Other types are local or use a different channel.
const TYPE_CODES: [(MessageType, u8); 11] = [
    (MessageType::MsgAppend, 1),
    (MessageType::MsgAppendResponse, 2),
    (MessageType::MsgRequestVote, 3),
    (MessageType::MsgRequestVoteResponse, 4),
    (MessageType::MsgHeartbeat, 5),
    (MessageType::MsgHeartbeatResponse, 6),
    (MessageType::MsgTimeoutNow, 7),
    (MessageType::MsgReadIndex, 8),
    (MessageType::MsgReadIndexResp, 9),
    (MessageType::MsgRequestPreVote, 10),
    (MessageType::MsgRequestPreVoteResponse, 11),
];

/// Wire codes of the entry types.
const ENTRY_NORMAL: u8 = 0;
const ENTRY_CONF_CHANGE: u8 = 1;

impl PeerMessage {
    /// Encodes the Raft message; the caller appends the batches unchanged. Returns `false`, writing nothing, if the
    /// message cannot be sent to a peer.
    pub fn encode(&self, out: &mut BytesMut) -> bool {
        Self::encode_raft(&self.message, out)
    }

    pub(crate) fn encode_raft(message: &Message, out: &mut BytesMut) -> bool {
        let code = TYPE_CODES.iter().find(|(kind, _)| *kind == message.msg_type);
        let Some((_, code)) = code.filter(|_| message.entries.len() <= MAX_ENTRIES && message.context.len() <= 255)
        else {
            return false;
        };
        out.put_u8(*code);
        out.put_u8(u8::from(message.reject));
        for field in [
            message.from,
            message.to,
            message.term,
            message.log_term,
            message.index,
            message.commit,
            message.commit_term,
            message.reject_hint,
        ] {
            out.put_u64(field);
        }
        out.put_i64(message.priority);
        out.put_u8(message.context.len() as u8);
        out.put_slice(&message.context);
        out.put_u16(message.entries.len() as u16);
        for entry in message.entries.iter() {
            out.put_u64(entry.term);
            out.put_u8(match entry.entry_type {
                EntryType::EntryNormal => ENTRY_NORMAL,
                _ => ENTRY_CONF_CHANGE,
            });
            out.put_u32(entry.data.len() as u32);
            out.put_slice(&entry.data);
        }
        true
    }

    /// Decodes the output of [`encode`](Self::encode) and splits `batches` among its entries. Returns `None` for
    /// malformed input.
    pub fn decode(mut head: Bytes, mut batches: Bytes) -> Option<Self> {
        let code = head.try_get_u8().ok()?;
        let (msg_type, _) = *TYPE_CODES.iter().find(|(_, known)| *known == code)?;
        let reject = head.try_get_u8().ok()? != 0;
        let mut message = Message {
            msg_type,
            reject,
            from: head.try_get_u64().ok()?,
            to: head.try_get_u64().ok()?,
            term: head.try_get_u64().ok()?,
            log_term: head.try_get_u64().ok()?,
            index: head.try_get_u64().ok()?,
            commit: head.try_get_u64().ok()?,
            commit_term: head.try_get_u64().ok()?,
            reject_hint: head.try_get_u64().ok()?,
            priority: head.try_get_i64().ok()?,
            ..Message::default()
        };
        let context = usize::from(head.try_get_u8().ok()?);
        if head.len() < context {
            return None;
        }
        message.context = head.split_to(context);
        let count = usize::from(head.try_get_u16().ok()?);
        if count * ENTRY_HEADER_LEN > head.len() {
            return None;
        }
        let (mut entries, mut entry_batches) = (Vec::with_capacity(count), Vec::new());
        for number in 1..=count as u64 {
            let term = head.try_get_u64().ok()?;
            let entry_type = match head.try_get_u8().ok()? {
                ENTRY_NORMAL => EntryType::EntryNormal,
                ENTRY_CONF_CHANGE => EntryType::EntryConfChangeV2,
                _ => return None,
            };
            let len = head.try_get_u32().ok()? as usize;
            // Copy the data: the entry is long-lived, and a slice would keep the whole frame allocated.
            let data = Bytes::copy_from_slice(head.get(..len)?);
            head.advance(len);
            let descriptor = Descriptor::decode(&data).filter(|_| entry_type == EntryType::EntryNormal);
            if let Some(descriptor) = descriptor {
                let size = descriptor.size as usize;
                if size > batches.len() {
                    return None;
                }
                entry_batches.push(batches.split_to(size));
            }
            entries.push(Entry {
                index: message.index.checked_add(number)?,
                term,
                entry_type,
                data,
                ..Entry::default()
            });
        }
        message.entries = entries.into();
        (head.is_empty() && batches.is_empty()).then_some(PeerMessage {
            message,
            batches: entry_batches,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> PeerMessage {
        let descriptor = Descriptor {
            base_offset: 7,
            last_offset: 9,
            size: 5,
            crc: 1,
        };
        let entry = |index, entry_type, data: Vec<u8>| Entry {
            index,
            term: 3,
            entry_type,
            data: data.into(),
            ..Entry::default()
        };
        PeerMessage {
            message: Message {
                msg_type: MessageType::MsgAppend,
                from: 1,
                to: 1 << 40 | 2,
                term: 4,
                log_term: 3,
                index: 10,
                commit: 8,
                commit_term: 3,
                reject_hint: 6,
                reject: true,
                priority: -1,
                context: Bytes::from_static(b"why"),
                entries: vec![
                    entry(11, EntryType::EntryNormal, Vec::new()),
                    entry(12, EntryType::EntryNormal, descriptor.encode()),
                    entry(13, EntryType::EntryConfChangeV2, vec![4]),
                ]
                .into(),
                ..Message::default()
            },
            batches: vec![Bytes::from_static(b"batch")],
        }
    }

    #[test]
    fn message_round_trips() {
        let sent = message();
        let mut head = BytesMut::new();
        assert!(sent.encode(&mut head));
        let (head, batches) = (head.freeze(), sent.batches.concat());
        let read = PeerMessage::decode(head.clone(), batches.clone().into()).expect("the message is complete");
        assert_eq!((&read.message, &read.batches), (&sent.message, &sent.batches));
        // Truncated or overlong input is rejected, and no input panics.
        for len in 0..head.len() {
            assert!(PeerMessage::decode(head.slice(..len), batches.clone().into()).is_none());
        }
        let longer: Bytes = [&head[..], &[0]].concat().into();
        assert!(PeerMessage::decode(longer, batches.clone().into()).is_none());
        assert!(PeerMessage::decode(head.clone(), Bytes::from_static(b"batc")).is_none());
        assert!(PeerMessage::decode(head.clone(), Bytes::from_static(b"batch!")).is_none());
        for position in 0..head.len() {
            let mut flipped = head.to_vec();
            flipped[position] ^= 0xff;
            let _ = PeerMessage::decode(flipped.into(), batches.clone().into());
        }
    }

    #[test]
    fn decoded_entries_do_not_retain_frame() {
        let (sent, mut head) = (message(), BytesMut::new());
        assert!(sent.encode(&mut head));
        let head = head.freeze();
        let read = PeerMessage::decode(head.clone(), sent.batches.concat().into());
        let entries = read.expect("the message is complete").message.take_entries();
        assert!(entries.len() == 3 && head.is_unique());
    }

    #[test]
    fn local_message_types_are_not_encoded() {
        let mut sent = message();
        sent.message.msg_type = MessageType::MsgPropose;
        let mut head = BytesMut::new();
        assert!(!sent.encode(&mut head) && head.is_empty());
    }
}
