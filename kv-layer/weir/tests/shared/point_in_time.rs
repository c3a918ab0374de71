//! Point-in-time reads, follower reads and watcher groups.

use std::time::{Duration, SystemTime};

use weir::{Error, Revision, Weir};

use super::watch::next_changes;
use super::{User, ids, line, user};

const HOUR_OF_HISTORY: [(&str, &str); 1] = [("min.compaction.lag.ms", "3600000")];

fn as_of_error<T: std::fmt::Debug>(answer: weir::Result<T>) -> String {
    match answer {
        Err(Error::Invalid { field, reason }) if field.as_deref() == Some("as_of") => reason,
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn reads_rows_as_of_time_or_revision(db: Weir) {
    let users = db.collection::<User>();
    let first = users.put(&user("ana", 1)).await.unwrap();
    assert!(as_of_error(users.as_of(first).get("ana").await).contains("set min.compaction.lag.ms"));
    db.alter("users", &HOUR_OF_HISTORY).await.unwrap();
    users.put(&user("cy", 30)).await.unwrap();
    let last = users.put(&user("bo", 20)).await.unwrap();
    let time = users.entry("bo").await.unwrap().unwrap().written;
    while SystemTime::now() <= time + Duration::from_millis(1) {
        std::thread::yield_now();
    }
    users.put_many([&user("ana", 40), &user("di", 50)]).await.unwrap();
    users.delete("bo").await.unwrap();
    for then in [users.as_of(last), users.as_of(time)] {
        let rows = then.get_many(["ana", "bo", "di"]).await.unwrap();
        assert_eq!(rows, [Some(user("ana", 1)), Some(user("bo", 20)), None]);
        assert!(then.exists("bo").await.unwrap() && !then.exists("di").await.unwrap());
        let bo = then.entry("bo").await.unwrap().unwrap();
        assert_eq!((bo.revision, bo.written), (last, time));
        assert_eq!(ids(then.find(|u| u.age.gte(18))).await, ["bo", "cy"]);
        assert_eq!(ids(then.find(|u| u.id.eq("bo"))).await, ["bo"]);
        assert_eq!(then.all().count().await, Ok(3));
        let ages: u64 = then.all().sum(|u| u.age).await.unwrap();
        assert_eq!(ages, 51);
        let page = then.all().limit(2).page().await.unwrap();
        assert_eq!(then.all().after(page.next.unwrap()).await.unwrap(), [user("cy", 30)]);
    }
    assert_eq!(users.as_of(first).all().await.unwrap(), [user("ana", 1)]);
    let day = Duration::from_secs(86_400);
    assert!(as_of_error(users.as_of(time - day).all().await).contains("keeps 3600000 ms of history"));
    assert!(as_of_error(users.as_of(time + day).get("cy").await).contains("in the future"));
    let unknown = Revision { offset: 99, ..first };
    assert!(as_of_error(users.as_of(unknown).get("cy").await).contains("no revision 0:99"));
    assert_eq!(ids(users.follower().find(|u| u.age.gte(40))).await, ["ana", "di"]);
    assert_eq!(db.kv("none").follower().get("a").await, Ok(None));
    assert_eq!(db.kv("none").as_of(time).len().await, Ok(0));
}

pub(crate) async fn point_in_time_pages_are_in_key_order(db: Weir) {
    let lines = db.collection::<super::OrderLine>();
    let rows: Vec<_> = (0..700).map(|number| line("tea", number, 1)).collect();
    lines.put(&line("rum", 1, 1)).await.unwrap();
    let last = *lines.put_many(&rows).await.unwrap().last().unwrap();
    db.alter("order_line", &HOUR_OF_HISTORY).await.unwrap();
    assert_eq!(lines.delete_where(|l| l.number.gte(5)).await, Ok(695));
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let query = lines.as_of(last).all().prefix("tea/").limit(300);
        let page = after.into_iter().fold(query, weir::Query::after).page().await.unwrap();
        found.extend(page.rows);
        after = page.next;
        if after.is_none() {
            break assert_eq!(found, rows);
        }
    }
}

pub(crate) async fn watcher_group_resumes_after_confirmed_position(db: Weir) {
    let users = db.collection::<User>();
    users.put(&user("ana", 31)).await.unwrap();
    let mailer = || users.watch().group("mailer");
    // The starting position is committed too.
    mailer().begin().await.unwrap();
    users.put(&user("bo", 20)).await.unwrap();
    users.put(&user("cy", 30)).await.unwrap();
    let mut watch = mailer();
    assert_eq!(next_changes(&mut watch, 1).await, ["bo 20"]);
    watch.confirm().await.unwrap();
    assert_eq!(next_changes(&mut watch, 1).await, ["cy 30"]);
    drop(watch);
    assert_eq!(next_changes(&mut mailer().with_current(), 1).await, ["cy 30"]);
    // Another group has its own position, and gets deletions for rows that it received before it restarted.
    let adults = || users.watch().group("adults").with_current().find(|u| u.age.gte(18));
    let mut watch = adults();
    assert_eq!(next_changes(&mut watch, 3).await, ["ana 31", "bo 20", "cy 30"]);
    watch.confirm().await.unwrap();
    users.put(&user("ana", 3)).await.unwrap();
    assert_eq!(next_changes(&mut adults(), 1).await, ["ana gone"]);
    assert!(users.watch().confirm().await.is_err() && users.watch().group("").begin().await.is_err());
}
