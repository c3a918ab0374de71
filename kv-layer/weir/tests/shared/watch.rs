//! Watches.

use weir::Weir;

use super::{User, user};

/// Returns the next `count` changes as short strings, such as `ana 31` or `ana gone`.
pub(crate) async fn next_changes(changes: &mut weir::Changes<User>, count: usize) -> Vec<String> {
    let mut received = Vec::new();
    for _ in 0..count {
        let change = tokio::time::timeout(std::time::Duration::from_secs(60), changes.next());
        received.push(
            match change.await.expect("a change arrives in time").unwrap().unwrap() {
                weir::Change::Put { row, .. } => format!("{} {}", row.id, row.age),
                weir::Change::Delete { key, expired, .. } => {
                    format!("{key} {}", if expired { "ended" } else { "gone" })
                }
                weir::Change::Restart => "restart".to_owned(),
            },
        );
    }
    received
}

pub(crate) async fn watch_delivers_every_change_and_resumes_from_cursor(db: Weir) {
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    let revision = users.put(&user("ana", 2)).await.unwrap();
    users.put(&user("bo", 1)).await.unwrap();
    users.delete("bo").await.unwrap();
    users.put(&user("cy", 1)).await.unwrap();
    let mut watch = users.watch().with_current();
    assert_eq!(next_changes(&mut watch, 2).await, ["ana 2", "cy 1"]);
    let (mut new, mut only) = (users.watch(), users.watch().key("ana").unwrap());
    new.begin().await.unwrap();
    only.begin().await.unwrap();
    // The watch blocks until the next write.
    let (received, _) = tokio::join!(next_changes(&mut watch, 1), async {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        users.put(&user("di", 1)).await.unwrap()
    });
    assert_eq!(received, ["di 1"]);
    let cursor = watch.cursor().unwrap().to_string();
    users.delete("cy").await.unwrap();
    users.update("ana", |ana| ana.age = 3).await.unwrap();
    assert_eq!(next_changes(&mut new, 3).await, ["di 1", "cy gone", "ana 3"]);
    assert_eq!(next_changes(&mut only, 1).await, ["ana 3"]);
    let mut later = users.watch().from(cursor.parse::<weir::WatchCursor>().unwrap());
    assert_eq!(next_changes(&mut later, 2).await, ["cy gone", "ana 3"]);
    let mut behind = users.watch().from(revision);
    assert_eq!(next_changes(&mut behind, 3).await, ["bo 1", "bo gone", "cy 1"]);
    // An old cursor restarts the watch, because compaction may have removed tombstones since.
    let old = cursor.rsplit_once('-').unwrap().0.to_owned() + "-1000";
    let mut old = users.watch().from(old.parse::<weir::WatchCursor>().unwrap());
    assert_eq!(next_changes(&mut old, 2).await, ["restart", "di 1"]);
    users
        .put_with_ttl(&user("ed", 1), std::time::Duration::from_millis(20))
        .await
        .unwrap();
    while next_changes(&mut new, 1).await != ["ed ended"] {}
    // An active watcher gets each change once, however short the tombstone retention is.
    db.alter("users", &[("delete.retention.ms", "0")]).await.unwrap();
    users.put(&user("fay", 1)).await.unwrap();
    users.delete("fay").await.unwrap();
    assert_eq!(next_changes(&mut new, 2).await, ["fay 1", "fay gone"]);
}

pub(crate) async fn row_that_stops_matching_is_reported_as_deleted(db: Weir) {
    let users = db.collection::<User>();
    users.put_many([&user("ana", 31), &user("bo", 2)]).await.unwrap();
    let adults = || users.watch().find(|u| u.age.gte(18)).find(|u| u.id.ne("a&b"));
    let mut watch = adults().with_current();
    assert_eq!(next_changes(&mut watch, 1).await, ["ana 31"]);
    let cursor = watch.cursor().unwrap();
    for (id, age) in [("cy", 3), ("a&b", 50), ("bo", 18), ("ana", 4)] {
        users.put(&user(id, age)).await.unwrap();
    }
    users.delete("cy").await.unwrap();
    users.delete("bo").await.unwrap();
    assert_eq!(next_changes(&mut watch, 3).await, ["bo 18", "ana gone", "bo gone"]);
    // A resumed watcher's rows are unknown, so every non-matching write is reported as a deletion.
    let later = next_changes(&mut adults().from(cursor), 7).await;
    let expected = [
        "bo gone", "cy gone", "a&b gone", "bo 18", "ana gone", "cy gone", "bo gone",
    ];
    assert_eq!(later, expected);
    // This condition is too long for a URL.
    let many = users.watch().find(|u| u.age.one_of(4..20_000));
    assert_eq!(
        next_changes(&mut many.with_current().key("ana").unwrap(), 1).await,
        ["ana 4"]
    );
    let mut wrong = users.watch().find(|u| u.address.country.eq(super::Country::default()));
    assert!(wrong.next().await.unwrap().is_err() && wrong.next().await.is_none());
}
