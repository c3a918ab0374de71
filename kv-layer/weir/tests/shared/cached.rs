//! The in-process row cache.

use std::time::{Duration, Instant};

use weir::Weir;

use super::{User, user};

async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !holds().await {
        assert!(begun.elapsed() < Duration::from_secs(60), "{what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

pub(crate) async fn writes_invalidate_cached_rows(db: Weir) {
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    let cached = users.cached(10);
    let age = async |id: &str| cached.get(id).await.unwrap().map(|user| user.age);
    wait_until("a row is kept", async || {
        age("ana").await == Some(1) && cached.hits() > 0
    })
    .await;
    assert_eq!(
        cached.get_many(["bo", "ana"]).await,
        Ok(vec![None, Some(user("ana", 1))])
    );

    users.put_many([&user("ana", 2), &user("bo", 2)]).await.unwrap();
    wait_until("writes are read", async || {
        age("ana").await == Some(2) && age("bo").await == Some(2)
    })
    .await;
    users.delete("bo").await.unwrap();
    wait_until("a deletion is read", async || age("bo").await.is_none()).await;

    cached.put(&user("ana", 3)).await.unwrap();
    assert_eq!(age("ana").await, Some(3));
    cached.update("ana", |ana| ana.age += 1).await.unwrap();
    assert_eq!(age("ana").await, Some(4));
    users.put(&user("ana", 5)).await.unwrap();
    cached.forget("ana").unwrap();
    assert_eq!(age("ana").await, Some(5));
    assert_eq!((cached.delete("ana").await, age("ana").await), (Ok(true), None));
}
