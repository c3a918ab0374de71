//! Reads and writes of typed rows by key.

use serde::{Deserialize, Serialize};
use weir::{Collection, Error, Weir};

use super::{OrderLine, Part, User, block_on, ids, line, user, without_runtime};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
struct Note {
    #[key]
    id: u32,
    weight: f64,
    at: u128,
}

pub(crate) async fn rows_are_written_and_read_by_their_key(db: Weir) {
    let users = db.collection::<User>();
    assert_eq!(
        (users.get("ana").await, users.exists("ana").await),
        (Ok(None), Ok(false))
    );
    assert_eq!((users.delete("ana").await, users.all().await), (Ok(false), Ok(vec![])));

    let first = users.insert(&user("ana", 31)).await.unwrap();
    assert!(matches!(users.insert(&user("ana", 1)).await, Err(Error::Exists { key, index: None }) if key == "ana"));
    let entry = users.entry("ana").await.unwrap().unwrap();
    assert_eq!((entry.row, entry.revision), (user("ana", 31), first));
    assert!(entry.written.elapsed().unwrap().as_secs() < 60);

    let second = users.replace(&user("ana", 32), first).await.unwrap();
    let conflict = Error::Conflict {
        key: "ana".into(),
        current: Some(second),
    };
    assert_eq!(users.replace(&user("ana", 33), first).await, Err(conflict));

    users.put_many(&[user("bo", 17), user("cy", 64)]).await.unwrap();
    let known = users.get_many(["cy", "di", "ana"]).await.unwrap();
    assert_eq!(known, [Some(user("cy", 64)), None, Some(user("ana", 32))]);
    assert_eq!(
        (users.delete("cy").await, users.exists("cy").await),
        (Ok(true), Ok(false))
    );
    assert_eq!(users.all().count().await, Ok(2));
}

pub(crate) async fn update_is_atomic_and_cannot_change_key(db: Weir) {
    let users = db.collection::<User>();
    let missing = Error::NotFound { key: "ana".into() };
    assert_eq!(users.update("ana", |u| u.age += 1).await, Err(missing));
    users.put(&user("ana", 0)).await.unwrap();
    let refused = users.update("ana", |u| u.id = "anna".into()).await;
    assert!(matches!(refused, Err(Error::Invalid { field: Some(field), .. }) if field == "id"));

    let adders = (0..8).map(|_| {
        let users = users.clone();
        tokio::spawn(async move {
            for _ in 0..25 {
                users.update("ana", |u| u.age += 1).await.unwrap();
            }
        })
    });
    for adder in adders.collect::<Vec<_>>() {
        adder.await.unwrap();
    }
    assert_eq!(users.get("ana").await, Ok(Some(user("ana", 200))));
}

