//! A test of the manager's locking that needs both its private state and a whole broker.

use super::*;

fn member(number: usize) -> Member {
    Member {
        group: "workers".into(),
        id: number.to_string().into(),
    }
}

/// Uses one member and one share-partition while the shards of others are locked. With a broker-wide lock this would deadlock.
pub fn use_while_shards_locked(broker: &Arc<impl Broker>, topic_id: Uuid) {
    let manager = broker.share_partitions();
    let key = |number: usize| Key {
        group: number.to_string().into(),
        topic_id,
        partition: 0,
    };
    let locked = (manager.sessions.of(member(0)).lock(), manager.shard_of(&key(0)).lock());
    let member = (1..100)
        .map(member)
        .find(|it| !manager.sessions.of(it).is_locked())
        .expect("test setup");
    let key = (1..100)
        .map(key)
        .find(|it| !manager.shard_of(it).is_locked())
        .expect("test setup");

    with_sessions(broker, &member, |sessions| sessions.open(&member, Weak::new())).expect("test setup");
    let share = find_or_load(broker, &key, true).expect("test setup");
    assert!(Arc::ptr_eq(&share, &manager.get_open(&key).expect("test setup")));
    drop((locked, share));

    // The member has no connection, so one maintenance pass closes its session and share-partition, and stops the task.
    assert!(!maintain(&**broker));
    assert!(manager.is_empty() && !manager.is_maintenance_running.load(SeqCst));
}
