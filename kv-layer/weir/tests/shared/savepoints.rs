//! Partial rollback with savepoints.

use weir::{Error, Weir};

use super::{User, ids, user};

pub(crate) async fn rolls_back_to_savepoint(db: Weir) {
    db.collection::<User>().put(&user("ana", 1)).await.unwrap();
    let tx = db.begin();
    let (users, counters) = (tx.collection::<User>(), tx.kv("counters"));
    users.put(&user("bo", 1)).await.unwrap();
    let outer = tx.savepoint();
    users.update("bo", |bo| bo.age = 2).await.unwrap();
    users.delete("ana").await.unwrap();
    let inner = tx.savepoint();
    users.put(&user("cy", 1)).await.unwrap();
    counters.increment("n", 5).await.unwrap();
    tx.rollback_to(&inner).unwrap();
    assert_eq!(users.all().await, Ok(vec![user("bo", 2)]));
    for _ in 0..2 {
        tx.rollback_to(&outer).unwrap();
        assert_eq!(users.all().await, Ok(vec![user("ana", 1), user("bo", 1)]));
        assert_eq!(counters.increment("n", 1).await, Ok(1));
        users.put(&user("di", 1)).await.unwrap();
    }
    assert!(tx.rollback_to(&inner).is_err() && db.begin().rollback_to(&outer).is_err());
    tx.commit().await.unwrap();
    assert_eq!(ids(db.collection::<User>().all()).await, ["ana", "bo", "di"]);
    assert_eq!(db.kv("counters").increment("n", 0).await, Ok(1));

    // Reads after a savepoint are still validated, because they may have caused the rollback.
    let tx = db.begin();
    let (users, before) = (tx.collection::<User>(), tx.savepoint());
    users.update("ana", |ana| ana.age = 7).await.unwrap();
    tx.rollback_to(&before).unwrap();
    users.put(&user("ed", 1)).await.unwrap();
    db.collection::<User>().put(&user("ana", 9)).await.unwrap();
    assert!(matches!(tx.commit().await, Err(Error::Conflict { .. })));
}
