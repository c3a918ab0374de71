use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::machine::{Effect, Machine, Now, Token};
use crate::share::Key;
use weir_wire::Writer;

fn key() -> Key {
    Key {
        group: "a:group".into(),
        topic_id: Uuid::from_u128(7),
        partition: 3,
    }
}

fn span(first: i64, last: i64, state: i8, deliveries: i16) -> Span {
    Span {
        first,
        last,
        state,
        deliveries,
    }
}

fn initialize(state_epoch: i32) -> StateRequest {
    StateRequest::Initialize {
        state_epoch,
        start_offset: 0,
    }
}

fn write(state_epoch: i32, leader_epoch: i32, start_offset: i64, spans: Vec<Span>) -> StateRequest {
    let mut stored = Stored::initialized(state_epoch, start_offset);
    (stored.summary.leader_epoch, stored.spans) = (leader_epoch, spans);
    StateRequest::Write(stored)
}

/// A shard and its log.
#[derive(Default)]
struct Rig {
    shard: Shard,
    log: Vec<(Bytes, Option<Bytes>)>,
}

impl Rig {
    /// Submits all requests, then commits their appends. Returns each response's start offset or error.
    fn submit(&mut self, all: impl IntoIterator<Item = StateRequest>) -> Vec<Result<i64, ResponseError>> {
        for (ask, token) in all.into_iter().zip(0..) {
            self.shard.submit(Token(token), &key(), ask, Now::default());
        }
        let mut results = Vec::new();
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Respond { token, response } => {
                    assert_eq!(token, Token(results.len() as u64));
                    results.push(response.result.map(|it| it.summary.start_offset).map_err(|it| it.error));
                }
                Effect::Append { id, records } => {
                    self.shard.appended(id, Ok(self.log.len() as i64), Now::default());
                    self.log.extend(records);
                }
                other => panic!("{other:?}"),
            }
        }
        results
    }

    fn replayed(&self) -> Shard {
        let mut shard = Shard::default();
        for ((key, value), offset) in self.log.iter().zip(0..) {
            shard.load_record(key, value.as_deref(), offset, None).unwrap();
        }
        shard
    }
}

#[test]
fn key_round_trips_through_string() {
    assert_eq!(key().to_string(), "a:group:AAAAAAAAAAAAAAAAAAAABw:3");
    assert_eq!(Key::parse(&key().to_string()), Some(key()));
    assert_eq!(Key::parse("group:topic:3"), None);
}

#[test]
fn newer_leader_and_state_epochs_fence_older_requests() {
    let read = |leader_epoch| StateRequest::Read { leader_epoch };
    let (requests, expected): (Vec<_>, Vec<_>) = [
        (read(1), Err(ResponseError::InvalidRequest)),
        (initialize(1), Ok(0)),
        (read(1), Ok(0)),
        (write(1, 1, 5, vec![]), Ok(5)),
        (read(2), Ok(5)),
        (write(1, 1, 9, vec![]), Err(ResponseError::FencedLeaderEpoch)),
        (read(1), Err(ResponseError::FencedLeaderEpoch)),
        (write(1, 2, 3, vec![]), Ok(5)),
        (initialize(2), Ok(0)),
        (write(1, 2, 9, vec![]), Err(ResponseError::FencedStateEpoch)),
        (initialize(1), Err(ResponseError::FencedStateEpoch)),
        (StateRequest::Delete, Ok(-1)),
    ]
    .into_iter()
    .unzip();
    let mut rig = Rig::default();
    assert_eq!(rig.submit(requests), expected);
    assert_eq!((rig.shard.weight(), rig.replayed().get(&key())), (0, None));
}

#[test]
fn stale_requests_of_deleted_group_do_not_affect_recreated_group() {
    let strict = |ask| StateRequest::Strict(None, Box::new(ask));
    let fenced = Err(ResponseError::FencedStateEpoch);
    let (requests, expected): (Vec<_>, Vec<_>) = [
        (initialize(2), Ok(0)),
        (write(2, 1, 500, vec![]), fenced),
        (StateRequest::Read { leader_epoch: 1 }, Ok(0)),
        (write(7, 1, 500, vec![]), fenced),
        (write(2, 1, 5, vec![]), Ok(5)),
        (
            StateRequest::Initialize {
                state_epoch: 2,
                start_offset: -1,
            },
            Ok(5),
        ),
        (initialize(3), Ok(0)),
    ]
    .into_iter()
    .unzip();
    assert_eq!(Rig::default().submit(requests.into_iter().map(strict)), expected);
}

fn with_order_id(request: StateRequest, leader_epoch: i32, sequence: i64) -> StateRequest {
    let source = storage::journal::GroupId {
        topic_id: Uuid::from_u128(1),
        partition: 0,
    };
    request.strict(Some(Fence::Order(OrderId {
        source,
        leader_epoch,
        sequence,
    })))
}

#[test]
fn late_initialize_or_delete_is_fenced_by_newer_initialization() {
    let mut rig = Rig::default();
    // The group is deleted and recreated, so its epochs restart.
    rig.submit([
        with_order_id(initialize(50), 3, 8),
        with_order_id(StateRequest::Delete, 3, 9),
        with_order_id(initialize(2), 4, 1),
        StateRequest::Read { leader_epoch: 1 },
        write(2, 1, 5, vec![]),
    ]);
    rig.shard = rig.replayed();
    let late = [
        with_order_id(StateRequest::Delete, 3, 9),
        with_order_id(initialize(50), 3, 8),
        with_order_id(StateRequest::Delete, 4, 0),
    ];
    assert_eq!(rig.submit(late), [Err(ResponseError::FencedStateEpoch); 3]);
    assert_eq!(
        rig.submit([StateRequest::Summary, with_order_id(StateRequest::Delete, 4, 2)]),
        [Ok(5), Ok(-1)]
    );
}

