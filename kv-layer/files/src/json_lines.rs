//! JSON Lines: one object per row, with the key as its first field.

use std::io::{BufWriter, Write};

use model::Values;

use crate::columns::{self, DETAILS, EXPIRES, KEY, KEY_BASE64, REST, VALUE, VALUE_BASE64};
use crate::error::INPUT_DESCRIPTION;
use crate::json::{self, ObjectBuilder, push_text};
use crate::split::{self, Objects};
use crate::text_file::TextFile;
use crate::{At, Error, Result, Rows};

const BUFFER_BYTES: usize = 256 << 10;

pub(crate) fn write(rows: &mut Rows, values: Values, out: impl Write) -> Result<()> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let (mut line, mut rest) = (ObjectBuilder::default(), ObjectBuilder::default());
    rows.retain(|row| {
        line.clear();
        push_bytes(&mut line, [KEY, KEY_BASE64], row.key);
        match values {
            Values::Bytes => push_bytes(&mut line, [VALUE, VALUE_BASE64], row.value),
            Values::Json if push_fields(&mut line, &mut rest, row.value).is_none() => return Ok(false),
            Values::Json => {}
        }
        if let Some(end) = row.expires {
            write!(line.begin_field(EXPIRES), "{end}")?;
        }
        if !row.details.is_empty() {
            line.begin_field(DETAILS).extend_from_slice(row.details);
        }
        write_line(line.close(), &mut out)?;
        Ok(true)
    })?;
    Ok(out.flush()?)
}

/// Writes the rows of a [`crate::RecordSpool`].
pub(crate) fn write_records(rows: &mut Rows, out: impl Write) -> Result<()> {
    let (mut out, mut line) = (BufWriter::with_capacity(BUFFER_BYTES, out), Vec::new());
    rows.each(|row| {
        row.value.clone_into(&mut line);
        write_line(&mut line, &mut out)
    })?;
    Ok(out.flush()?)
}

fn write_line(text: &mut [u8], out: &mut impl Write) -> Result<()> {
    // In valid JSON, raw line breaks occur only between tokens, so they can be replaced with spaces.
    for byte in text.iter_mut() {
        *byte = if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte };
    }
    out.write_all(text)?;
    Ok(out.write_all(b"\n")?)
}

fn push_bytes(line: &mut ObjectBuilder, [as_text, as_base64]: [&str; 2], bytes: &[u8]) {
    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() => push_text(text, line.begin_field(as_text)),
        _ => push_text(&columns::to_base64(bytes), line.begin_field(as_base64)),
    }
}

/// Returns `None` if the value is not a JSON object.
fn push_fields(line: &mut ObjectBuilder, rest: &mut ObjectBuilder, object: &[u8]) -> Option<()> {
    json::is_utf_8(object).then_some(())?;
    let mut is_usual = true;
    json::each_field(object, |name, _| {
        is_usual &= name.is_plain() && !name.may_start_with_underscore()
    })?;
    if is_usual {
        line.push_all(object);
        return Some(());
    }
    rest.clear();
    json::each_field(object, |name, value| {
        match name.may_start_with_underscore() && name.to_str().is_some_and(|name| columns::is_own(&name)) {
            true => rest.push(name, value),
            false => line.push(name, value),
        }
    })?;
    if !rest.is_empty() {
        line.begin_field(REST).extend_from_slice(rest.close());
    }
    Some(())
}

/// Calls `visit` for each top-level object, regardless of line breaks. The objects are not validated.
pub(crate) fn read(file: &TextFile<'_>, mut visit: impl FnMut(At, &[u8]) -> Result<()>) -> Result<()> {
    let mut objects = Objects::new(INPUT_DESCRIPTION);
    split::for_each_chunk(file.reader_from_start()?, |chunk| {
        let whole = objects.push(chunk).map_err(Error::File)?;
        whole
            .iter()
            .try_for_each(|(line, object)| visit(At::Line(*line), object))
    })
}
