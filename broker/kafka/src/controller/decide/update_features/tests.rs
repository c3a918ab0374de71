//! Kafka 4.4 features are rejected while a node of the previous release may be in the cluster.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{CreateTopicsRequest, UpdateFeaturesRequest};
use kafka_protocol::protocol::StrBytes;
use node::metadata::features::{METADATA_VERSION, SHARE_VERSION, WEIR_VERSION};
use node::metadata::record::{Directory, FeatureLevelRecord, Record};
use uuid::Uuid;

use crate::controller::decide::{Decision, create_topics, update_features};
use crate::controller::fixture::{Cluster, config, topic};

/// Two nodes at the feature levels of the previous release.
fn previous_release() -> Cluster {
    let mut cluster = Cluster::new(2);
    // Only the nodes of a cluster register their directories.
    let mut member = cluster.image.broker(2).unwrap().clone();
    member.directory = Some(Directory {
        id: Uuid::from_u128(7),
        epoch: 0,
    });
    let levels = [(METADATA_VERSION, 30), (SHARE_VERSION, 1), (WEIR_VERSION, 1)].map(|(name, feature_level)| {
        let name = name.to_owned();
        Record::FeatureLevel(FeatureLevelRecord { name, feature_level })
    });
    let records = levels.into_iter().chain([member.record()]).collect();
    cluster.apply(Decision { records, response: () });
    cluster
}

fn raise(cluster: &mut Cluster, levels: &[(&'static str, i16)]) -> bool {
    let updates = levels.iter().map(|&(name, level)| {
        FeatureUpdateKey::default()
            .with_feature(StrBytes::from_static_str(name))
            .with_max_version_level(level)
    });
    let request = UpdateFeaturesRequest::default().with_feature_updates(updates.collect());
    let decision = update_features(&cluster.image, &request, 2);
    cluster.apply(decision).error_code == 0
}

#[test]
fn new_feature_levels_and_settings_require_weir_version_2() {
    let mut cluster = previous_release();
    let limited = topic("t", 1, 1).with_configs(vec![config("max.decompressed.message.bytes", Some("9"))]);
    let request = CreateTopicsRequest::default().with_topics(vec![limited]);
    let create = |cluster: &mut Cluster| {
        cluster
            .decide(|context, ids| create_topics(context, &request, ids))
            .topics[0]
            .error_code
    };
    assert_eq!(create(&mut cluster), ResponseError::InvalidConfig.code());
    assert!(!raise(&mut cluster, &[(SHARE_VERSION, 2)]) && !raise(&mut cluster, &[(METADATA_VERSION, 31)]));

    assert!(raise(&mut cluster, &[(METADATA_VERSION, 33), (WEIR_VERSION, 2)]));
    assert!(raise(&mut cluster, &[(SHARE_VERSION, 2)]));
    assert_eq!(create(&mut cluster), 0);
}
