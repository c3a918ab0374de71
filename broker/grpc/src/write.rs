//! Decodes writes.

use std::sync::Arc;

use model::Values;
use serde_json::value::RawValue;
use table_api::{Key, Operation, Payload, Request, Write};

use crate::Result;
use crate::call::{check_row_count, parse_table_name};
use crate::failure::invalid;
use crate::proto::row_write::{Change, End, OnlyIf};
use crate::proto::{RowWrite, WriteRequest};

pub(crate) fn decode_write_batch(request: WriteRequest) -> Result<Request> {
    check_row_count(request.writes.len())?;
    if request
        .writes
        .iter()
        .any(|write| !write.table.is_empty() && write.table != request.table)
    {
        return Err(invalid("Write takes rows of one table: use Commit for several"));
    }
    let mut table = parse_table_name(&request.table)?;
    // If the request creates the table, its first value determines the format.
    let values = request.writes.iter().find_map(|write| match write.change {
        Some(Change::PutJson(_)) => Some(Values::Json),
        Some(Change::PutData(_) | Change::Add(_)) => Some(Values::Bytes),
        _ => None,
    });
    table.values = values.unwrap_or_default();
    let writes = request
        .writes
        .into_iter()
        .map(decode_row_write)
        .collect::<Result<_>>()?;
    Ok(Request::Table(table, Operation::Batch(Arc::new(writes))))
}

pub(crate) fn decode_row_write(row: RowWrite) -> Result<Write> {
    let wrong = |problem: &str| invalid(&format!("row '{}': {problem}", String::from_utf8_lossy(&row.key)));
    // The text is kept as written, with its field order and all digits.
    let object = |field: &str, text: String| match RawValue::from_string(text) {
        Ok(json) if json.get().starts_with('{') => Ok(json),
        Ok(_) => Err(wrong(&format!("{field} is not a JSON object"))),
        Err(error) => Err(wrong(&format!("{field} is not valid JSON: {error}"))),
    };
    let mut write = Write {
        key: Key(row.key.clone()),
        ..Write::default()
    };
    match row.change {
        Some(Change::PutJson(text)) => write.put = Some(Payload::Json(object("put_json", text)?)),
        Some(Change::PutData(bytes)) => write.bytes = Some(Payload::Binary(bytes)),
        Some(Change::MergeJson(text)) => write.merge = Some(object("merge_json", text)?),
        Some(Change::Add(by)) => write.add = Some(by),
        Some(Change::Touch(true)) => write.touch = true,
        Some(Change::Delete(true)) => write.delete = true,
        _ => {
            return Err(wrong(
                "set one of put_json, put_data, merge_json, add, touch and delete",
            ));
        }
    }
    write.only_if = match row.only_if {
        None => None,
        Some(OnlyIf::Absent(true)) => Some("absent".to_owned()),
        Some(OnlyIf::Present(true)) => Some("present".to_owned()),
        Some(OnlyIf::Revision(revision)) if revision.contains(':') => Some(revision),
        Some(_) => {
            return Err(wrong(
                "only_if must be absent = true, present = true, or a revision such as 0:41",
            ));
        }
    };
    match row.end {
        None => {}
        Some(End::TtlMs(0) | End::ExpiresMs(0)) => {
            return Err(wrong("ttl_ms and expires_ms must be positive: omit them for no expiry"));
        }
        Some(End::TtlMs(ms)) => write.ttl = Some(ms as f64 / 1000.0),
        Some(End::ExpiresMs(ms)) => write.expires = Some(ms),
    }
    Ok(write)
}
