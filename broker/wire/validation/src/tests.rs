use bytes::BytesMut;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest};
use kafka_protocol::protocol::Encodable;

use super::*;

const KEY: i16 = ApiKey::CreateTopics as i16;

fn request(version: i16) -> Vec<u8> {
    let assignment = CreatableReplicaAssignment::default()
        .with_partition_index(0)
        .with_broker_ids(vec![1.into(), 2.into()]);
    let topic = CreatableTopic::default()
        .with_name(kafka_protocol::protocol::StrBytes::from_static_str("t").into())
        .with_assignments(vec![assignment]);
    let mut bytes = BytesMut::new();
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    request.encode(&mut bytes, version).unwrap();
    bytes.to_vec()
}

fn check(version: i16, bytes: &[u8]) -> Result<(), DecodeError> {
    check_request(KEY, version, bytes, 1000)
}

#[test]
fn rejects_array_length_exceeding_input() {
    for version in [4, 7] {
        let whole = request(version);
        assert_eq!(check(version, &whole), Ok(()), "{version}");
        let longer = [&whole[..], b"more"].concat();
        assert_eq!(check(version, &longer), Ok(()), "what follows is not looked at");
    }
    // Two billion topics, assignments and broker ids.
    for at in [0, 13, 21] {
        let mut claims = request(4);
        claims[at..at + 4].copy_from_slice(&i32::MAX.to_be_bytes());
        let refused = check(4, &claims);
        assert!(
            matches!(refused, Err(DecodeError::TooManyElements { .. })),
            "{at}: {refused:?}"
        );
    }
    let compact = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
    let refused = check(7, &compact);
    assert!(
        matches!(refused, Err(DecodeError::TooManyElements { .. })),
        "{refused:?}"
    );
    // 100 elements in 100 bytes, although each element needs several bytes.
    let bytes = [&100_i32.to_be_bytes()[..], &[0; 100]].concat();
    assert_eq!(
        check(4, &bytes),
        Err(DecodeError::TooManyElements { count: 100, limit: 11 })
    );
}

#[test]
fn rejects_tagged_field_with_wrong_length() {
    // Fetch v12 and later have ClusterId at tag 0.
    let fetch = ApiKey::Fetch as i16;
    let head = [&[0; 4 + 4 + 4 + 4 + 1 + 4 + 4][..], &[1, 1, 1]].concat();
    let with = |tags: &[u8]| check_request(fetch, 12, &[&head[..], tags].concat(), 1000);
    assert_eq!(with(&[0]), Ok(()));
    assert_eq!(with(&[1, 0, 3, 3, b'a', b'b']), Ok(()));
    assert_eq!(with(&[1, 9, 2, 0, 0]), Ok(()), "unknown ones are skipped");
    let wrong = [(&[1, 0, 4, 3, b'a', b'b', 0][..], 4), (&[1, 0, 2, 3, b'a', b'b'], 2)];
    for (tags, length) in wrong {
        assert_eq!(with(tags), Err(DecodeError::TagLength { tag: 0, length }));
    }
    assert!(matches!(with(&[1, 9, 200, 1, 0]), Err(DecodeError::Truncated { .. })));
}

#[test]
fn rejects_too_many_fields_and_unknown_versions() {
    let limit = 3;
    assert_eq!(
        check_request(KEY, 7, &request(7), limit),
        Err(DecodeError::TooManyFields { limit })
    );
    for (key, version) in [(KEY, 99), (KEY, -1), (-1, 0), (4711, 0)] {
        assert!(check_request(key, version, &[], 1000).is_err());
    }
}
