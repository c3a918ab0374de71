//! Parses the replies to forwarded and internal commands.

use bytes::{Buf, Bytes};

use crate::number;
use crate::rows::Halt;

/// Splits a reply into the integer or length in its first line, and the rest.
pub fn split_header(reply: &[u8]) -> Option<(i64, &[u8])> {
    let end = reply.iter().position(|byte| *byte == b'\n')?;
    Some((number::whole(reply.get(1..end)?.trim_ascii_end())?, &reply[end + 1..]))
}

/// Returns the error if `reply` is an error reply.
pub fn parse_error(reply: &[u8]) -> Option<Halt> {
    let error = reply.strip_prefix(b"-")?.trim_ascii_end();
    Some(Halt::Error(String::from_utf8_lossy(error).into_owned().into()))
}

/// Splits `reply` into its elements if it is an array of length `count`.
pub fn split_array(reply: &[u8], count: usize) -> Option<Vec<&[u8]>> {
    let mut rest = reply.strip_prefix(format!("*{count}\r\n").as_bytes())?;
    (0..count).map(|_| rest.split_off(..first_reply_len(rest)?)).collect()
}

/// Parses a bulk string.
pub fn parse_string(reply: &[u8]) -> Option<Bytes> {
    split_header(reply)?.1.strip_suffix(b"\r\n").map(Bytes::copy_from_slice)
}

/// Parses an array of bulk strings.
pub fn parse_strings(reply: &[u8]) -> Option<Vec<Bytes>> {
    let count = usize::try_from(split_header(reply)?.0).ok()?;
    split_array(reply, count)?.into_iter().map(parse_string).collect()
}

/// The length of the first reply in `bytes`, or `None` if it is incomplete.
pub fn first_reply_len(mut bytes: &[u8]) -> Option<usize> {
    let all = bytes.len();
    let mut missing = 1_u64;
    while missing > 0 {
        let line = bytes.windows(2).position(|end| end == b"\r\n")?;
        let (kind, number) = (*bytes.first()?, str::from_utf8(bytes.get(1..line)?).ok());
        let count = || {
            number
                .and_then(|number| number.parse::<i64>().ok())
                .unwrap_or(0)
                .max(-1)
        };
        bytes.advance(line + 2);
        missing -= 1;
        match kind {
            b'$' | b'=' | b'!' if count() >= 0 => {
                let length = usize::try_from(count()).ok()?.checked_add(2)?;
                bytes = bytes.get(length..)?;
            }
            b'*' | b'~' | b'>' => missing += count().max(0) as u64,
            b'%' => missing += 2 * count().max(0) as u64,
            _ => {}
        }
    }
    Some(all - bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_reply_boundary_for_each_resp_type() {
        let replies = [
            &b"+OK\r\n"[..],
            b"-ERR no\r\n",
            b":41\r\n",
            b"_\r\n",
            b"$-1\r\n",
            b"$0\r\n\r\n",
            b"$5\r\na\r\nbc\r\n",
            b"*-1\r\n",
            b"*0\r\n",
            b"*3\r\n$1\r\na\r\n*2\r\n:1\r\n$-1\r\n+x\r\n",
            b"%1\r\n+server\r\n$5\r\nredis\r\n",
        ];
        for reply in replies {
            let with_next = [reply, b"+next\r\n"].concat();
            assert_eq!(
                first_reply_len(&with_next),
                Some(reply.len()),
                "{}",
                reply.escape_ascii()
            );
            for cut in 0..reply.len() {
                assert_eq!(first_reply_len(&reply[..cut]), None, "{}", reply[..cut].escape_ascii());
            }
        }
    }
}
