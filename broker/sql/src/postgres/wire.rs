//! Reads and writes messages with pgwire's codec, adding a size limit and string validation.

use std::future::pending;

use bytes::{BufMut, BytesMut};
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::encode::is_binary;
use crate::job::ResultHeader;
use crate::{Error, Fault, Result};

/// The maximum size of a client message.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The output buffer is flushed at this size, and shrinks back to it after a large write.
const OUTPUT_BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Connection<S> {
    stream: S,
    input: BytesMut,
    output: BytesMut,
}

/// A whole message from the client.
pub(super) struct Frame(BytesMut);

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S) -> Self {
        Connection {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }

    /// Reads the next message. Flushes pending output before waiting for input.
    pub(super) async fn read(&mut self) -> Result<Frame> {
        loop {
            if let [_, a, b, c, d, ..] = self.input[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if !(4..=MAX_MESSAGE_BYTES).contains(&length) {
                    return Err(Fault::Protocol.because(format!(
                        "invalid message length {length}: must be 4 to {MAX_MESSAGE_BYTES}"
                    )));
                }
                if self.input.len() > length {
                    self.flush_if_full().await?;
                    return Ok(Frame(self.input.split_to(1 + length)));
                }
            }
            self.flush().await?;
            self.read_more().await?;
        }
    }

    /// Completes when the client disconnects.
    pub(super) async fn closed(&mut self) -> Error {
        while self.input.len() < MAX_MESSAGE_BYTES {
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
        if self.output.capacity() > 2 * OUTPUT_BUFFER_BYTES {
            self.output = BytesMut::with_capacity(OUTPUT_BUFFER_BYTES);
        }
        Ok(self.stream.flush().await?)
    }

    async fn flush_if_full(&mut self) -> Result<()> {
        match self.output.len() < OUTPUT_BUFFER_BYTES {
            true => Ok(()),
            false => self.flush().await,
        }
    }

    /// Writes messages that are already encoded.
    pub(super) async fn write_encoded(&mut self, messages: &[u8]) -> Result<()> {
        for piece in messages.chunks(OUTPUT_BUFFER_BYTES) {
            self.output.extend_from_slice(piece);
            self.flush_if_full().await?;
        }
        Ok(())
    }

    pub(super) fn write(&mut self, message: impl Message) {
        (message.encode(&mut self.output)).expect("tags, settings and errors are shorter than the codec's limits");
    }

    pub(super) fn write_command_complete(&mut self, tag: &str) {
        self.write_message(b'C', |out| put_string(out, tag));
    }

    pub(super) fn write_error(&mut self, severity: &str, error: &Error) {
        self.write(ErrorResponse::new(error_fields(severity, error)));
    }

    pub(super) fn warn(&mut self, warning: &Error) {
        self.write(NoticeResponse::new(error_fields("WARNING", warning)));
    }

    pub(super) fn write_row_description(&mut self, header: &ResultHeader, formats: &[bool]) {
        self.write_message(b'T', |out| {
            out.put_u16(header.names.len() as u16);
            for (at, (name, of)) in header.names.iter().zip(&header.types).enumerate() {
                put_string(out, name);
                // Report no source table or column, and no type modifier.
                out.put_slice(&[0; 6]);
                out.put_u32(of.oid());
                out.put_i16(of.length());
                out.put_i32(-1);
                out.put_i16(is_binary(formats, at).into());
            }
        });
    }

    /// For the messages of every query, whose strings the codec would have to own.
    fn write_message(&mut self, tag: u8, write_body: impl FnOnce(&mut BytesMut)) {
        let at = self.output.len() + 1;
        self.output.put_slice(&[tag, 0, 0, 0, 0]);
        write_body(&mut self.output);
        let length = (self.output.len() - at) as u32;
        self.output[at..at + 4].copy_from_slice(&length.to_be_bytes());
    }
}

fn put_string(out: &mut BytesMut, text: &str) {
    match text.contains('\0') {
        true => out.put_slice(replace_nul(text).as_bytes()),
        false => out.put_slice(text.as_bytes()),
    }
    out.put_u8(0);
}

impl Frame {
    pub(super) fn tag(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn decode(mut self) -> Result<PgWireFrontendMessage> {
        // Validate strings first: the codec would replace invalid UTF-8, and treat an unterminated string as empty.
        let (start, strings) = match self.tag() {
            b'P' | b'B' => (5, 2),
            b'Q' | b'E' => (5, 1),
            b'D' | b'C' => (6, 1),
            _ => (5, 0),
        };
        let truncated = || Fault::Protocol.because("truncated message");
        let mut rest = self.0.get(start..).ok_or_else(truncated)?;
        for _ in 0..strings {
            let end = rest.iter().position(|byte| *byte == 0).ok_or_else(truncated)?;
            str::from_utf8(&rest[..end])
                .map_err(|_| Fault::Data.with_code("22021", "the client sent invalid UTF-8"))?;
            rest = &rest[end + 1..];
        }
        let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        (context.awaiting_frontend_ssl, context.awaiting_frontend_startup) = (false, false);
        let message = PgWireFrontendMessage::decode(&mut self.0, &context);
        (message.map_err(|error| Fault::Protocol.because(format!("invalid message: {error}")))?).ok_or_else(truncated)
    }
}

/// Replaces NUL characters, which would terminate a protocol string early.
pub(super) fn replace_nul(text: &str) -> String {
    text.replace('\0', " ")
}

fn error_fields(severity: &str, error: &Error) -> Vec<(u8, String)> {
    // Drivers recognize this routine name and prepare the statement again.
    let routine = if error.fault == Fault::Changed {
        "RevalidateCachedQuery"
    } else {
        "weir"
    };
    let fields = [
        (b'S', severity),
        (b'V', severity),
        (b'C', error.code),
        (b'M', &error.message),
        (b'R', routine),
    ];
    fields.map(|(field, text)| (field, replace_nul(text))).into()
}
