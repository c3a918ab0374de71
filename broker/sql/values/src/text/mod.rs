//! Strings, `bytea` and `uuid`.

mod convert;
mod encoding;

pub(crate) use convert::{apply_modifiers, cast, from_binary, from_text, to_binary, to_text};

use crate::{Aggregate, Function};

pub(crate) static FUNCTIONS: &[&[Function]] = &[encoding::FUNCTIONS];
pub(crate) static AGGREGATES: &[Aggregate] = &[];

/// The first `count` characters, or as many as there are.
fn prefix(text: &str, count: i64) -> &str {
    let end = text.char_indices().nth(count.max(0) as usize);
    end.map_or(text, |(end, _)| &text[..end])
}
