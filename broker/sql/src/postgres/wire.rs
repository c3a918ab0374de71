//! Reads and writes messages with pgwire's codec, and adds what that lacks: a size limit, and checks of strings.

use std::future::pending;

use bytes::BytesMut;
use pgwire::messages::data::{FieldDescription, RowDescription};
use pgwire::messages::response::{CommandComplete, ErrorResponse, NoticeResponse};
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, ProtocolVersion};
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

    /// The next message. What was written is sent before it is waited for.
    pub(super) async fn read(&mut self) -> Result<Frame> {
        loop {
            if let [_, a, b, c, d, ..] = self.input[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if !(4..=MAX_BYTES).contains(&length) {
                    return Err(
                        Fault::Protocol.because(format!("invalid message length {length}: must be 4 to {MAX_BYTES}"))
                    );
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
        if self.output.capacity() > 2 * GATHERED {
            self.output = BytesMut::with_capacity(GATHERED);
        }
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

    pub(super) fn write(&mut self, message: impl Message) {
        (message.encode(&mut self.output)).expect("tags, settings and errors are shorter than the codec's limits");
    }

    pub(super) fn complete(&mut self, tag: &str) {
        self.write(CommandComplete::new(tag.to_owned()));
    }

    pub(super) fn refuse(&mut self, severity: &str, error: &Error) {
        self.write(ErrorResponse::new(error_fields(severity, error)));
    }

    pub(super) fn warn(&mut self, warning: &Error) {
        self.write(NoticeResponse::new(error_fields("WARNING", warning)));
    }

    pub(super) fn describe(&mut self, head: &ResultHeader, formats: &[bool]) {
        let columns = head.names.iter().zip(&head.types).enumerate();
        // None is a column of a table, and no type has a modifier.
        let fields = columns.map(|(at, (name, of))| {
            FieldDescription::new(
                string(name),
                0,
                0,
                of.oid(),
                of.length(),
                -1,
                is_binary(formats, at).into(),
            )
        });
        self.write(RowDescription::new(fields.collect()));
    }
}

impl Frame {
    pub(super) fn letter(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn decode(mut self) -> Result<PgWireFrontendMessage> {
        // The codec would replace invalid UTF-8, and take an unterminated string for an empty one.
        let (start, strings) = match self.letter() {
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

/// A text without the NUL that would end it early.
pub(super) fn string(text: &str) -> String {
    text.replace('\0', " ")
}

fn error_fields(severity: &str, error: &Error) -> Vec<(u8, String)> {
    // By this name drivers know that a statement is to be prepared anew.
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
    fields.map(|(field, text)| (field, string(text))).into()
}
