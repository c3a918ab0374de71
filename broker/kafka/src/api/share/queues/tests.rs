use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use weir_coordinator::share::sessions::CLOSE;

use super::*;
use crate::api::test_node::TestNode;

fn member(number: usize) -> Member {
    Member {
        group: "workers".into(),
        id: number.to_string().into(),
    }
}

#[test]
fn shards_of_sessions_keep_the_limits_as_one_map_would() {
    const MAX_SESSIONS: usize = 5;
    const MAX_PLACES: usize = 12;
    let mut random = StdRng::seed_from_u64(1);
    let first = Sessions::new(MAX_SESSIONS, MAX_PLACES);
    let mut shards = [first.new_shard(), first.new_shard(), first];
    let mut model: BTreeMap<usize, HashSet<_>> = BTreeMap::new();
    for step in 0..5_000 {
        let number = random.random_range(0..8);
        let (sessions, member) = (&mut shards[number % 3], member(number));
        match random.random_range(0..6) {
            0 => {
                let fits = model.contains_key(&number) || model.len() < MAX_SESSIONS;
                assert_eq!(sessions.open(&member, ()).is_ok(), fits, "step {step}");
                model.extend(fits.then(|| (number, HashSet::new())));
            }
            1 => {
                let was_open = model.remove(&number).is_some();
                assert_eq!(sessions.go_on(&member, CLOSE).is_ok(), was_open, "step {step}");
            }
            _ => {
                let Some(places) = model.get_mut(&number) else { continue };
                let [forgotten, added @ ..] = [(); 4].map(|()| (Uuid::nil(), random.random_range(0..9)));
                places.extend(added);
                places.remove(&forgotten);
                let count = places.len();
                let fits = count <= MAX_PLACES / 2 && model.values().map(HashSet::len).sum::<usize>() <= MAX_PLACES;
                let updated = sessions.update(&member, added.into_iter(), &[forgotten]);
                assert_eq!(updated.ok().map(|it| it.len()), fits.then_some(count), "step {step}");
                model.retain(|other, _| fits || *other != number);
            }
        }
    }
}

/// With a broker-wide lock this test would deadlock.
#[tokio::test]
async fn a_locked_shard_blocks_no_other_member_and_no_other_share_partition() {
    let node = TestNode::start(&[]);
    node.create_topic("jobs", 1, &[]).await;
    let (context, queues) = (&node.context, &node.context.queues);
    let key = |number: usize| Key {
        group: number.to_string().into(),
        topic_id: context.node.image().topic("jobs").unwrap().id,
        partition: 0,
    };
    let locked = (queues.sessions.of(member(0)).lock(), queues.shard_of(&key(0)).lock());
    let member = (1..100)
        .map(member)
        .find(|it| !queues.sessions.of(it).is_locked())
        .unwrap();
    let key = (1..100).map(key).find(|it| !queues.shard_of(it).is_locked()).unwrap();

    with_sessions(context, &member, |sessions| sessions.open(&member, Weak::new())).unwrap();
    let begun = find_or_begin(context, &key, true).unwrap();
    assert!(Arc::ptr_eq(&begun, &find(context, &key).unwrap().unwrap()));
    drop((locked, begun));

    // The member has no connection, so one round ends its session, its queue and the task.
    assert!(!keep(context));
    assert!(queues.is_empty() && !queues.is_kept.load(SeqCst));
}
