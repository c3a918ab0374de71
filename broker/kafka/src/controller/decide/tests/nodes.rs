//! Registration of brokers, and their blocks of producer ids.

use std::collections::BTreeSet;

use crate::controller::decide::{ProducerIdBlock, ProducerIdsExhausted, allocate_producer_ids};
use crate::controller::fixture::{Cluster, LISTENER, registration};
use node::metadata::Decision;
use node::metadata::decide::register_broker;
use node::metadata::features::{METADATA_VERSION, SHARE_VERSION};
use node::metadata::record::{FeatureLevelRecord, ProducerIdsRecord, Record};

#[test]
fn a_broker_registers_once_and_again_when_its_address_changes() {
    let mut cluster = Cluster::new(1);
    let features = [
        ("group.version", 1),
        ("metadata.version", 33),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ];
    assert_eq!(cluster.image.features().collect::<Vec<_>>(), features);
    let again = register_broker(&cluster.image, &registration(1, 9092));
    assert_eq!((again.records.len(), again.response), (0, 0));
    let moved = register_broker(&cluster.image, &registration(1, 9192));
    let epoch = features.len() as i64 + 1;
    assert_eq!((moved.records.len(), moved.response), (1, epoch));
    cluster.apply(moved);
    let broker = cluster.image.broker(1).unwrap();
    assert_eq!((broker.epoch, broker.endpoint(LISTENER).unwrap().port), (epoch, 9192));
    assert_eq!(broker.endpoint("OTHER"), None);
}

#[test]
fn producer_id_blocks_are_consecutive() {
    let mut cluster = Cluster::new(1);
    let block = |cluster: &mut Cluster| {
        let decision = allocate_producer_ids(&cluster.image, 1, 0, 1000, &BTreeSet::new()).unwrap();
        cluster.apply(decision)
    };
    assert_eq!(block(&mut cluster), ProducerIdBlock { first: 0, size: 1000 });
    assert_eq!(
        block(&mut cluster),
        ProducerIdBlock {
            first: 1000,
            size: 1000
        }
    );
    assert_eq!(cluster.image.next_producer_id(), 2000);
}

#[test]
fn allocation_skips_producer_ids_in_use() {
    let cluster = Cluster::new(1);
    let first = |remembered: &[i64]| {
        let remembered = remembered.iter().copied().collect();
        let decision = allocate_producer_ids(&cluster.image, 1, 0, 1000, &remembered);
        decision.map(|decision| decision.response.first)
    };
    assert_eq!(first(&[1000, i64::MAX]), Ok(0));
    assert_eq!(first(&[0, 3, 999, 1002, 2003]), Ok(1003));
    assert_eq!(first(&[999, 1999, 2999]), Ok(3000));
}

#[test]
fn reports_producer_id_exhaustion() {
    let cluster = Cluster::new(1);
    let next = i64::MAX - 999;
    let record = Record::ProducerIds(ProducerIdsRecord {
        broker_id: 1,
        broker_epoch: 0,
        next_producer_id: next,
    });
    let image = cluster.image.after(&[record], 1, 1).unwrap();
    assert_eq!(
        allocate_producer_ids(&image, 1, 0, 1000, &BTreeSet::new()),
        Err(ProducerIdsExhausted { next, size: 1000 })
    );
    assert!(allocate_producer_ids(&image, 1, 0, 999, &BTreeSet::new()).is_ok());
}

#[test]
fn registration_raises_feature_levels_only_if_they_were_never_finalized() {
    let share_version_after = |metadata_version| {
        let mut cluster = Cluster::new(1);
        let levels = [(METADATA_VERSION, metadata_version), (SHARE_VERSION, 0)].map(|(name, feature_level)| {
            Record::FeatureLevel(FeatureLevelRecord {
                name: name.to_owned(),
                feature_level,
            })
        });
        cluster.apply(Decision::from_iter(levels));
        cluster.apply(register_broker(&cluster.image, &registration(1, 9092)));
        cluster.image.feature_level(SHARE_VERSION)
    };
    assert_eq!([30, 33].map(share_version_after), [2, 0]);
}
