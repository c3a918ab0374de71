//! PostgreSQL's arrays of one dimension, as their text: `{a,"b c",NULL}`.

use std::mem;

/// The elements, if it is one.
pub(crate) fn read(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    if inner.trim().is_empty() {
        return Some(Vec::new());
    }
    let (mut elements, mut element) = (Vec::new(), String::new());
    let (mut is_quoted, mut was_quoted) = (false, false);
    let mut letters = inner.chars().chain([',']);
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => element.push(letters.next()?),
            '"' => (is_quoted, was_quoted) = (!is_quoted, true),
            _ if is_quoted => element.push(letter),
            '{' | '}' => return None,
            ' ' if was_quoted || element.is_empty() => {}
            ',' if mem::take(&mut was_quoted) => elements.push(Some(mem::take(&mut element))),
            ',' => {
                let plain = mem::take(&mut element).trim_end().to_owned();
                elements.push(Some(plain).filter(|plain| !plain.eq_ignore_ascii_case("null")));
            }
            _ => element.push(letter),
        }
    }
    (!is_quoted && element.is_empty()).then_some(elements)
}

/// The text of these elements.
pub(crate) fn write<T: AsRef<str>>(elements: impl IntoIterator<Item = Option<T>>) -> String {
    let each = elements
        .into_iter()
        .map(|element| match element.as_ref().map(AsRef::as_ref) {
            None => "NULL".to_owned(),
            Some(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
        });
    format!("{{{}}}", each.collect::<Vec<_>>().join(","))
}
