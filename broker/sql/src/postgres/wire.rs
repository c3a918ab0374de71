//! Messages: a letter, a length, and fields.

use std::future::pending;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::encode::is_binary;
use crate::job::ResultHeader;
use crate::{Error, Fault, Result};

/// Of a client's message.
const MAX_BYTES: usize = 1 << 20;
/// So much is gathered before it is sent, and so much room is kept between queries.
const GATHERED: usize = 64 << 10;

/// A connection.
pub(super) struct Connection<S> {
    stream: S,
    input: BytesMut,
    output: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S) -> Self {
        Connection {
            stream,
            input: BytesMut::new(),
            output: Vec::new(),
        }
    }

    /// The next message. What was written is sent before it is waited for.
    pub(super) async fn read(&mut self) -> Result<(u8, Fields)> {
        loop {
            if let [letter, a, b, c, d, ..] = self.input[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if !(4..=MAX_BYTES).contains(&length) {
                    return Err(
                        Fault::Protocol.because(format!("invalid message length {length}: must be 4 to {MAX_BYTES}"))
                    );
                }
                if self.input.len() > length {
                    self.flush_if_full().await?;
                    return Ok((letter, Fields(self.input.split_to(1 + length).freeze().slice(5..))));
                }
            }
            self.flush().await?;
            self.read_more().await?;
        }
    }

    /// Ends when the client has gone.
    pub(super) async fn gone(&mut self) -> Error {
        while self.input.len() < MAX_BYTES {
            if let Err(error) = self.read_more().await {
                return error;
            }
        }
        pending().await
    }

    async fn read_more(&mut self) -> Result<()> {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        self.input.reserve(4 << 10);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(Fault::Ended.because("the client disconnected")),
            _ => Ok(()),
        }
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        self.stream.write_all(&self.output).await?;
        self.output.clear();
        self.output.shrink_to(GATHERED);
        Ok(self.stream.flush().await?)
    }

    async fn flush_if_full(&mut self) -> Result<()> {
        match self.output.len() < GATHERED {
            true => Ok(()),
            false => self.flush().await,
        }
    }

    /// Sends messages that are written already.
    pub(super) async fn pass(&mut self, messages: &[u8]) -> Result<()> {
        for piece in messages.chunks(GATHERED) {
            self.output.extend_from_slice(piece);
            self.flush_if_full().await?;
        }
        Ok(())
    }

    pub(super) fn write(&mut self, letter: u8, fields: &[u8]) {
        self.output.push(letter);
        self.output.put_u32(4 + fields.len() as u32);
        self.output.extend_from_slice(fields);
    }

    /// A message of strings.
    pub(super) fn say(&mut self, letter: u8, texts: &[&str]) {
        self.write(letter, &texts.iter().flat_map(|text| string(text)).collect::<Vec<_>>());
    }

    pub(super) fn refuse(&mut self, severity: &str, error: &Error) {
        self.report(b'E', severity, error);
    }

    pub(super) fn warn(&mut self, warning: &Error) {
        self.report(b'N', "WARNING", warning);
    }

    fn report(&mut self, letter: u8, severity: &str, error: &Error) {
        // By this name drivers know that a statement is to be prepared anew.
        let routine = if error.fault == Fault::Changed {
            "RRevalidateCachedQuery"
        } else {
            "Rweir"
        };
        let [told, plain] = ['S', 'V'].map(|field| format!("{field}{severity}"));
        let (code, message) = (format!("C{}", error.code), format!("M{}", error.message));
        self.say(letter, &[&told, &plain, &code, &message, routine, ""]);
    }

    pub(super) fn describe(&mut self, head: &ResultHeader, formats: &[bool]) {
        let mut fields = Vec::new();
        fields.put_u16(head.names.len() as u16);
        for (place, (name, of)) in head.names.iter().zip(&head.types).enumerate() {
            fields.extend(string(name));
            // It is no column of a table, and its type has no modifier.
            fields.put_bytes(0, 6);
            fields.put_u32(of.oid());
            fields.put_i16(of.length());
            fields.put_i32(-1);
            fields.put_u16(is_binary(formats, place).into());
        }
        self.write(b'T', &fields);
    }
}

/// A text that cannot end before its end.
fn string(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().map(|byte| if byte == 0 { b' ' } else { byte }).chain([0])
}

/// What is left of a message, or of a binary value.
pub(super) struct Fields(pub(super) Bytes);

impl Fields {
    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let taken = *self.0.first_chunk().ok_or_else(short)?;
        self.0.advance(N);
        Ok(taken)
    }

    pub(super) fn u16(&mut self) -> Result<u16> {
        self.take().map(u16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32> {
        self.take().map(i32::from_be_bytes)
    }

    pub(super) fn text(&mut self) -> Result<String> {
        let end = self.0.iter().position(|byte| *byte == 0).ok_or_else(short)?;
        utf8(&self.0.split_to(end + 1)[..end])
    }

    /// Bytes behind their length; nothing for NULL.
    pub(super) fn value(&mut self) -> Result<Option<Bytes>> {
        match usize::try_from(self.i32()?) {
            Ok(length) if length > self.0.len() => Err(short()),
            Ok(length) => Ok(Some(self.0.split_to(length))),
            Err(_) => Ok(None),
        }
    }

    /// Things behind their number.
    pub(super) fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..self.u16()?).map(|_| read(self)).collect()
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| Fault::Data.with_code("22021", "the client sent invalid UTF-8"))
}

fn short() -> Error {
    Fault::Protocol.because("truncated message or value")
}
