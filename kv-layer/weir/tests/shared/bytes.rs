//! Key-value tables of byte strings.

use std::thread;
use std::time::{Duration, SystemTime};

use weir::{Error, Revision, Weir};

use super::block_on;

fn at(offset: i64) -> Revision {
    Revision { partition: 0, offset }
}

pub(crate) async fn writes_check_their_preconditions(db: Weir) {
    let kv = db.kv("sessions");
    assert_eq!(kv.get("a").await.unwrap(), None);
    assert!(!kv.delete("a").await.unwrap());
    assert_eq!(kv.put("a", "1").await.unwrap(), at(0));
    let exists = kv.insert("a", "2").await.unwrap_err();
    assert_eq!(exists.to_string(), "row 'a' already exists");
    assert_eq!(kv.insert("b", "2").await.unwrap(), at(1));
    assert_eq!(kv.replace("a", "3", at(0)).await.unwrap(), at(2));
    let conflict = kv.replace("a", "4", at(0)).await.unwrap_err();
    assert!(matches!(&conflict, Error::Conflict { key, current } if key == "a" && *current == Some(at(2))));
    let changed = kv.update("a", |value| Ok([value, b"!"].concat())).await.unwrap();
    assert_eq!((&changed.value[..], changed.revision), (&b"3!"[..], at(3)));
    let missing = kv.update("c", |value| Ok(value.to_vec())).await.unwrap_err();
    assert_eq!(missing, Error::NotFound { key: "c".to_owned() });
    assert!(!kv.delete_at("b", at(0)).await.unwrap());
    assert!(kv.delete_at("b", at(1)).await.unwrap());
    assert!(!kv.exists("b").await.unwrap());
    assert_eq!(kv.increment("n", 5).await.unwrap(), 5);
    assert_eq!(kv.increment("n", -7).await.unwrap(), -2);
    assert!(matches!(kv.increment("a", 1).await, Err(Error::Invalid { .. })));
    let many = kv.put_many([("x", "1"), ("y", "2")]).await.unwrap();
    assert_eq!(many, [at(7), at(8)]);
    let values = kv.get_many(["y", "b", "x"]).await.unwrap();
    assert_eq!(values, [Some("2".into()), None, Some("1".into())]);
    let entry = kv.entry("y").await.unwrap().unwrap();
    assert_eq!(entry.revision, at(8));
    assert!(entry.written.elapsed().unwrap() < Duration::from_secs(60) && entry.written < SystemTime::now());
}

pub(crate) async fn rejects_oversized_rows_and_invalid_topic_names(db: Weir) {
    let kv = db.kv("t");
    let refused = kv.put(vec![b'k'; 16 * 1024 + 1], "v").await.unwrap_err();
    assert_eq!(refused.to_string(), "the key is larger than 16384 bytes");
    let refused = kv.put("k", vec![b'v'; 1 << 20]).await.unwrap_err();
    assert!(refused.to_string().contains("max.message.bytes"), "{refused}");
    assert_eq!(kv.len().await.unwrap(), 0);
    let refused = db.kv("no/topic").put("k", "v").await.unwrap_err();
    assert!(matches!(refused, Error::Invalid { .. }), "{refused}");
    // A row just below the size limit.
    kv.put("k", vec![b'v'; (1 << 20) - 200]).await.unwrap();
    assert_eq!(kv.get("k").await.unwrap().unwrap().len(), (1 << 20) - 200);
}

pub(crate) async fn concurrent_increments_are_not_lost(db: Weir) {
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let kv = db.kv("counters");
                for _ in 0..250 {
                    block_on(kv.increment("n", 1)).unwrap();
                }
            });
        }
    });
    let count = db.kv("counters").get("n").await.unwrap();
    assert_eq!(count.as_deref(), Some(&b"1000"[..]));
}

pub(crate) async fn scan_prefix_returns_rows_in_key_order(db: Weir) {
    let orders = db.kv("orders");
    for key in ["b/2", "a/10", "b/1", "c", "a/9", "b"] {
        orders.put(key, "").await.unwrap();
    }
    let keys = async |prefix: &str| -> Vec<_> {
        let rows = orders.scan_prefix(prefix).await.unwrap().map(Result::unwrap);
        rows.map(|row| String::from_utf8(row.key.to_vec()).unwrap()).collect()
    };
    assert_eq!(keys("b").await, ["b", "b/1", "b/2"]);
    orders.delete("b/1").await.unwrap();
    orders.put("a", "").await.unwrap();
    assert_eq!(keys("").await, ["a", "a/10", "a/9", "b", "b/2", "c"]);
    assert!(keys("d").await.is_empty());
}

