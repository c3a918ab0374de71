//! Transactions.

use std::time::Duration;

use weir::{Error, Weir};

use super::{User, ids, user};

pub(crate) async fn transactions_are_atomic(db: Weir) {
    let users = db.collection::<User>();
    users.put_many([&user("ana", 50), &user("bo", 50)]).await.unwrap();
    // Rename a key.
    let moved = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        let Some(ana) = users.get("ana").await? else {
            return Ok(false);
        };
        users.delete("ana").await?;
        users
            .insert(&User {
                id: "anna".into(),
                ..ana
            })
            .await?;
        assert!(!users.exists("ana").await? && users.exists("anna").await?);
        Ok(true)
    });
    assert_eq!(moved.await, Ok(true));
    assert_eq!(ids(users.all()).await, ["anna", "bo"]);
    // An error rolls back all writes.
    let refused = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.update("bo", |bo| bo.age = 0).await?;
        users.insert(&user("anna", 1)).await
    });
    assert!(matches!(refused.await, Err(Error::Exists { .. })));
    assert_eq!(users.get("bo").await.unwrap().unwrap().age, 50);
    // Concurrent transfers between two rows preserve the total.
    let mut tasks = Vec::new();
    for task in 0..4 {
        let db = db.clone();
        tasks.push(tokio::spawn(async move {
            for turn in 0..50 {
                let (from, to) = if (task + turn) % 2 == 0 {
                    ("anna", "bo")
                } else {
                    ("bo", "anna")
                };
                let work = async |tx: weir::Transaction| {
                    let users = tx.collection::<User>();
                    if users.get(from).await?.is_some_and(|user| user.age > 0) {
                        users.update(from, |user| user.age -= 1).await?;
                        users.update(to, |user| user.age += 1).await?;
                    }
                    Ok(())
                };
                db.transaction(work).await.unwrap();
                let both = db.collection::<User>().all().await.unwrap();
                assert_eq!(both.len(), 2);
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    let sum: u32 = users.all().await.unwrap().iter().map(|user| user.age).sum();
    assert_eq!(sum, 100);
}

/// Concurrent workers claim each job exactly once, and a count-then-insert never exceeds its limit.
pub(crate) async fn query_results_are_validated_at_commit(db: Weir) {
    let users = db.collection::<User>();
    let jobs: Vec<_> = (0..30).map(|job| user(&format!("job {job:02}"), 0)).collect();
    users.put_many(&jobs).await.unwrap();
    let mut workers = Vec::new();
    for worker in 1..=4_u32 {
        let db = db.clone();
        workers.push(tokio::spawn(async move {
            let mut done = 0;
            loop {
                let taken = db.transaction(async |tx| {
                    let users = tx.collection::<User>();
                    let next = users.find(|u| u.age.eq(0)).order_by(|u| u.id).first().await?;
                    let Some(next) = next else { return Ok(None) };
                    users.update(&*next.id, |job| job.age = worker).await?;
                    Ok(Some(next.id))
                });
                match taken.await.unwrap() {
                    Some(_) => done += 1,
                    None => return done,
                }
            }
        }));
    }
    let mut done = 0;
    for worker in workers {
        done += worker.await.unwrap();
    }
    assert_eq!(done, jobs.len());

    // Each writer inserts only if it counts fewer than three rows, so the commit must detect phantoms.
    let mut adders = Vec::new();
    for adder in 0..8 {
        let db = db.clone();
        adders.push(tokio::spawn(async move {
            let added = db.transaction(async |tx| {
                let users = tx.collection::<User>();
                let in_rome = users.find(|u| u.home_city.eq("Rome"));
                if in_rome.count().await? < 3 {
                    let row = User {
                        home_city: Some("Rome".into()),
                        ..user(&format!("adder {adder}"), 1)
                    };
                    users.insert(&row).await?;
                }
                Ok(())
            });
            added.await.unwrap();
        }));
    }
    for adder in adders {
        adder.await.unwrap();
    }
    assert_eq!(users.find(|u| u.home_city.eq("Rome")).count().await, Ok(3));
}

pub(crate) async fn queries_see_own_writes(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (1..=9).map(|age| user(&format!("u{age}"), age)).collect();
    users.put_many(&rows).await.unwrap();
    let found = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        users.delete("u2").await?;
        users.update("u3", |u| u.age = 30).await?;
        users.put(&user("new", 4)).await?;
        let by_age = users.find(|u| u.age.lt(10)).order_by(|u| u.age);
        let first = by_age.clone().limit(4).await?;
        let page = by_age.clone().limit(2).page().await?;
        let next = by_age
            .clone()
            .limit(2)
            .after(page.next.expect("another page follows"))
            .await?;
        let names = |rows: Vec<User>| rows.into_iter().map(|row| row.id).collect::<Vec<_>>();
        assert_eq!(
            names(page.rows).into_iter().chain(names(next)).collect::<Vec<_>>(),
            names(first.clone())
        );
        assert_eq!(users.all().count().await?, 9);
        users.put_many([&user("x", 90), &user("y", 90)]).await?;
        users.insert_with_ttl(&user("z", 90), Duration::from_secs(60)).await?;
        let refused = users
            .try_update("x", |_| Err(Error::NotFound { key: "why".into() }))
            .await;
        assert!(matches!(refused, Err(Error::NotFound { key }) if key == "why"));
        let both = users.get_many(["z", "none"]).await?;
        assert!(both[0].is_some() && both[1].is_none());
        users.delete_where(|u| u.age.eq(90)).await?;
        assert_eq!(users.delete_where(|u| u.age.gte(8)).await?, 3);
        assert_eq!(users.update_where(|u| u.age.eq(7), |u| u.age = 70).await?, 1);
        Ok(names(first))
    });
    assert_eq!(found.await.unwrap(), ["u1", "new", "u4", "u5"]);
    assert_eq!(ids(users.all()).await, ["new", "u1", "u4", "u5", "u6", "u7"]);
    assert_eq!(users.get("u7").await.unwrap().unwrap().age, 70);
}

pub(crate) async fn transaction_supports_kv_operations(db: Weir) {
    let kv = db.kv("sessions");
    let first = kv.put("a", "1").await.unwrap();
    let hour = Duration::from_secs(3_600);
    let done = db.transaction(async |tx| {
        let kv = tx.kv("sessions");
        assert_eq!(kv.row("a").await?.map(|row| row.revision), Some(first));
        kv.put_many([("b", "2"), ("c", "3")]).await?;
        kv.insert_with_ttl("d", "4", hour).await?;
        assert!(matches!(
            kv.insert_with_ttl("a", "4", hour).await,
            Err(Error::Exists { .. })
        ));
        kv.get_many(["d", "none", "a", "b"]).await
    });
    let values = ["4", "", "1", "2"].map(|value| (!value.is_empty()).then(|| value.into()));
    assert_eq!(done.await.unwrap(), values);
    assert!(kv.row("d").await.unwrap().unwrap().expires.is_some());
    // Reads are validated at commit, including reads of absent keys.
    let tx = db.begin();
    tx.kv("sessions").get_many(["a", "none"]).await.unwrap();
    tx.kv("sessions").put("b", "5").await.unwrap();
    kv.put("none", "1").await.unwrap();
    assert!(matches!(tx.commit().await, Err(Error::Exists { key, .. }) if key == "none"));
}

/// `begin` does not retry, so the caller sees conflicts.
pub(crate) async fn explicit_commit_and_rollback(db: Weir) {
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    let tx = db.begin();
    assert_eq!(tx.collection::<User>().find(|u| u.age.gt(1)).await.unwrap(), []);
    tx.collection::<User>().put(&user("bo", 1)).await.unwrap();
    users.put(&user("cy", 2)).await.unwrap();
    assert!(matches!(tx.commit().await, Err(Error::Conflict { key, .. }) if key == "cy"));
    let tx = db.begin();
    assert_eq!(ids(tx.collection::<User>().find(|u| u.age.gt(1))).await, ["cy"]);
    tx.collection::<User>().put(&user("bo", 1)).await.unwrap();
    // This row does not match the query, so it does not conflict.
    users.put(&user("di", 0)).await.unwrap();
    tx.commit().await.unwrap();
    // `first()` does not conflict with writes to later rows, even if the transaction has buffered writes.
    let tx = db.begin();
    tx.collection::<User>().put(&user("az", 0)).await.unwrap();
    let first = tx.collection::<User>().all().order_by(|u| u.id).first().await.unwrap();
    assert_eq!(first.unwrap().id, "ana");
    users.update("cy", |cy| cy.age = 3).await.unwrap();
    tx.commit().await.unwrap();
    users.delete("az").await.unwrap();
    let tx = db.begin();
    tx.collection::<User>().delete("bo").await.unwrap();
    tx.rollback();
    assert_eq!(ids(users.all()).await, ["ana", "bo", "cy", "di"]);

    #[derive(Debug, PartialEq)]
    enum AppError {
        TooYoung,
        Other(Error),
    }
    impl From<Error> for AppError {
        fn from(error: Error) -> Self {
            AppError::Other(error)
        }
    }
    let refused: Result<(), _> = db
        .try_transaction(async |tx| match tx.collection::<User>().get("ana").await? {
            Some(ana) if ana.age < 18 => Err(AppError::TooYoung),
            _ => Ok(()),
        })
        .await;
    assert_eq!(refused, Err(AppError::TooYoung));
}

pub(crate) async fn transaction_reports_revisions_from_before_its_writes(db: Weir) {
    let users = db.collection::<User>();
    let first = users.put(&user("ana", 1)).await.unwrap();
    users.put(&user("bo", 1)).await.unwrap();
    db.transaction(async |tx| {
        let users = tx.collection::<User>();
        assert_eq!(users.entry("ana").await?.unwrap().revision, first);
        users.replace(&user("ana", 2), first).await?;
        // The entry has the original revision and the buffered value.
        let entry = users.entry("ana").await?.unwrap();
        assert_eq!((entry.revision, entry.row.age), (first, 2));
        assert_eq!(users.entry("cy").await?, None);
        users.put(&user("cy", 3)).await?;
        assert!(matches!(users.entry("cy").await, Err(Error::Invalid { .. })));
        assert_eq!(users.rewrite().await?, 3);
        Ok(())
    })
    .await
    .unwrap();
    assert_eq!(users.get("ana").await.unwrap(), Some(user("ana", 2)));
    let now = users.entry("ana").await.unwrap().unwrap().revision;
    let late = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        assert!(!users.delete_at("ana", first).await?);
        users.delete("bo").await?;
        users.replace(&user("ana", 4), first).await
    });
    assert!(matches!(late.await, Err(Error::Conflict { current, .. }) if current == Some(now)));
    let gone = db.transaction(async |tx| tx.collection::<User>().delete_at("ana", now).await);
    assert_eq!(gone.await, Ok(true));
    assert_eq!(ids(users.all()).await, ["bo", "cy"]);
}
