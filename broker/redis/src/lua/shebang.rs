//! The optional first line of a script, such as `#!lua flags=no-writes`.

use crate::rows::Halt;

/// Flags that are accepted but concern server states that Weir does not have.
const IGNORED_FLAGS: [&str; 4] = ["allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/// A script and what its first line declares.
pub(super) struct Source<'s> {
    /// Starts at the shebang line's newline, so that line numbers are preserved.
    pub(super) body: &'s [u8],
    /// Whether the script may write. `None` without a shebang line.
    pub(super) writes: Option<bool>,
}

impl<'s> Source<'s> {
    pub(super) fn parse(source: &'s [u8]) -> Result<Self, Halt> {
        if !source.starts_with(b"#!") {
            return Ok(Source {
                body: source,
                writes: None,
            });
        }
        let end = source
            .iter()
            .position(|byte| *byte == b'\n')
            .ok_or("ERR Invalid script shebang")?;
        let line = String::from_utf8_lossy(&source[..end]);
        let refused = |what: &str, word: &str| Err(format!("ERR {what}: {word}").into());
        let (mut words, mut writes) = (line.split_ascii_whitespace(), true);
        if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
            return refused("Unexpected engine in script shebang", engine);
        }
        for option in words {
            let Some(flags) = option.strip_prefix("flags=") else {
                return refused("Unknown lua shebang option", option);
            };
            for flag in flags.split(',').filter(|_| !flags.is_empty()) {
                match flag {
                    "no-writes" => writes = false,
                    _ if IGNORED_FLAGS.contains(&flag) => {}
                    _ => return refused("Unexpected flag in script shebang", flag),
                }
            }
        }
        Ok(Source {
            body: &source[end..],
            writes: Some(writes),
        })
    }
}
