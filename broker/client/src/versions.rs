//! API version negotiation: uses the highest version that both the broker and this client support.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::protocol::{Message, Request, VersionRange};

/// Later versions identify topics only by id, but this client uses names.
const MAX_VERSIONS_WITH_TOPIC_NAMES: [(ApiKey, i16); 4] = [
    (ApiKey::Produce, 12),
    (ApiKey::Fetch, 12),
    (ApiKey::OffsetCommit, 9),
    (ApiKey::OffsetFetch, 9),
];
/// Version 6 of InitProducerId is not stable in Kafka 4.4.
const MAX_STABLE_VERSIONS: [(ApiKey, i16); 1] = [(ApiKey::InitProducerId, 5)];

/// A broker's supported version ranges, by API key.
#[derive(Debug, Clone, Default)]
pub(super) struct Versions(BTreeMap<i16, VersionRange>);

impl Versions {
    pub(super) fn new(apis: &[ApiVersion]) -> Self {
        let range = |api: &ApiVersion| VersionRange {
            min: api.min_version,
            max: api.max_version,
        };
        Versions(apis.iter().map(|api| (api.api_key, range(api))).collect())
    }

    pub(super) fn broker_range(&self, key: i16) -> Option<VersionRange> {
        self.0.get(&key).copied()
    }

    /// The highest version that both sides support, if any.
    pub(super) fn negotiate<R: Request>(&self) -> Option<i16> {
        let (theirs, ours) = (self.broker_range(R::KEY)?, client_range::<R>());
        let version = theirs.max.min(ours.max);
        (version >= theirs.min.max(ours.min)).then_some(version)
    }
}

/// The versions of an API that this client supports.
pub(super) fn client_range<R: Request>() -> VersionRange {
    let (request, response) = (R::VERSIONS, <R::Response as Message>::VERSIONS);
    let mut caps = MAX_VERSIONS_WITH_TOPIC_NAMES.iter().chain(&MAX_STABLE_VERSIONS);
    let cap = caps
        .find(|(key, _)| *key as i16 == R::KEY)
        .map_or(i16::MAX, |(_, cap)| *cap);
    VersionRange {
        min: request.min.max(response.min),
        max: request.max.min(response.max).min(cap),
    }
}
