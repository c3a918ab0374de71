use std::collections::HashSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

fn member(number: usize) -> Member {
    Member {
        group: "workers".into(),
        id: number.to_string().into(),
    }
}

#[test]
fn session_limits_are_enforced_across_shards() {
    const MAX_SESSIONS: usize = 5;
    const MAX_PARTITIONS: usize = 12;
    let mut random = StdRng::seed_from_u64(1);
    let first = Sessions::new(MAX_SESSIONS, MAX_PARTITIONS);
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
                assert_eq!(sessions.advance(&member, CLOSE).is_ok(), was_open, "step {step}");
            }
            _ => {
                let Some(keys) = model.get_mut(&number) else { continue };
                let [forgotten, added @ ..] = [(); 4].map(|()| (Uuid::nil(), random.random_range(0..9)));
                keys.extend(added);
                keys.remove(&forgotten);
                let count = keys.len();
                let fits =
                    count <= MAX_PARTITIONS / 2 && model.values().map(HashSet::len).sum::<usize>() <= MAX_PARTITIONS;
                let updated = sessions.update(&member, added.into_iter(), &[forgotten]);
                assert_eq!(updated.ok().map(|it| it.len()), fits.then_some(count), "step {step}");
                model.retain(|other, _| fits || *other != number);
            }
        }
    }
}