#[test]
fn new_leader_truncates_state_to_end_of_previous_leader_epoch() {
    let take_over = |leader_epoch, previous, end_offset| {
        let end = EpochEnd {
            leader_epoch: previous,
            end_offset,
        };
        StateRequest::Read { leader_epoch }.strict(Some(Fence::EpochEnd(end)))
    };
    let spans = vec![span(6, 9, Span::ACCEPTED, 1), span(12, 13, Span::ACCEPTED, 1)];
    let mut rig = Rig::default();
    rig.submit([
        initialize(1),
        StateRequest::Read { leader_epoch: 1 },
        write(1, 1, 5, spans),
    ]);
    assert_eq!(rig.submit([take_over(2, 1, 8)]), [Ok(5)]);
    let stored = rig.replayed().get(&key()).cloned().unwrap();
    assert_eq!(stored.spans, [span(6, 7, Span::ACCEPTED, 1)]);
    assert_eq!(stored.summary.delivery_complete_count, 2);
    // A duplicate request does not undo later progress.
    assert_eq!(rig.submit([write(1, 2, 20, vec![]), take_over(2, 1, 8)]), [Ok(20); 2]);
    assert_eq!(rig.submit([take_over(3, 2, 3)]), [Ok(3)]);
}

#[test]
fn kafka_update_record_is_merged_into_snapshot() {
    let mut rig = Rig::default();
    rig.submit([initialize(4), write(4, -1, 0, vec![span(0, 9, Span::AVAILABLE, 1)])]);
    let mut update_key = rig.log[0].0.to_vec();
    update_key[1] = 1;
    let mut out = Writer::new(BytesMut::new(), true);
    out.bytes.put_slice(&[0, 0, 0, 0, 0, 1, 0, 0, 0, 6]);
    out.i64(2);
    record::put_spans(&mut out, &[span(5, 6, Span::ACCEPTED, 2)]);
    out.no_tagged_fields();
    rig.log.push((update_key.into(), Some(out.bytes.freeze())));
    let stored = rig.replayed().get(&key()).cloned().unwrap();
    let summary = stored.summary;
    assert_eq!(
        (summary.state_epoch, summary.leader_epoch, summary.start_offset),
        (4, 6, 2)
    );
    assert_eq!(stored.spans, [span(2, 4, 0, 1), span(5, 6, 2, 2), span(7, 9, 0, 1)]);
}

#[test]
fn late_write_does_not_change_delivery_complete_count() {
    let mut stored = Stored::initialized(1, 0);
    // Version 0 of the request has no count.
    for (start_offset, count, expected) in [(5, 3, 3), (5, 2, 3), (0, 7, 3), (5, UNSET, 3), (-1, 4, 4), (9, 1, 1)] {
        let mut write = Stored::initialized(1, start_offset);
        write.summary.delivery_complete_count = count;
        stored = stored.overlaid(&write);
        assert_eq!(stored.summary.delivery_complete_count, expected, "{write:?}");
    }
}

#[test]
fn state_of_deleted_topic_is_removed() {
    let mut rig = Rig::default();
    rig.submit([initialize(1)]);
    rig.shard.forget_topics(|id| id == key().topic_id, Now::default());
    rig.submit([]);
    assert_eq!((rig.shard.get(&key()), rig.replayed().get(&key())), (None, None));
}

proptest! {
    #[test]
    fn completed_deliveries_survive_writes_replay_and_checkpoint(
        writes in prop::collection::vec((0..10i64, prop::collection::vec((-2..40i64, -2..9i64, 0..5i8, 0..4i16), 0..5)), 0..8),
    ) {
        let (mut rig, mut settled) = (Rig::default(), Vec::new());
        rig.submit([initialize(1)]);
        for (start, spans) in writes {
            let spans: Vec<_> = spans.into_iter().map(|(at, more, state, count)| span(at, at + more, state, count)).collect();
            settled.extend(spans.iter().filter(|it| it.state >= Span::ACCEPTED).flat_map(|it| it.first..=it.last));
            settled.extend(0..start);
            rig.submit([write(1, -1, start, spans)]);
        }
        let stored = rig.shard.get(&key()).unwrap();
        prop_assert!(stored.spans.windows(2).all(|pair| pair[0].last < pair[1].first));
        for offset in 0..50 {
            let is_in = |it: &Span| it.state >= Span::ACCEPTED && (it.first..=it.last).contains(&offset);
            let is_settled = offset < stored.summary.start_offset || stored.spans.iter().any(is_in);
            prop_assert_eq!(is_settled, settled.contains(&offset), "{}", offset);
        }
        let mut restored = Shard::default();
        prop_assert_eq!(restored.restore(&rig.shard.checkpoint()), Ok(rig.log.len() as i64));
        prop_assert_eq!(&restored.states, &rig.shard.states);
        prop_assert_eq!(&rig.replayed().states, &rig.shard.states);
    }
}
