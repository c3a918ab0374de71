//! Escapes log lines: client ids, topic names and settings may contain line breaks or terminal control sequences.
//!
//! Both formats escape all control characters, and those that change the direction of text.

use std::fmt::{self, Debug, Write as _};
use std::io::{self, Write};

use anstyle::Style;
use tracing::field::Field;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{Writer, debug_fn};

fn is_printable(character: char) -> bool {
    let is_mark = matches!(
        character,
        '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    !character.is_control() && !is_mark
}

/// Formats the fields of a human-readable log line: the message, then `name=value`.
pub(super) fn field_formatter() -> impl for<'w> FormatFields<'w> + Send + Sync + 'static {
    debug_fn(write_field).delimited(" ")
}

fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn Debug) -> fmt::Result {
    let name = field.name();
    if name != "message" {
        let (italic, dimmed) = match writer.has_ansi_escapes() {
            true => (Style::new().italic(), Style::new().dimmed()),
            false => Default::default(),
        };
        let name = name.strip_prefix("r#").unwrap_or(name);
        write!(writer, "{italic}{name}{italic:#}{dimmed}={dimmed:#}")?;
    }
    write!(EscapingWriter(writer), "{value:?}")
}

struct EscapingWriter<'a, 'w>(&'a mut Writer<'w>);

impl fmt::Write for EscapingWriter<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for part in text.split_inclusive(|character| !is_printable(character)) {
            match part.chars().next_back().filter(|last| !is_printable(*last)) {
                None => self.0.write_str(part)?,
                Some(last) => {
                    self.0.write_str(&part[..part.len() - last.len_utf8()])?;
                    write!(self.0, "{}", last.escape_default())?;
                }
            }
        }
        Ok(())
    }
}

/// Escapes JSON log lines further: the JSON encoder escapes only the first 32 control characters.
#[derive(Debug)]
pub(super) struct JsonEscapingWriter<W>(pub(super) W);

impl<W: Write> Write for JsonEscapingWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_plain = |text: &str| {
            text.chars()
                .all(|character| is_printable(character) || character == '\n')
        };
        match std::str::from_utf8(line) {
            Ok(text) if !is_plain(text) => {
                let mut escaped = String::with_capacity(text.len() + 16);
                for character in text.chars() {
                    // These characters occur only inside JSON strings, and all fit in four hex digits.
                    match is_printable(character) || character == '\n' {
                        true => escaped.push(character),
                        false => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
                    }
                }
                self.0.write_all(escaped.as_bytes())?;
            }
            _ => self.0.write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    const HOSTILE: &str = "a\nb\u{1b}[31m\u{9b}2J\u{7f}\u{202e}é";

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn log() {
        tracing::info!(text = HOSTILE, shown = %HOSTILE, "about {HOSTILE}");
    }

    #[test]
    fn human_format_escapes_control_characters() {
        let lines = Lines::default();
        let to = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .fmt_fields(field_formatter())
            .with_writer(move || to.clone());
        tracing::subscriber::with_default(subscriber.finish(), log);
        let text = String::from_utf8(lines.0.lock().clone()).unwrap();
        let escaped = r"a\nb\u{1b}[31m\u{9b}2J\u{7f}\u{202e}é";
        let end = format!("about {escaped} text=\"{escaped}\" shown={escaped}\n");
        assert!(text.ends_with(&end), "{text}");
        assert_eq!(text.lines().count(), 1);
    }

    #[test]
    fn json_format_stays_valid_after_escaping() {
        let lines = Lines::default();
        let to = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .json()
            .with_writer(move || JsonEscapingWriter(to.clone()));
        tracing::subscriber::with_default(subscriber.finish(), log);
        let text = String::from_utf8(lines.0.lock().clone()).unwrap();
        assert_eq!(text.lines().count(), 1);
        assert!(text.trim_end().chars().all(is_printable), "{text}");
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            [&value["fields"]["text"], &value["fields"]["shown"]],
            [HOSTILE, HOSTILE]
        );
    }
}
