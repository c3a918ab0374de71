//! `before_write` hooks and schema versions.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use weir::{Change, Collection, Error, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection(before_write = Self::check)]
struct Member {
    #[key]
    id: String,
    email: String,
}

impl Member {
    fn check(&mut self) -> Result<(), &'static str> {
        self.id = self.id.trim().to_owned();
        self.email = self.email.to_lowercase();
        self.email.contains('@').then_some(()).ok_or("an address has an @")
    }
}

pub(crate) async fn before_write_runs_on_every_write_path(db: Weir) {
    let member = |id: &str, email: &str| Member {
        id: id.into(),
        email: email.into(),
    };
    let (members, refused) = (db.collection::<Member>(), Some(Error::invalid("an address has an @")));
    members.put(&member("ana", "Ana@X")).await.unwrap();
    assert_eq!(members.get("ana").await, Ok(Some(member("ana", "ana@x"))));
    assert_eq!(
        members.update("ana", |m| m.email += "Y").await,
        Ok(member("ana", "ana@xy"))
    );
    assert_eq!(members.insert(&member("bo", "bo")).await.err(), refused);
    assert_eq!(
        members.put_many(&[member("bo", "b@x"), member("cy", "cy")]).await.err(),
        refused
    );
    assert_eq!(members.update("ana", |m| m.email.clear()).await.err(), refused);
    assert_eq!(
        members
            .update_where(|m| m.id.eq("ana"), |m| m.email.clear())
            .await
            .err(),
        refused
    );
    assert_eq!(
        db.begin().collection::<Member>().put(&member("bo", "bo")).await.err(),
        refused
    );
    let moved = members.put(&member(" bo", "b@x")).await.unwrap_err();
    assert!(moved.to_string().contains("cannot change a row's key"), "{moved}");
    assert_eq!(members.all().await, Ok(vec![member("ana", "ana@xy")]));

    // `rewrite` applies the hook to other writers' rows, and continues after a rejected row.
    let others = [("bad", r#"{"email":""}"#), ("cy", r#"{"email":"CY@X"}"#)];
    db.kv("member").put_many(others).await.unwrap();
    assert!(matches!(members.rewrite().await, Err(Error::Decode { key, .. }) if key == "bad"));
    assert_eq!(members.get("cy").await, Ok(Some(member("cy", "cy@x"))));
}

#[derive(Collection, Serialize, Deserialize, Debug, PartialEq)]
#[collection("items")]
struct ItemV1 {
    #[key]
    id: u32,
    euros: i64,
}

#[derive(Collection, Serialize, Deserialize, Debug, PartialEq)]
#[collection("items", version = 2, from = ItemV1)]
#[serde(deny_unknown_fields)]
struct ItemV2 {
    #[key]
    id: u32,
    price: i64,
}

/// Version 3 stores the price in cents instead of euros.
#[derive(Collection, Serialize, Deserialize, Debug, PartialEq)]
#[collection("items", version = 3, from = ItemV2)]
struct Item {
    #[key]
    id: u32,
    #[index]
    price: u64,
}

impl From<ItemV1> for ItemV2 {
    fn from(ItemV1 { id, euros }: ItemV1) -> Self {
        ItemV2 { id, price: euros }
    }
}

impl TryFrom<ItemV2> for Item {
    type Error = std::num::TryFromIntError;

    fn try_from(ItemV2 { id, price }: ItemV2) -> Result<Self, Self::Error> {
        let price = (100 * price).try_into()?;
        Ok(Item { id, price })
    }
}

pub(crate) async fn older_rows_are_converted_when_read_and_upgraded_once(db: Weir) {
    let (bytes, items) = (db.kv("items"), db.collection::<Item>());
    let stored = async |key: &str| serde_json::from_slice::<Value>(&bytes.get(key).await.unwrap().unwrap()).unwrap();
    let prices = async || Vec::from_iter(items.all().await.unwrap().iter().map(|item| item.price));
    db.collection().put(&ItemV1 { id: 1, euros: 1 }).await.unwrap();
    db.collection().put(&ItemV2 { id: 2, price: 2 }).await.unwrap();
    let untouched = items.put(&Item { id: 3, price: 300 }).await.unwrap();
    bytes
        .put("4", r#"{"euros":4,"note":"of somebody else"}"#)
        .await
        .unwrap();
    assert_eq!(prices().await, [100, 200, 300, 400]);
    assert_eq!(
        db.collection::<ItemV2>().get(2).await,
        Ok(Some(ItemV2 { id: 2, price: 2 }))
    );
    let newer = db.collection::<ItemV2>().get(3).await.unwrap_err();
    assert!(newer.to_string().contains("a newer program"), "{newer}");

    // Aggregates and projections reject mixed versions, which would confuse euros with cents.
    let sum = items.all().sum::<u64, _>(|i| i.price).await.unwrap_err();
    let selected = items
        .all()
        .skip_invalid()
        .select::<Option<u64>, _>(|i| i.price)
        .await
        .unwrap_err();
    assert!(sum.to_string().contains("upgrade()") && selected.to_string().contains("upgrade()"));
    let counted = items.find(|i| i.price.gte(100)).count().await.unwrap_err();
    let sorted = items.all().order_by(|i| i.price.desc()).await.unwrap_err();
    assert!(counted.to_string().contains("upgrade()") && sorted.to_string().contains("upgrade()"));
    assert_eq!(items.find(|i| i.id.gte(2)).count().await, Ok(3));
    assert_eq!(items.delete_where(|i| i.price.lt(50) | i.price.is_none()).await, Ok(0));
    let tx = db.begin();
    assert_eq!(tx.collection::<Item>().delete_where(|i| i.price.lt(150)).await, Ok(1));
    assert_eq!(tx.collection::<Item>().exists(1).await, Ok(false));
    tx.rollback();
    let mut dear = items.watch().find(|i| i.price.gt(350)).with_current();
    assert!(matches!(dear.next().await, Some(Ok(Change::Put { row, .. })) if row.price == 400));
    assert_eq!(items.update_where(|i| i.price.eq(100), |i| i.price += 1).await, Ok(1));
    assert_eq!(stored("1").await, json!({"id": 1, "price": 101, "_version": 3}));

    assert_eq!(items.upgrade().await, Ok(2));
    assert_eq!(
        stored("4").await,
        json!({"id": 4, "price": 400, "_version": 3, "note": "of somebody else"})
    );
    assert_eq!(items.entry(3).await.unwrap().unwrap().revision, untouched);
    assert_eq!((items.upgrade().await, items.rewrite().await), (Ok(0), Ok(4)));
    assert_eq!(items.all().sum(|i| i.price).await, Ok(1001));
    assert_eq!(
        items.all().group_by(|i| i.id).min(|i| i.price).await.unwrap()[1],
        (2, Some(200))
    );
    assert_eq!(items.all().max(|i| i.price).await, Ok(Some(400)));
    assert_eq!(items.find(|i| i.price.eq(200)).select(|i| i.id).await, Ok(vec![2]));

    // With no older rows left, the index is used, so an undecodable row outside its range is never read.
    assert_eq!(items.indexes().await.unwrap(), ["_version", "price"]);
    bytes.put("7", r#"{"price":7,"_version":"?"}"#).await.unwrap();
    assert_eq!(items.update_where(|i| i.price.eq(101), |i| i.price += 1).await, Ok(1));
    let tx = db.begin();
    assert_eq!(tx.collection::<Item>().delete_where(|i| i.price.eq(102)).await, Ok(1));
    // The transaction also depends on the absence of older rows.
    db.collection().put(&ItemV2 { id: 7, price: 7 }).await.unwrap();
    assert!(tx.commit().await.is_err());
    assert_eq!(items.delete_where(|i| i.price.eq(700)).await, Ok(1));

    // A row that cannot be converted is left unchanged, and the others are still upgraded.
    bytes
        .put_many([("5", r#"{"euros":-1}"#), ("6", r#"{"euros":6}"#)])
        .await
        .unwrap();
    assert!(matches!(items.upgrade().await, Err(Error::Decode { key, .. }) if key == "5"));
    assert_eq!(
        (stored("5").await, &stored("6").await["price"]),
        (json!({"euros": -1}), &json!(600))
    );
}

pub(crate) async fn one_row_that_conversion_changes_fails_a_query(db: Weir) {
    let free = Vec::from_iter((0..1_000).map(|id| ItemV2 { id, price: 0 }));
    db.collection::<ItemV2>().put_many(&free).await.unwrap();
    let items = db.collection::<Item>();
    assert_eq!(items.find(|i| i.price.gte(100)).count().await, Ok(0));
    db.collection().put(&ItemV2 { id: 1_000, price: 2 }).await.unwrap();
    let error = items.find(|i| i.price.gte(100)).count().await.unwrap_err();
    assert!(error.to_string().contains("upgrade()"), "{error}");
}
