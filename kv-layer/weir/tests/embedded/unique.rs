//! Unique indexes, as programs use them.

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

/// The row that was refused, and the index.
fn taken<T: std::fmt::Debug>(result: weir::Result<T>) -> (String, String) {
    match result {
        Err(Error::Exists {
            key,
            index: Some(index),
        }) => (key, index),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn no_two_rows_have_the_same() {
    let users = Weir::memory().unwrap().collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    users.put(&user("bo", "b@x")).await.unwrap();
    let refused = ("cy".to_owned(), "email".to_owned());
    assert_eq!(taken(users.put(&user("cy", "a@x")).await), refused);
    assert_eq!(taken(users.insert(&user("cy", "b@x")).await), refused);
    assert_eq!(
        taken(users.update("bo", |u| u.email = Some("a@x".into())).await).0,
        "bo"
    );
    // Those without one are free, and a row is not in its own way.
    users
        .put_many(&[user("di", ""), user("ed", ""), user("ana", "a@x")])
        .await
        .unwrap();
    assert_eq!(
        taken(users.put_many(&[user("fay", "f@x"), user("gus", "f@x")]).await).0,
        "gus"
    );
    assert_eq!(users.get("fay").await.unwrap(), Some(user("fay", "f@x")));
    let all = users
        .update_where(|u| u.email.is_none(), |u| u.email = Some("same@x".into()))
        .await;
    assert_eq!(taken(all).1, "email");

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
        taken(users.put(&seat("s5", "one", Some(1))).await),
        ("s5".to_owned(), "tenant+seat".to_owned())
    );

    // A value is free as soon as its row lets go of it.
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
async fn an_index_that_was_taken_away_refuses_nothing() {
    let users = Weir::memory().unwrap().collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    assert_eq!(taken(users.put(&user("bo", "a@x")).await).1, "email");
    assert_eq!(users.drop_index("email:unique").await, Ok(true));
    users.put(&user("bo", "a@x")).await.unwrap();
}

#[tokio::test]
async fn a_value_moves_within_a_transaction() {
    let db = Weir::memory().unwrap();
    let users = db.collection::<User>();
    users.put(&user("ana", "a@x")).await.unwrap();
    users.put(&user("bo", "b@x")).await.unwrap();
    let db = &db;
    db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.insert(&user("anna", "a@x")).await?;
        users.delete("ana").await?;
        // Two rows change their values for each other's.
        users.put(&user("bo", "c@x")).await
    })
    .await
    .unwrap();
    let refused = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.put(&user("one", "new@x")).await?;
        users.put(&user("two", "new@x")).await
    });
    assert_eq!(taken(refused.await).1, "email");
    let refused = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.put(&user("one", "")).await?;
        users.put(&user("two", "c@x")).await
    });
    assert_eq!(taken(refused.await), ("two".to_owned(), "email".to_owned()));
    assert_eq!(users.all().count().await.unwrap(), 2);
}

/// An account and its log are written together, and of those who want an address one gets it.
#[tokio::test(flavor = "multi_thread")]
async fn unique_values_hold_in_transactions_over_several_tables() {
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
                refused => assert_eq!(taken(refused).1, "email"),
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

/// Who has read a number that somebody else has taken meanwhile reads again, and is not told that it is taken.
#[tokio::test(flavor = "multi_thread")]
async fn a_number_that_is_counted_in_another_table_is_never_taken() {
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
async fn of_many_who_want_a_value_one_gets_it() {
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
async fn what_has_ended_lets_go_of_its_value() {
    let users = Weir::memory().unwrap().collection::<User>();
    users
        .put_with_ttl(&user("ana", "a@x"), Duration::from_secs(2))
        .await
        .unwrap();
    assert_eq!(taken(users.put(&user("bo", "a@x")).await).0, "bo");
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
async fn a_row_with_more_values_than_can_be_compared_is_refused() {
    let shifts = Weir::memory().unwrap().collection::<Shift>();
    let shift = |id, each: u32| Shift {
        id,
        days: (0..each).collect(),
        people: (0..each).collect(),
    };
    // Each day with each of the people: 1,225 values in some 200 bytes.
    let refused = shifts.put(&shift(1, 35)).await;
    assert!(
        matches!(&refused, Err(Error::Invalid { reason, .. }) if reason.contains("too many values")),
        "{refused:?}"
    );
    shifts.put(&shift(1, 30)).await.unwrap();
    assert_eq!(taken(shifts.put(&shift(2, 30)).await).1, "days+people");
}

/// The same topic before anybody thought of a unique email.
#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("users")]
struct OldUser {
    #[key]
    id: String,
    email: Option<String>,
}

#[tokio::test]
async fn rows_from_before_keep_an_index_from_its_force_until_they_differ() {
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
    let explained = async |db: &Weir| {
        let users = db.collection::<User>();
        users.find(|u| u.email.eq("a@x")).explain().await.unwrap()
    };
    {
        let db = Weir::open(dir.path()).unwrap();
        let said = explained(&db).await;
        assert!(
            said.contains("failed") && said.contains(r#"rows 'ana' and 'bo' have the same email "a@x""#)
                || said.contains(r#"rows 'bo' and 'ana' have the same email "a@x""#),
            "{said}"
        );
        let users = db.collection::<User>();
        let first = users.all().order_by(|u| u.email).limit(1).explain().await.unwrap();
        assert!(
            first.contains("index email:unique (failed") && first.ends_with("reads the first rows by email"),
            "{first}"
        );
        // Nothing is refused now.
        users.put(&user("di", "c@x")).await.unwrap();
        users.delete("di").await.unwrap();
        users.delete("bo").await.unwrap();
        while explained(&db).await.contains('(') {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        taken(users.put(&user("di", "c@x")).await);
    }
    // It is in force from the first write on.
    let users = Weir::open(dir.path()).unwrap().collection::<User>();
    taken(users.put(&user("di", "c@x")).await);
    users.put(&user("di", "d@x")).await.unwrap();
}