pub(crate) async fn rows_expire_after_their_ttl(db: Weir) {
    let sessions = db.kv("sessions");
    let (soon, late) = (Duration::from_millis(30), Duration::from_secs(3_600));
    sessions.put_with_ttl("a", "1", soon).await.unwrap();
    sessions.put_with_ttl("b", "1", late).await.unwrap();
    sessions.put_with_ttl("c", "1", late).await.unwrap();
    assert_eq!(sessions.persist("b").await, Ok(true));
    assert_eq!(sessions.row("b").await.unwrap().unwrap().expires, None);
    // Updates keep the expiry time.
    sessions.increment("c", 1).await.unwrap();
    let end = sessions.row("c").await.unwrap().unwrap().expires.unwrap();
    assert!(end > SystemTime::now() + late / 2);
    let revision = sessions.row("c").await.unwrap().unwrap().revision;
    let replaced = sessions.replace("c", "3", revision).await.unwrap();
    let row = sessions.row("c").await.unwrap().unwrap();
    assert_eq!(
        (&row.value[..], row.revision, row.expires),
        (&b"3"[..], replaced, Some(end))
    );
    while sessions.exists("a").await.unwrap() {
        std::thread::sleep(soon / 3);
    }
    assert_eq!(sessions.get("a").await, Ok(None));
    assert_eq!(
        (sessions.len().await, sessions.scan().await.unwrap().count()),
        (Ok(2), 2)
    );
    assert_eq!(sessions.expire("a", late).await, Ok(false));
    sessions.insert("a", "2").await.unwrap();
    assert_eq!(sessions.row("a").await.unwrap().unwrap().expires, None);
    // Expired rows are deleted, and the others remain.
    sessions.expire("a", Duration::ZERO).await.unwrap();
    sessions.expire("b", Duration::MAX).await.unwrap();
    let before = sessions.put("d", "").await.unwrap();
    while sessions.put("d", "").await.unwrap().offset <= before.offset + 1 {
        std::thread::sleep(soon);
    }
    assert_eq!(sessions.len().await, Ok(3));
}

pub(crate) async fn polling_reader_does_not_starve_other_futures(db: Weir) {
    let locks = db.kv("locks");
    locks.put("busy", "").await.unwrap();
    let waits = async { while locks.exists("busy").await.unwrap() {} };
    let ends = async {
        tokio::task::yield_now().await;
        locks.delete("busy").await
    };
    let both = async { tokio::join!(waits, ends) };
    tokio::time::timeout(std::time::Duration::from_secs(60), both)
        .await
        .expect("neither future starves")
        .1
        .unwrap();
}

pub(crate) async fn keys_and_values_can_be_any_bytes(db: Weir) {
    let kv = db.kv("odd");
    for key in [&b"\xff\x00/"[..], "a b/ü?%&".as_bytes(), b"\n"] {
        let (mut watch, mut watch_all) = (kv.watch().key(key), kv.watch().prefix(&key[..1]));
        watch.begin().await.unwrap();
        watch_all.begin().await.unwrap();
        kv.put(key, key).await.unwrap();
        for watch in [&mut watch, &mut watch_all] {
            let received = watch.next().await.unwrap();
            assert!(
                matches!(&received, Ok(weir::KvChange::Put(row)) if row.key == key),
                "{received:?}"
            );
        }
        assert_eq!(kv.get(key).await.unwrap().as_deref(), Some(key));
        let rows: Vec<_> = kv.scan_prefix(&key[..1]).await.unwrap().map(Result::unwrap).collect();
        assert!(
            rows.len() == 1 && rows[0].key == key && rows[0].value == key,
            "{rows:?}"
        );
        let moved = db.transaction(async |tx| {
            let kv = tx.kv("odd");
            let value = kv.get(key).await?.unwrap_or_default();
            kv.put([key, b"2"].concat(), value).await?;
            kv.delete(key).await
        });
        assert_eq!(moved.await, Ok(true));
        assert_eq!(kv.get([key, b"2"].concat()).await.unwrap().as_deref(), Some(key));
        assert_eq!(kv.scan().await.unwrap().count(), 1);
        assert!(kv.delete([key, b"2"].concat()).await.unwrap());
    }
}
