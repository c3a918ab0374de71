//! Bulk updates and deletes.

use weir::{Error, Weir};

use super::{User, user};

pub(crate) async fn updates_deletes_and_rewrites_matching_rows(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (0..1000).map(|n| user(&n.to_string(), n)).collect();
    users.put_many(&rows).await.unwrap();
    let young = users.update_where(|u| u.age.lt(600), |u| u.active = true).await;
    assert_eq!(young, Ok(600));
    assert_eq!(users.find(|u| u.active).count().await, Ok(600));
    assert_eq!(users.delete_where(|u| !u.active).await, Ok(400));
    assert_eq!(users.delete_where(|u| !u.active).await, Ok(0));
    assert_eq!(users.all().count().await, Ok(600));

    db.kv("users").put("old", r#"{"login":"old","age":1}"#).await.unwrap();
    assert_eq!(users.find(|u| u.tags.is_none()).count().await, Ok(1));
    assert_eq!(users.rewrite().await, Ok(601));
    assert_eq!(users.find(|u| u.tags.is_none()).count().await, Ok(0));
}

pub(crate) async fn bulk_update_continues_after_undecodable_row(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (0..600).map(|n| user(&n.to_string(), n)).collect();
    users.put_many(&rows).await.unwrap();
    db.kv("users").put("100", r#"{"age":"young"}"#).await.unwrap();
    let changed = users.update_where(|u| u.age.ne(7), |u| u.active = true).await;
    assert!(matches!(changed, Err(Error::Decode { key, .. }) if key == "100"));
    assert_eq!(users.find(|u| u.active).count().await, Ok(598));
}
