use bytes::Buf;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::produce_response::{NodeEndpoint, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiVersionsResponse, MetadataResponse, OffsetDeleteResponse, RenewDelegationTokenResponse,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use validation::MESSAGES;

use super::*;
use crate::versions::{APIS, by_key};

fn header(key: i16, api_version: i16) -> RequestHeader {
    RequestHeader {
        api: by_key(key).unwrap(),
        api_version,
        correlation_id: 77,
        client_id: None,
    }
}

#[test]
fn throttle_field_position_matches_kafka_schemas() {
    for api in &APIS {
        let title = format!("response {} ", api.key);
        let lines = MESSAGES.lines().skip_while(|line| !line.starts_with(&title)).skip(1);
        let fields = lines
            .take_while(|line| line.starts_with('.'))
            .filter(|line| line.starts_with(". "));
        let fields: Vec<Vec<&str>> = fields.map(|line| line.split(' ').skip(1).collect()).collect();
        assert!(!fields.is_empty(), "{}", api.name);
        let found = fields.iter().position(|field| field[0] == "ThrottleTimeMs");
        for version in api.min..=api.max {
            let has_it = |at: &usize| fields[*at][2].trim_end_matches('+').parse::<i16>().unwrap() <= version;
            let expected = match found.filter(has_it) {
                None => FieldPosition::Absent,
                Some(0) => FieldPosition::Offset(0),
                Some(_) if api.is(ApiKey::Produce) => FieldPosition::InProduce,
                Some(_) if api.is(ApiKey::ApiVersions) => FieldPosition::InApiVersions,
                Some(at) if at + 1 == fields.len() => FieldPosition::Last,
                Some(at) => {
                    assert_eq!((at, fields[0][1]), (1, "int16"), "{}", api.name);
                    FieldPosition::Offset(2)
                }
            };
            assert_eq!(
                field_position(&header(api.key, version)),
                expected,
                "{} {version}",
                api.name
            );
        }
    }
}

fn decode<R: Decodable + HeaderVersion>(response: Response, version: i16) -> R {
    let mut bytes = crate::fetch_response::tests::flatten(response);
    assert_eq!(bytes.get_i32() as usize, bytes.len());
    assert_eq!(bytes.get_i32(), 77);
    if R::header_version(version) >= 1 {
        assert_eq!(bytes.get_u8(), 0);
    }
    let response = R::decode(&mut bytes, version).unwrap();
    assert!(bytes.is_empty());
    response
}

fn check<R>(key: ApiKey, from: i16, body: impl Fn(i16, i32) -> R)
where
    R: Encodable + Decodable + HeaderVersion + PartialEq + std::fmt::Debug,
{
    for version in from..=by_key(key as i16).unwrap().max {
        let header = header(key as i16, version);
        let response = Response::encode(&header, &body(version, 0));
        let mut response = response.unwrap().failed(true);
        assert_eq!(response.throttle(&header, 1234), 1234);
        assert!(response.has_failed());
        assert_eq!(decode::<R>(response, version), body(version, 1234));
    }
}

#[test]
fn throttling_changes_only_throttle_time() {
    check(ApiKey::Produce, 3, |version, pause| {
        let endpoints = vec![NodeEndpoint::default(); usize::from(version >= 10)];
        ProduceResponse::default()
            .with_responses(vec![TopicProduceResponse::default()])
            .with_node_endpoints(endpoints)
            .with_throttle_time_ms(pause)
    });
    check(ApiKey::ApiVersions, 1, |version, pause| {
        ApiVersionsResponse::default()
            .with_api_keys(vec![ApiVersion::default(); 200])
            .with_finalized_features_epoch(if version >= 3 { 5 } else { -1 })
            .with_throttle_time_ms(pause)
    });
    check(ApiKey::Metadata, 3, |_, pause| {
        MetadataResponse::default().with_throttle_time_ms(pause)
    });
    check(ApiKey::OffsetDelete, 0, |_, pause| {
        OffsetDeleteResponse::default().with_throttle_time_ms(pause)
    });
    check(ApiKey::RenewDelegationToken, 1, |_, pause| {
        RenewDelegationTokenResponse::default().with_throttle_time_ms(pause)
    });
}

#[test]
fn keeps_larger_throttle_time_in_multipart_response() {
    let header = header(ApiKey::Heartbeat as i16, 1);
    let body = Part::Bytes(Bytes::from_static(&[0, 0, 0, 9, 0, 0]));
    let mut response = Response::from_parts(&header, vec![body]).unwrap();
    assert_eq!(response.throttle(&header, 5), 9);
    assert_eq!(response.throttle(&header, 20), 20);
    assert_eq!(response.throttle(&header, 0), 20);
}
