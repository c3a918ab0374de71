//! Unique indexes.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use weir::{Collection, Error, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[collection("users", unique(tenant, seat))]
struct User {
    #[key]
    id: String,
    #[index(unique)]
    email: Option<String>,
    #[serde(default)]
    tenant: String,
    seat: Option<u32>,
}

fn user(id: &str, email: &str) -> User {
    User {
        id: id.to_owned(),
        email: (!email.is_empty()).then(|| email.to_owned()),
        ..User::default()
    }
}

/// Expects a uniqueness violation, and returns the rejected key and the index.
fn violation<T: std::fmt::Debug>(result: weir::Result<T>) -> (String, String) {
    match result {
        Err(Error::Exists {
            key,
            index: Some(index),
        }) => (key, index),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn rejects_duplicate_values() {
    let users = Weir::memory().unwrap().collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    users.put(&user("bo", "b@x")).await.unwrap();
    let refused = ("cy".to_owned(), "email".to_owned());
    assert_eq!(violation(users.put(&user("cy", "a@x")).await), refused);
    assert_eq!(violation(users.insert(&user("cy", "b@x")).await), refused);
    assert_eq!(
        violation(users.update("bo", |u| u.email = Some("a@x".into())).await).0,
        "bo"
    );
    // Missing values do not conflict, and a row does not conflict with itself.
    users
        .put_many(&[user("di", ""), user("ed", ""), user("ana", "a@x")])
        .await
        .unwrap();
    assert_eq!(
        violation(users.put_many(&[user("fay", "f@x"), user("gus", "f@x")]).await).0,
        "gus"
    );
    assert_eq!(users.get("fay").await.unwrap(), Some(user("fay", "f@x")));
    let all = users
        .update_where(|u| u.email.is_none(), |u| u.email = Some("same@x".into()))
        .await;
    assert_eq!(violation(all).1, "email");

    let seat = |id: &str, tenant: &str, seat| User {
        tenant: tenant.into(),
        seat,
        ..user(id, "")
    };
    users.put(&seat("s1", "one", Some(1))).await.unwrap();
    users.put(&seat("s2", "two", Some(1))).await.unwrap();
    users.put(&seat("s3", "one", None)).await.unwrap();
    users.put(&seat("s4", "one", None)).await.unwrap();
    assert_eq!(
        violation(users.put(&seat("s5", "one", Some(1))).await),
        ("s5".to_owned(), "tenant+seat".to_owned())
    );

    // Deleting a row frees its value immediately.
    users.delete("ana").await.unwrap();
    users.insert(&user("cy", "a@x")).await.unwrap();
    let found = users.find(|u| u.email.eq("a@x"));
    assert!(
        found
            .clone()
            .explain()
            .await
            .unwrap()
            .contains("index email:unique: looks up email")
    );
    assert_eq!(found.await.unwrap(), [user("cy", "a@x")]);
}

#[tokio::test]
async fn dropped_index_is_not_enforced() {
    let users = Weir::memory().unwrap().collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    assert_eq!(violation(users.put(&user("bo", "a@x")).await).1, "email");
    assert_eq!(users.drop_index("email:unique").await, Ok(true));
    users.put(&user("bo", "a@x")).await.unwrap();
}

#[tokio::test]
async fn transaction_can_move_unique_value_between_rows() {
    let db = Weir::memory().unwrap();
    let users = db.collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    users.put(&user("bo", "b@x")).await.unwrap();
    let db = &db;
    db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.insert(&user("anna", "a@x")).await?;
        users.delete("ana").await?;
        // Another row changes its unique value in the same transaction.
        users.put(&user("bo", "c@x")).await
    })
    .await
    .unwrap();
    let refused = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.put(&user("one", "new@x")).await?;
        users.put(&user("two", "new@x")).await
    });
    assert_eq!(violation(refused.await).1, "email");
    let refused = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.put(&user("one", "")).await?;
        users.put(&user("two", "c@x")).await
    });
    assert_eq!(violation(refused.await), ("two".to_owned(), "email".to_owned()));
    assert_eq!(users.all().count().await.unwrap(), 2);
}

/// Writers race for one email, some in a transaction with a log entry. Exactly one must win.
#[tokio::test(flavor = "multi_thread")]
async fn uniqueness_holds_in_multi_table_transactions() {
    let db = Weir::memory().unwrap();
    let users = db.collection::<User>();
    for round in 0..10 {
        let tasks: Vec<_> = (0..8)
            .map(|task| {
                let (db, row) = (db.clone(), user(&format!("{round}-{task}"), &format!("{round}@x")));
                tokio::spawn(async move {
                    if task % 3 == 0 {
                        return db.collection::<User>().put(&row).await.map(drop);
                    }
                    db.transaction(async |tx| {
                        tx.kv("log").put(&row.id, "joined").await?;
                        tx.collection::<User>().put(&row).await
                    })
                    .await
                })
            })
            .collect();
        let mut winners = 0;
        for task in tasks {
            match task.await.unwrap() {
                Ok(()) => winners += 1,
                refused => assert_eq!(violation(refused).1, "email"),
            }
        }
        assert_eq!(winners, 1);
    }
    let joined = db.kv("log").scan().await.unwrap().map(|row| row.unwrap().key);
    for key in joined {
        assert!(users.exists(str::from_utf8(&key).unwrap()).await.unwrap());
    }
    assert_eq!(users.all().count().await.unwrap(), 10);
}