pub(crate) async fn composite_keys_are_joined_and_escaped(db: Weir) {
    let lines = db.collection::<OrderLine>();
    let odd = line("a/b 100%", 7, -1);
    lines.put(&odd).await.unwrap();
    assert_eq!(lines.get(("a/b 100%", 7, Part(-1))).await, Ok(Some(odd.clone())));
    let raw = db.kv("order_line");
    let stored = raw.get("a%2Fb 100%25/7/-1").await.unwrap().unwrap();
    assert_eq!(stored, r#"{"shop":"a/b 100%","number":7,"part":-1,"amount":1}"#);

    // A producer may omit some or all key fields from the value.
    raw.put("a%2Fb 100%25/8/2", r#"{"amount":1}"#).await.unwrap();
    raw.put("c/10/3", r#"{"number":10,"amount":1}"#).await.unwrap();
    let (eighth, tenth) = (line("a/b 100%", 8, 2), line("c", 10, 3));
    assert_eq!(lines.get(("c", 10, Part(3))).await, Ok(Some(tenth.clone())));
    let later = lines.find(|l| l.number.gt(7)).order_by(|l| l.number).await;
    assert_eq!(later, Ok(vec![eighth.clone(), tenth.clone()]));
    // The amounts are equal, so the typed key fields decide the order.
    let all = lines.all().order_by(|l| l.amount).await;
    assert_eq!(all, Ok(vec![odd, eighth, tenth.clone()]));
    let changed = lines.update(("c", 10, Part(3)), |l| l.amount = 5).await;
    assert_eq!(changed, Ok(OrderLine { amount: 5, ..tenth }));
}

pub(crate) async fn decode_error_names_the_row(db: Weir) {
    let (users, raw) = (db.collection::<User>(), db.kv("users"));
    users.put(&user("ana", 31)).await.unwrap();
    raw.put("old", r#"{"login":"old","age":1}"#).await.unwrap();
    assert_eq!(
        users.get("old").await,
        Ok(Some(user("old", 1))),
        "an alias names the key"
    );
    raw.put("bo", r#"{"age":"young"}"#).await.unwrap();
    let Err(Error::Decode { key, reason }) = users.get("bo").await else {
        panic!("it fits");
    };
    assert!(
        key == "bo" && reason.contains("invalid type: string \"young\", expected u32"),
        "{key}: {reason}"
    );
    assert!(matches!(users.all().await, Err(Error::Decode { .. })));
    assert_eq!(ids(users.find(|u| u.age.lt(50)).skip_invalid()).await, ["ana", "old"]);
    let watch = || users.watch().prefix("bo");
    let failed = watch().with_current().next().await;
    assert!(matches!(failed, Some(Err(Error::Decode { .. }))));
    let mut skipping = watch().skip_invalid();
    skipping.begin().await.unwrap();
    raw.put("bo", r#"{"age":"young"}"#).await.unwrap();
    assert!(matches!(skipping.next().await, Some(Ok(weir::Change::Delete { .. }))));
    for value in ["[1]", "not JSON", ""] {
        let refused = raw.put("di", value).await;
        assert!(matches!(refused, Err(Error::Invalid { .. })), "{value}: {refused:?}");
    }
}

/// An untyped writer can store key fields that disagree with the record's key.
pub(crate) async fn record_key_overrides_key_fields_in_value(db: Weir) {
    let (users, lines, raw) = (
        db.collection::<User>(),
        db.collection::<OrderLine>(),
        db.kv("order_line"),
    );
    users.put(&user("bo", 1)).await.unwrap();
    db.kv("users").put("ana", r#"{"id":"bo","age":31}"#).await.unwrap();
    assert_eq!(users.get("ana").await, Ok(Some(user("ana", 31))));
    assert_eq!(users.all().await, Ok(vec![user("ana", 31), user("bo", 1)]));
    assert_eq!(users.find(|u| u.id.eq("ana")).await, Ok(vec![user("ana", 31)]));
    assert_eq!(ids(users.find(|u| u.id.lte("bo") & u.age.gt(1))).await, ["ana"]);
    assert_eq!(users.find(|u| u.id.eq("bo")).count().await, Ok(1));
    users.update("ana", |u| u.age += 1).await.unwrap();
    let now = db.kv("users").get("ana").await.unwrap().unwrap();
    assert!(now.starts_with(br#"{"id":"ana""#), "{now:?}");

    lines.put(&line("a/b", 1, 2)).await.unwrap();
    for (key, value) in [
        ("a%2Fb/7/2", r#"{"shop":"c","number":"7","part":2,"amount":1}"#),
        ("a%2Fb/8/2", r#"{"shop":"a/b","number":9,"part":2,"amount":1}"#),
    ] {
        raw.put(key, value).await.unwrap();
    }
    let later = lines.find(|l| l.number.gt(1)).order_by(|l| l.number.desc()).await;
    assert_eq!(later, Ok(vec![line("a/b", 8, 2), line("a/b", 7, 2)]));
    assert_eq!(lines.find(|l| l.shop.eq("a/b")).count().await, Ok(3));
}

pub(crate) async fn non_json_records_are_skipped_after_switch_to_json(db: Weir) {
    let (users, raw) = (db.collection::<User>(), db.kv("users"));
    let rows = [("ana", r#"{"age":31}"#), ("bo", "raw"), ("cy", "[1]"), ("di", "raw")];
    raw.put_many(rows).await.unwrap();
    db.alter("users", &[("kv.enable", "false")]).await.unwrap();
    let to_json = [("kv.value", "json"), ("kv.enable", "true"), ("kv.accept.loss", "true")];
    let refused = db.alter("users", &to_json[..2]).await.unwrap_err().to_string();
    assert!(refused.contains("3 of the records of users have a value"), "{refused}");
    db.alter("users", &to_json).await.unwrap();
    let refused = db.alter("users", &[("kv.ttl.ms", "1800")]).await.unwrap_err();
    assert!(refused.to_string().contains("kv.ttl.ms=1800"), "{refused}");
    assert_eq!(users.all().await, Ok(vec![user("ana", 31)]));
    assert_eq!((users.all().count().await, raw.len().await), (Ok(1), Ok(1)));
    assert_eq!((users.get("bo").await, users.exists("bo").await), (Ok(None), Ok(false)));
    assert_eq!(
        users.get_many(["bo", "ana"]).await,
        Ok(vec![None, Some(user("ana", 31))])
    );
    assert_eq!(
        (users.entry("bo").await, users.delete("bo").await),
        (Ok(None), Ok(false))
    );
    let missing = Error::NotFound { key: "bo".into() };
    assert_eq!(users.update("bo", |u| u.age += 1).await, Err(missing));
    assert_eq!(users.rewrite().await, Ok(1));
    let inserted = db.transaction(async |tx| {
        let users = tx.collection::<User>();
        assert_eq!((users.get("bo").await?, users.all().count().await?), (None, 1));
        users.insert(&user("bo", 1)).await
    });
    inserted.await.unwrap();
    users.insert(&user("cy", 1)).await.unwrap();
    assert_eq!(ids(users.all()).await, ["ana", "bo", "cy"]);
}

pub(crate) async fn rejects_rows_that_cannot_be_deserialized(db: Weir) {
    let notes = db.collection::<Note>();
    let mut note = Note {
        id: 1,
        weight: f64::NAN,
        at: 0,
    };
    let Err(Error::Invalid { reason, .. }) = notes.put(&note).await else {
        panic!("NaN is no JSON");
    };
    assert!(reason.contains("cannot be deserialized"), "{reason}");
    note.weight = 1.0;
    notes.put(&note).await.unwrap();
    assert!(notes.update(1, |note| note.weight = f64::INFINITY).await.is_err());
    assert_eq!(notes.get(1).await, Ok(Some(note)));
    let not_a_number = notes.find(|n| n.weight.eq(f64::NAN)).await;
    assert!(matches!(not_a_number, Err(Error::Invalid { field: Some(_), .. })));
    notes.update(1, |note| note.at = u128::MAX - 1).await.unwrap();
    assert_eq!(notes.find(|n| n.at.lt(u128::MAX)).count().await, Ok(1));
    assert_eq!(notes.find(|n| n.at.eq(u128::MAX)).count().await, Ok(0));
}

pub(crate) async fn update_preserves_unknown_fields(db: Weir) {
    let (users, raw) = (db.collection::<User>(), db.kv("users"));
    let stored = r#"{"age":1,"vip":true,"where":{"zip":"1","floor":3},"homeCity":"Oslo"}"#;
    users.put(&user("ana", 1)).await.unwrap();
    raw.put("ana", stored).await.unwrap();
    let change = |user: &mut User| {
        user.age += 1;
        user.home_city = None;
    };
    users.update("ana", change).await.unwrap();
    let now = raw.get("ana").await.unwrap().unwrap();
    let now: serde_json::Value = serde_json::from_slice(&now).unwrap();
    assert_eq!(
        (&now["age"], &now["vip"], &now["where"]["floor"], &now["homeCity"]),
        (&2.into(), &true.into(), &3.into(), &serde_json::Value::Null)
    );
    // A field stored under an alias is not duplicated.
    raw.put("old", r#"{"login":"old","age":1,"vip":true}"#).await.unwrap();
    assert_eq!(users.rewrite().await, Ok(2));
    assert_eq!(users.get("old").await, Ok(Some(user("old", 1))));

    let refused = users.try_update("ana", |_| Err(Error::invalid("too young"))).await;
    assert_eq!(refused, Err(Error::invalid("too young")));
    let revision = users.entry("ana").await.unwrap().unwrap().revision;
    users.update("ana", change).await.unwrap();
    assert_eq!(users.delete_at("ana", revision).await, Ok(false));
}

pub(crate) async fn queries_find_rows_that_omit_key_fields(db: Weir) {
    let (lines, raw) = (db.collection::<OrderLine>(), db.kv("order_line"));
    lines
        .put_many(&[line("a/b", 1, 2), line("a/b", 2, 2), line("c", 1, 2)])
        .await
        .unwrap();
    // A producer may omit the key fields.
    raw.put("a%2Fb/3/2", r#"{"amount":5}"#).await.unwrap();
    let of_shop = lines.find(|l| l.shop.eq("a/b"));
    assert_eq!(of_shop.clone().count().await, Ok(3));
    assert!(
        of_shop
            .explain()
            .await
            .unwrap()
            .ends_with("reads rows in the order of their keys")
    );
    assert_eq!(lines.find(|l| l.shop.starts_with("a")).count().await, Ok(3));
    assert_eq!(lines.all().prefix("a%2Fb/1").count().await, Ok(1));
    // Only one writer can acquire a lease.
    let hour = std::time::Duration::from_secs(3_600);
    lines.insert_with_ttl(&line("d", 1, 1), hour).await.unwrap();
    assert!(lines.insert_with_ttl(&line("d", 1, 1), hour).await.is_err());
    assert!(lines.entry(("d", 1, Part(1))).await.unwrap().unwrap().expires.is_some());
    // Typed rows are rejected by a table with `kv.value=bytes`.
    db.kv("users").put("x", "raw").await.unwrap();
    let refused = db.collection::<User>().put(&user("ana", 1)).await;
    assert!(matches!(refused, Err(Error::Invalid { reason, .. }) if reason.contains("kv.value=bytes")));
}

pub(crate) async fn works_without_async_runtime(db: Weir) {
    let users = db.collection::<User>();
    let work = async {
        users.put(&user("ana", 31)).await?;
        users.update_where(|u| u.age.gt(18), |u| u.active = true).await?;
        users.find(|u| u.active).count().await
    };
    assert_eq!(without_runtime(|| block_on(work)), Ok(1));
}

pub(crate) async fn all_futures_are_send(db: Weir) {
    let work = async move {
        let users = db.collection::<User>();
        let (id, age) = (String::from("ana"), 18);
        users.insert(&user(&id, 31)).await?;
        users.get_many([id.as_str()]).await?;
        users.put_many(&[user(&id, 32)]).await?;
        users.update(&id, |u| u.age += age).await?;
        users.update_where(|u| u.id.eq(&id), |u| u.age += age).await?;
        users.rewrite().await?;
        users.upgrade().await?;
        users.all().select::<String, _>(|u| u.id).page().await?;
        users.all().group_by(|u| u.id).sum::<String, u64, _>(|u| u.age).await?;
        users.all().with_many(&users, |u| u.id).await?;
        users.all().with_one(&users, |u| u.id).explain().await?;
        users.watch().find(|u| u.age.gt(age)).with_current().next().await;
        let cached = users.cached(1);
        cached.get(&id).await?;
        cached.get_many([id.as_str()]).await?;
        cached.update(&id, |u| u.active = true).await?;
        let tx = db.begin();
        tx.collection::<User>()
            .update_where(|u| u.id.eq(&id), |u| u.age += age)
            .await?;
        let found = users.find(|u| u.age.gt(age)).order_by(|u| u.age).first().await?;
        users.delete_where(|u| u.id.eq(&id)).await?;
        db.collection::<OrderLine>().delete((&id, 1, Part(1))).await?;
        Ok::<_, Error>(found.map(|user| user.age))
    };
    assert_eq!(tokio::spawn(work).await.unwrap(), Ok(Some(68)));
}
