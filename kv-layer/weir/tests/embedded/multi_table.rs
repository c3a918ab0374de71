//! Transactions over several tables.

use weir::{Error, Weir};

const TABLES: [&str; 3] = ["oslo", "bergen", "rome"];
const INITIAL_BALANCE: i64 = 100;

fn number(value: Option<bytes::Bytes>) -> i64 {
    value.map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap())
}

/// Transfers an amount between two tables' accounts. Returns false if the balance is insufficient.
async fn transfer(db: &Weir, from: &str, to: &str, amount: i64) -> weir::Result<bool> {
    db.transaction(async |tx| {
        let (from, to) = (tx.kv(from), tx.kv(to));
        let (has, gets) = (number(from.get("account").await?), number(to.get("account").await?));
        if has < amount {
            return Ok(false);
        }
        from.put("account", (has - amount).to_string()).await?;
        to.put("account", (gets + amount).to_string()).await?;
        Ok(true)
    })
    .await
}

async fn sum(db: &Weir) -> i64 {
    let sum = db.transaction(async |tx| {
        let mut sum = 0;
        for table in TABLES {
            sum += number(tx.kv(table).get("account").await?);
        }
        Ok(sum)
    });
    sum.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_between_tables_preserve_total() {
    let dir = tempfile::tempdir().unwrap();
    let db = Weir::open(dir.path()).unwrap();
    for table in TABLES {
        db.kv(table).put("account", INITIAL_BALANCE.to_string()).await.unwrap();
    }
    let payers = (0..4_usize).map(|payer| {
        let db = db.clone();
        tokio::spawn(async move {
            for round in 0..20 {
                let (from, to) = (TABLES[(payer + round) % 3], TABLES[(payer + round + 1 + round % 2) % 3]);
                transfer(&db, from, to, 7).await.unwrap();
                assert_eq!(sum(&db).await, 3 * INITIAL_BALANCE, "after round {round} of {payer}");
            }
        })
    });
    for payer in payers.collect::<Vec<_>>() {
        payer.await.unwrap();
    }
    // A cancelled transaction must commit either completely or not at all.
    for _ in 0..20 {
        let paid = transfer(&db, "oslo", "rome", 1);
        let _ = tokio::time::timeout(std::time::Duration::from_micros(300), paid).await;
    }
    assert_eq!(sum(&db).await, 3 * INITIAL_BALANCE);
    drop(db);
    let db = Weir::open(dir.path()).unwrap();
    assert_eq!(sum(&db).await, 3 * INITIAL_BALANCE);
    // The internal log of commit decisions is not writable as a table.
    let own = db.kv("__table_commits").put("a", "b").await;
    assert!(matches!(own, Err(Error::Invalid { reason, .. }) if reason.contains("is internal")));
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_in_one_table_aborts_whole_transaction() {
    let db = Weir::memory().unwrap();
    db.kv("oslo").put("ana", "1").await.unwrap();
    let refused = db.transaction(async |tx| {
        tx.kv("bergen").put("ana", "1").await?;
        tx.kv("oslo").insert("ana", "2").await
    });
    assert!(matches!(refused.await, Err(Error::Exists { .. })));
    assert_eq!(db.kv("bergen").get("ana").await.unwrap(), None);
    let gone = db.transaction(async |tx| {
        assert!(tx.kv("oslo").delete("ana").await?);
        assert!(!tx.kv("bergen").delete("ana").await?);
        tx.kv("rome").put("ana", "1").await
    });
    gone.await.unwrap();
    assert!(!db.kv("oslo").exists("ana").await.unwrap() && db.kv("rome").exists("ana").await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_of_missing_tables_prevent_write_skew() {
    let dir = tempfile::tempdir().unwrap();
    let db = Weir::open(dir.path()).unwrap();
    for round in 0..10 {
        let claim = async |own: &str, other: &str| {
            let claimed = db.transaction(async |tx| {
                let is_free = tx.kv(&format!("{other}{round}")).get("claim").await?.is_none();
                if is_free {
                    tx.kv(&format!("{own}{round}")).put("claim", "1").await?;
                }
                Ok(is_free)
            });
            claimed.await.unwrap()
        };
        let (first, second) = tokio::join!(claim("a", "b"), claim("b", "a"));
        assert_ne!(first, second, "round {round}");
    }
}
