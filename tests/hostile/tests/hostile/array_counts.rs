//! Without memory overcommit, a request that declares two billion array elements must be rejected instead of aborting
//! the broker.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::summary::print_status;
use hostile_tests::attack::Ones;
use hostile_tests::raw::RawClient;
use kafka_protocol::messages::ApiKey;
use weir_fuzz::schema::MESSAGES;
use weir_wire::versions::APIS;

/// Enough for the broker to start, but far too little for such an array, even with the smallest elements.
const ADDRESS_SPACE_KIB: u64 = 6 << 20;
/// Generous, for busy machines.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn rejects_huge_array_counts_without_overcommit() {
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    fixture.options.address_space_kib = Some(ADDRESS_SPACE_KIB);
    let mut broker = fixture.start().unwrap();
    let mut count = 0;
    for api in &APIS {
        let message = MESSAGES.request(api.key).unwrap();
        for version in api.min..=api.max {
            for claim in message.claims(version, &mut Ones) {
                let answer = send_request(broker.address, api.key, version, &claim);
                let ended = broker.unexpected_exit();
                assert_eq!(ended, None, "{} {version}: {}", api.name, fixture.with_log(""));
                assert_eq!(answer, None, "{} {version}", api.name);
                count += 1;
            }
        }
    }
    print_status(&format!("{count} oversized array counts rejected"));
    assert!(send_request(broker.address, ApiKey::ApiVersions as i16, 0, &[]).is_some());
    broker.stop(&fixture.options).unwrap();
}

/// Returns the response, or `None` if the broker closes the connection.
fn send_request(address: SocketAddr, key: i16, version: i16, body: &[u8]) -> Option<Vec<u8>> {
    let mut client = RawClient::open(address, 1).unwrap();
    client.request_by_number(key, version, body).unwrap();
    let began = Instant::now();
    let answer = client.await_response(|| began.elapsed() < TIMEOUT);
    assert!(began.elapsed() < TIMEOUT, "no response and no disconnect");
    answer.ok()
}
