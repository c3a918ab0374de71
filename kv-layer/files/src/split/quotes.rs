//! Finds text after the closing quote of a CSV field, as in `"5" pipe`. `csv_core` accepts such a field and drops its quotes.

/// Tracks the quoting state of a CSV parser's input.
#[derive(Debug)]
pub(super) struct QuoteTracker {
    separator: u8,
    state: State,
    has_trailing_text: bool,
}

/// What the current byte belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    FieldStart,
    Unquoted,
    Quoted,
    /// After a quote in a quoted field: the closing quote, or the first of a pair.
    Closed,
    /// In spaces after the closing quote.
    Padding,
}

impl QuoteTracker {
    pub(super) fn new(separator: u8) -> Self {
        QuoteTracker {
            separator,
            state: State::FieldStart,
            has_trailing_text: false,
        }
    }

    pub(super) fn scan(&mut self, mut bytes: &[u8]) {
        // Without quotes, only the last byte decides the state.
        if matches!(self.state, State::FieldStart | State::Unquoted) && !bytes.contains(&b'"') {
            bytes = &bytes[bytes.len().saturating_sub(1)..];
        }
        for &byte in bytes {
            self.state = match (self.state, byte) {
                (State::Quoted, b'"') => State::Closed,
                (State::Quoted, _) | (State::FieldStart | State::Closed, b'"') => State::Quoted,
                _ if byte == self.separator || matches!(byte, b'\r' | b'\n') => State::FieldStart,
                (State::FieldStart | State::Unquoted, _) => State::Unquoted,
                (State::Closed | State::Padding, b' ') => State::Padding,
                (State::Closed | State::Padding, _) => {
                    self.has_trailing_text = true;
                    State::Unquoted
                }
            };
        }
    }

    /// Whether a field since the last call had text after its closing quote.
    pub(super) fn take_trailing_text(&mut self) -> bool {
        std::mem::take(&mut self.has_trailing_text)
    }
}
