//! Collects the [`Details`] of a table's record.

use files::{Details, Header, Layout, is_exempt_from_ttl};
use model::MIN_EXPIRY_MS;
use storage::record_batch::{Record, RecordHeader};

use super::log::EXPIRES_HEADER;

/// The length of a table transaction's id, in hexadecimal digits.
const TRANSACTION_ID_DIGITS: usize = 16;

/// `has_expiry` says whether the row has an expiry time of its own, which overrides `kv.ttl.ms`.
pub(super) fn of(record: &Record, layout: &Layout, has_expiry: bool) -> Details {
    let headers = record.headers.iter().filter(|header| !is_internal(header));
    let key = record.key.as_deref().unwrap_or_default();
    let follows_ttl = layout.ttl_ms.is_some() && !has_expiry && !is_exempt_from_ttl(key);
    Details {
        headers: headers.map(|it| Header::new(&it.key, it.value.as_deref())).collect(),
        timestamp: follows_ttl.then_some(record.timestamp),
        ttl: layout.ttl_ms,
        key: layout.keys.is_binary_number().then(|| layout.keys.to_string()),
        ..Details::default()
    }
}

/// Whether a header is an expiry time, which has its own column, or state that applies only to this log: that of an
/// idempotent write, a transaction or a view.
fn is_internal(header: &RecordHeader) -> bool {
    let value = header.value.as_deref().unwrap_or_default();
    match str::from_utf8(&header.key) {
        // A table also rejects a new record whose `expires` is not a number.
        Ok(EXPIRES_HEADER) => {
            let number = String::from_utf8_lossy(value).trim().parse::<i64>();
            !number.is_ok_and(|number| number < MIN_EXPIRY_MS)
        }
        Ok("commit") => value.len() == TRANSACTION_ID_DIGITS && value.iter().all(u8::is_ascii_hexdigit),
        Ok("once" | "once-keep" | weir_view::STATE_HEADER) => true,
        _ => false,
    }
}
