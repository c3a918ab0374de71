use weir_wire::versions::APIS;

use super::*;

/// Generates sequential values, so that fields can be told apart.
#[derive(Default)]
struct SequentialValues {
    next: i64,
    written: Vec<Value>,
}

impl Values for SequentialValues {
    fn is_null(&mut self, _: &Field) -> bool {
        false
    }

    fn is_there(&mut self, _: &Field) -> bool {
        true
    }

    fn count(&mut self, _: &Field) -> usize {
        2
    }

    fn value(&mut self, field: &Field) -> Value {
        self.next = (self.next + 1) % 100;
        let value = match field.kind {
            Kind::String => Value::Text(format!("text {}", self.next)),
            Kind::Bytes | Kind::Records => Value::Bytes(vec![self.next as u8]),
            Kind::Uuid => Value::Uuid(uuid::Uuid::from_u128(self.next as u128)),
            Kind::Float64 => Value::Number((self.next as f64).to_bits() as i64),
            Kind::Bool => Value::Number(self.next & 1),
            _ => Value::Number(self.next),
        };
        self.written.push(value.clone());
        match field.kind {
            Kind::Float64 => Value::Number(self.next),
            _ => value,
        }
    }
}

/// If this fails for a new API, regenerate the schemas with `broker/wire/validation/src/messages.py`.
#[test]
fn every_supported_api_version_round_trips() {
    for api in &APIS {
        for (what, message) in [
            ("request", MESSAGES.request(api.key)),
            ("response", MESSAGES.response(api.key)),
        ] {
            let message = message.unwrap_or_else(|| panic!("no {what} of {} in messages.txt", api.name));
            assert_eq!(message.name, api.name);
            assert_eq!(
                message.flexible_from,
                api.flexible_from.min(message.flexible_from),
                "{}",
                api.name
            );
            for version in api.min..=api.max {
                assert!(message.versions.contains(&version), "{} {version}", api.name);
                let mut values = SequentialValues::default();
                let bytes = write(message, version, &mut values);
                let mut visited = Vec::new();
                let read = read(message, version, &bytes, |_, value| visited.push(value));
                assert_eq!(read, Ok(()), "{what} {} {version}", api.name);
                assert_eq!(visited, values.written, "{what} {} {version}", api.name);
            }
        }
    }
}

#[test]
fn rejects_truncated_message_and_trailing_bytes() {
    let message = MESSAGES.response(12).unwrap();
    let whole = write(message, 4, &mut SequentialValues::default());
    assert_eq!(read(message, 4, &whole, |_, _| ()), Ok(()));
    assert!(read(message, 4, &whole[..whole.len() - 1], |_, _| ()).is_err());
    let longer = [&whole[..], &[0]].concat();
    assert_eq!(
        read(message, 4, &longer, |_, _| ()),
        Err("1 bytes follow the message".to_owned())
    );
}

/// The broker's own validation uses the same schemas, and must consume exactly the whole message.
#[test]
fn broker_rejects_truncated_messages_and_huge_array_lengths() {
    use weir_wire::validation::{check_request, check_response};
    for api in &APIS {
        let key = api.key;
        for version in api.min..=api.max {
            let request = write(
                MESSAGES.request(key).unwrap(),
                version,
                &mut SequentialValues::default(),
            );
            let response = write(
                MESSAGES.response(key).unwrap(),
                version,
                &mut SequentialValues::default(),
            );
            let of_request = |bytes: &[u8]| check_request(key, version, bytes, usize::MAX);
            let of_response = |bytes: &[u8]| check_response(key, version, bytes);
            assert_eq!(of_request(&request), Ok(()), "{} {version}", api.name);
            assert_eq!(of_response(&response), Ok(()), "{} {version}", api.name);
            let part = (0..request.len()).find(|len| of_request(&request[..*len]).is_ok());
            assert_eq!(part, None, "{} {version}", api.name);
            let part = (0..response.len()).find(|len| of_response(&response[..*len]).is_ok());
            assert_eq!(part, None, "{} {version}", api.name);
            for claim in MESSAGES
                .request(key)
                .unwrap()
                .claims(version, &mut SequentialValues::default())
            {
                assert!(of_request(&claim).is_err(), "{} {version}", api.name);
            }
            for claim in MESSAGES
                .response(key)
                .unwrap()
                .claims(version, &mut SequentialValues::default())
            {
                assert!(of_response(&claim).is_err(), "{} {version}", api.name);
            }
        }
    }
}