/// A transaction that read a stale counter must be retried, not fail with a uniqueness violation.
#[tokio::test(flavor = "multi_thread")]
async fn read_conflict_takes_precedence_over_unique_violation() {
    let db = Weir::memory().unwrap();
    let tasks: Vec<_> = (0..8)
        .map(|task| {
            let db = db.clone();
            tokio::spawn(async move {
                for round in 0..10 {
                    let booked = db.transaction(async |tx| {
                        let number = tx.kv("zz-counters").increment("next", 1).await?;
                        let row = user(&format!("{task}-{round}"), &format!("{number}@x"));
                        tx.collection::<User>().put(&row).await
                    });
                    booked.await.unwrap();
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(db.collection::<User>().all().count().await, Ok(80));
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_concurrent_writer_gets_a_unique_value() {
    let users = Weir::memory().unwrap().collection::<User>();
    for round in 0..20 {
        let tasks: Vec<_> = (0..8)
            .map(|task| {
                let (users, row) = (users.clone(), user(&format!("{round}-{task}"), &format!("{round}@x")));
                tokio::spawn(async move { users.put(&row).await.is_ok() })
            })
            .collect();
        let mut winners = 0;
        for task in tasks {
            winners += usize::from(task.await.unwrap());
        }
        assert_eq!(winners, 1);
    }
}

#[tokio::test]
async fn expired_row_frees_its_unique_value() {
    let users = Weir::memory().unwrap().collection::<User>();
    users
        .put_with_ttl(&user("ana", "a@x"), Duration::from_secs(2))
        .await
        .unwrap();
    assert_eq!(violation(users.put(&user("bo", "a@x")).await).0, "bo");
    tokio::time::sleep(Duration::from_millis(2010)).await;
    users.put(&user("bo", "a@x")).await.unwrap();
    assert_eq!(users.all().await.unwrap(), [user("bo", "a@x")]);
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("shifts", unique(days, people))]
struct Shift {
    #[key]
    id: u32,
    days: Vec<u32>,
    people: Vec<u32>,
}

#[tokio::test]
async fn rejects_row_with_too_many_unique_entries() {
    let shifts = Weir::memory().unwrap().collection::<Shift>();
    let shift = |id, each: u32| Shift {
        id,
        days: (0..each).collect(),
        people: (0..each).collect(),
    };
    // 35 days × 35 people make 1,225 index entries from about 200 bytes.
    let refused = shifts.put(&shift(1, 35)).await;
    assert!(
        matches!(&refused, Err(Error::Invalid { reason, .. }) if reason.contains("too many values")),
        "{refused:?}"
    );
    shifts.put(&shift(1, 30)).await.unwrap();
    assert_eq!(violation(shifts.put(&shift(2, 30)).await).1, "days+people");
}

/// The same topic without the unique index.
#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("users")]
struct OldUser {
    #[key]
    id: String,
    email: Option<String>,
}

#[tokio::test]
async fn unique_index_is_rejected_until_existing_duplicates_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let old = |id: &str, email: &str| OldUser {
        id: id.into(),
        email: Some(email.into()),
    };
    {
        let users = Weir::open(dir.path()).unwrap().collection::<OldUser>();
        users
            .put_many(&[old("ana", "a@x"), old("bo", "a@x"), old("cy", "c@x")])
            .await
            .unwrap();
    }
    {
        let db = Weir::open(dir.path()).unwrap();
        let (users, old_users) = (db.collection::<User>(), db.collection::<OldUser>());
        for _ in 0..2 {
            let said = users.put(&user("di", "c@x")).await.unwrap_err().to_string();
            let parts = [
                "email:unique was not added",
                "'ana'",
                "'bo'",
                r#"have the same email "a@x""#,
            ];
            assert!(parts.iter().all(|part| said.contains(part)), "{said}");
        }
        old_users.delete("bo").await.unwrap();
        violation(users.put(&user("di", "c@x")).await);
    }
    // After a restart, the index is enforced from the first write.
    let users = Weir::open(dir.path()).unwrap().collection::<User>();
    violation(users.put(&user("di", "c@x")).await);
    users.put(&user("di", "d@x")).await.unwrap();
}
