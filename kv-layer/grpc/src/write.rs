//! Writes: what becomes of a row, and many of them that are done each for itself.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::Result;
use crate::call::{Call, path};
use crate::failure::invalid;
use crate::json::{self, Object};
use crate::proto::row_write::{Change, End, OnlyIf};
use crate::proto::{RowWrite, WriteRequest};
use crate::reply::Kind;

pub(crate) fn each(request: &WriteRequest) -> Result<Call> {
    let row = |write: &RowWrite| {
        if !write.table.is_empty() && write.table != request.table {
            return Err(invalid("Write is for rows of one table: Commit takes those of several"));
        }
        Ok(row(write, "bytes")?.end())
    };
    let writes = request.writes.iter().map(row).collect::<Result<Vec<_>>>()?;
    // The first value says what those of a table are that is made for it.
    let values = request.writes.iter().find_map(|write| match write.change {
        Some(Change::PutJson(_)) => Some("json"),
        Some(Change::PutData(_) | Change::Add(_)) => Some("bytes"),
        _ => None,
    });
    let body = Object::default()
        .with_text("values", values.unwrap_or_default())
        .with_json("writes", &json::list(&writes));
    Ok(Call::post(path(&request.table)?, body, Kind::Write))
}

/// `data`: what the request calls a value of bytes.
pub(crate) fn row(write: &RowWrite, data: &str) -> Result<Object> {
    let wrong = |what: &str| invalid(&format!("row '{}': {what}", String::from_utf8_lossy(&write.key)));
    let object = |field, text| match json::checked(field, text) {
        Ok(json) if json.starts_with('{') => Ok(json),
        Ok(_) => Err(wrong(&format!("{field} is no JSON object"))),
        Err(status) => Err(wrong(status.message())),
    };
    let row = Object::default().with_json("key", &json::key(&write.key));
    let row = match &write.change {
        Some(Change::PutJson(text)) => row.with_json("put", object("put_json", text)?),
        Some(Change::PutData(bytes)) => row.with(data, BASE64_STANDARD.encode(bytes)),
        Some(Change::MergeJson(text)) => row.with_json("merge", object("merge_json", text)?),
        Some(Change::Add(by)) => row.with("add", by),
        Some(Change::Touch(true)) => row.with("touch", true),
        Some(Change::Delete(true)) => row.with("delete", true),
        Some(Change::Touch(false) | Change::Delete(false)) | None => {
            return Err(wrong(
                "set one of put_json, put_data, merge_json, add, touch and delete",
            ));
        }
    };
    let row = match &write.only_if {
        None => row,
        Some(OnlyIf::Absent(true)) => row.with("only_if", "absent"),
        Some(OnlyIf::Present(true)) => row.with("only_if", "present"),
        Some(OnlyIf::Revision(revision)) if revision.contains(':') => row.with("only_if", revision),
        Some(_) => {
            return Err(wrong(
                "only_if is absent or present as true, or a revision such as 0:41",
            ));
        }
    };
    Ok(match write.end {
        None => row,
        Some(End::TtlMs(0) | End::ExpiresMs(0)) => return Err(wrong("an end is above 0: for none leave it out")),
        Some(End::TtlMs(ms)) => row.with("ttl", ms as f64 / 1000.0),
        Some(End::ExpiresMs(ms)) => row.with("expires", ms),
    })
}
