//! Huge counts and lengths without the data they announce, at every position of every request.

use std::io;

use weir_fuzz::schema::{Field, Kind, MESSAGES, Value, Values, write};
use weir_wire::versions::APIS;

use super::Target;

const HUGE_LENGTHS: [&[u8]; 4] = [
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x00, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0xff, 0xff, 0xff, 0x7f],
];

/// Generates a request with every field present and one element in every array.
#[derive(Debug)]
pub struct Ones;

impl Values for Ones {
    fn is_null(&mut self, _: &Field) -> bool {
        false
    }

    fn is_there(&mut self, _: &Field) -> bool {
        true
    }

    fn count(&mut self, _: &Field) -> usize {
        1
    }

    fn value(&mut self, field: &Field) -> Value {
        match field.kind {
            // Avoid the good clients' topic and group names: a mutated request may still be valid and delete them.
            Kind::String => Value::Text("theirs".to_owned()),
            Kind::Bytes | Kind::Records => Value::Bytes(vec![1]),
            Kind::Uuid => Value::Uuid(uuid::Uuid::from_u128(9)),
            _ => Value::Number(1),
        }
    }
}

/// Takes the next API version and overwrites each position of its request with huge lengths in turn.
pub(super) fn huge_counts(target: &Target<'_>) -> io::Result<()> {
    let versions = APIS
        .iter()
        .flat_map(|api| (api.min..=api.max).map(move |version| (api, version)));
    let count = versions.clone().count() as u64;
    let Some((api, version)) = versions.clone().nth((target.next_id() % count) as usize) else {
        return Ok(());
    };
    let Some(message) = MESSAGES.request(api.key) else {
        return Ok(());
    };
    let body = write(message, version, &mut Ones);
    let mut client = target.open()?;
    for at in 0..body.len() {
        for huge in HUGE_LENGTHS {
            let mut damaged = body[..at].to_vec();
            damaged.extend_from_slice(huge);
            damaged.extend_from_slice(body.get(at + huge.len()..).unwrap_or_default());
            let sent = client
                .request_by_number(api.key, version, &damaged)
                .and_then(|()| client.read_response());
            if !target.is_running() {
                return Ok(());
            }
            if sent.is_err() {
                client = target.open()?;
            }
        }
    }
    Ok(())
}
