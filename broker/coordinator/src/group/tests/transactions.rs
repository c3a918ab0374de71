//! Transactional offset cases that tests of a whole node cannot reach.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::protocol::StrBytes;
use storage::record_batch::Admitted;
use uuid::Uuid;

use crate::group::{Effect, GroupConfig, Now, Response, Shard, Token};
use crate::machine::VerifiedProducer;

#[test]
fn require_stable_fetch_does_not_inherit_producer_fencing_error() {
    let (mut shard, now) = (Shard::new(GroupConfig::default(), Box::new(Uuid::nil)), Now::default());
    let name = StrBytes::from_static_str("a");
    let topic = OffsetCommitRequestTopic::default()
        .with_name(name.clone().into())
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(name.clone().into())
        .with_topics(vec![topic]);
    let zombie = VerifiedProducer {
        id: 1,
        epoch: 0,
        admitted: Admitted::IfOpen,
    };
    shard.offset_commit_in(zombie, Token(1), 5, &commit, now);
    let Some(Effect::AppendInTransaction { id, .. }) = shard.poll_effect() else {
        panic!("nothing is appended");
    };
    let fetch = OffsetFetchRequestGroup::default()
        .with_group_id(name.into())
        .with_topics(None);
    shard.offset_fetch(Token(2), &fetch, true, now);
    shard.appended(id, Err(ResponseError::InvalidProducerEpoch), now);
    let codes = std::iter::from_fn(|| shard.poll_effect()).map(|effect| match effect {
        Effect::Respond {
            response: Response::OffsetCommit(it),
            ..
        } => it.topics[0].partitions[0].error_code,
        Effect::Respond {
            response: Response::OffsetFetch(it),
            ..
        } => it.error_code,
        other => panic!("{other:?}"),
    });
    assert_eq!(
        codes.collect::<Vec<_>>(),
        [ResponseError::InvalidProducerEpoch.code(), 0]
    );
}
