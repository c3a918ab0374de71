//! Where memory cannot be overcommitted, a request that claims two billion elements is refused: it does not end the broker.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use broker::wire::versions::APIS;
use crash_tests::ledger::Ledger;
use crash_tests::scene::Scene;
use crash_tests::summary::say;
use fuzz_bodies::schema::MESSAGES;
use hostile_tests::attack::Ones;
use hostile_tests::raw::Raw;
use kafka_protocol::messages::ApiKey;

/// What a broker needs to start, and far less than the smallest elements of such a claim would take.
const ADDRESS_SPACE_KIB: u64 = 6 << 20;
/// For a machine that is busy.
const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn claims_of_arrays_are_refused_without_overcommitment() {
    let mut scene = Scene::new(None, &[], Ledger::default()).unwrap();
    scene.options.address_space_kib = Some(ADDRESS_SPACE_KIB);
    let mut broker = scene.start().unwrap();
    let mut count = 0;
    for api in &APIS {
        let message = MESSAGES.request(api.key).unwrap();
        for version in api.min..=api.max {
            for claim in message.claims(version, &mut Ones) {
                let answer = ask(broker.address, api.key, version, &claim);
                let ended = broker.ended();
                assert_eq!(ended, None, "{} {version}: {}", api.name, scene.tell(""));
                assert_eq!(answer, None, "{} {version}", api.name);
                count += 1;
            }
        }
    }
    say(&format!("{count} claims refused"));
    assert!(ask(broker.address, ApiKey::ApiVersions as i16, 0, &[]).is_some());
    broker.stop(&scene.options).unwrap();
}

/// The answer, unless the connection is closed.
fn ask(address: SocketAddr, key: i16, version: i16, body: &[u8]) -> Option<Vec<u8>> {
    let mut client = Raw::open(address, 1).unwrap();
    client.request_by_number(key, version, body).unwrap();
    let began = Instant::now();
    let answer = client.answer_late(|| began.elapsed() < PATIENCE);
    assert!(began.elapsed() < PATIENCE, "neither answered nor refused");
    answer.ok()
}
