//! Tables with declared columns, including the conditions that the client evaluates itself.

use serde::{Deserialize, Serialize};
use weir::{Change, Collection, Error, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection("bills")]
struct Bill {
    #[key]
    id: u32,
    #[index]
    total: String,
}

fn bill(id: u32, total: &str) -> Bill {
    Bill {
        id,
        total: total.into(),
    }
}

async fn declare(db: &Weir, columns: &str) {
    db.alter("bills", &[("kv.columns", columns)]).await.unwrap();
}

pub(crate) async fn every_condition_compares_by_declared_type(db: Weir) {
    let bills = db.collection::<Bill>();
    bills.put(&bill(1, "9.1")).await.unwrap();
    declare(&db, "id int primary key, total numeric").await;
    let mut watch = bills.watch().find(|b| b.total.gt("9.5"));
    watch.begin().await.unwrap();
    bills.put(&bill(2, "100.2")).await.unwrap();
    assert!(matches!(watch.next().await, Some(Ok(Change::Put { row, .. })) if row.id == 2));
    assert_eq!(bills.all().min(|b| b.total).await, Ok(Some("9.1".into())));

    for (concurrent, conflicts) in [("1", false), ("1000", true)] {
        let transaction = db.begin();
        let within = transaction.collection::<Bill>();
        within.put(&bill(3, "20")).await.unwrap();
        let large = within.find(|b| b.total.gt("9.5"));
        assert_eq!(
            large.clone().order_by(|b| b.total).await,
            Ok(vec![bill(3, "20"), bill(2, "100.2")])
        );
        assert_eq!(large.max(|b| b.total).await, Ok(Some("100.2".into())));
        bills.put(&bill(4, concurrent)).await.unwrap();
        assert_eq!(transaction.commit().await.is_err(), conflicts);
    }
    assert_eq!(bills.delete_where(|b| b.total.gt("9.5")).await, Ok(3));

    // The new row matches only under the declaration that the query used.
    let transaction = db.begin();
    let within = transaction.collection::<Bill>();
    assert_eq!(within.find(|b| b.total.gt("9.5")).count().await, Ok(0));
    within.put(&bill(5, "1")).await.unwrap();
    bills.put(&bill(6, "10")).await.unwrap();
    declare(&db, "").await;
    assert!(matches!(transaction.commit().await, Err(Error::Conflict { .. })));
}

pub(crate) async fn strict_table_rejects_unfit_writes_and_keeps_its_rows(db: Weir) {
    let (bills, unfit) = (db.collection::<Bill>(), bill(2, "1.234"));
    bills.put(&bill(1, "0")).await.unwrap();
    declare(&db, "lenient (id int primary key, total numeric(5,2))").await;
    bills.put(&bill(1, "free")).await.unwrap();
    let enforce = [
        ("kv.columns", "id int primary key, total numeric(5,2)"),
        ("kv.accept.loss", "true"),
    ];
    let refused = db.alter("bills", &enforce[..1]).await.unwrap_err().to_string();
    assert!(refused.contains("1 of the rows of bills do not fit"), "{refused}");
    db.alter("bills", &enforce).await.unwrap();
    let transaction = db.begin();
    transaction.collection::<Bill>().put(&unfit).await.unwrap();
    for error in [
        transaction.commit().await.err(),
        bills.put(&unfit).await.err(),
        bills.put_many([&unfit]).await.err(),
        bills.update(1, |b| b.total = "1000".into()).await.err(),
        db.kv("bills").put("2", r#"{"id":3}"#).await.err(),
    ] {
        assert!(
            matches!(&error, Some(Error::Invalid { reason, .. }) if reason.contains("column")),
            "{error:?}"
        );
    }
    bills.put(&bill(3, "1.23")).await.unwrap();
    assert_eq!(bills.all().await, Ok(vec![bill(1, "free"), bill(3, "1.23")]));
    assert_eq!(bills.delete(1).await, Ok(true));
}
