//! Typed keys and their sort order.

use serde::{Deserialize, Serialize};
use weir::{Collection, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection("orders")]
struct Order {
    #[key]
    number: i64,
    paid: bool,
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection("lines")]
struct Line {
    #[key]
    shop: String,
    #[key]
    number: u32,
}

fn numbers(orders: &[Order]) -> Vec<i64> {
    orders.iter().map(|order| order.number).collect()
}

pub(crate) async fn numeric_keys_sort_numerically(db: Weir) {
    let orders = db.collection::<Order>();
    for number in [10, 9, -3, 200, 1, i64::MAX] {
        orders
            .put(&Order {
                number,
                paid: number > 5,
            })
            .await
            .unwrap();
    }
    let all = [-3, 1, 9, 10, 200, i64::MAX];
    assert_eq!(numbers(&orders.all().await.unwrap()), all);
    assert_eq!(numbers(&orders.all().limit(3).await.unwrap()), all[..3]);
    let (mut read, mut after) = (Vec::new(), None);
    loop {
        let page = orders.all().limit(2);
        let page = match after.take() {
            Some(after) => page.after(after),
            None => page,
        };
        let page = page.page().await.unwrap();
        read.extend(numbers(&page.rows));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(read, all);
    // A prefix matches keys that are not adjacent in numeric order.
    assert_eq!(numbers(&orders.all().prefix("1").await.unwrap()), [1, 10]);
    // The key breaks ties.
    assert_eq!(
        numbers(
            &orders
                .find(|o| o.paid.eq(true))
                .order_by(|o| o.paid.desc())
                .await
                .unwrap()
        ),
        all[2..]
    );
    // A key of the wrong type is rejected, even through the untyped API.
    let refused = db.kv("orders").put("nine", "{}").await.unwrap_err();
    assert!(refused.to_string().contains("kv.key=int"), "{refused}");
}

pub(crate) async fn composite_keys_sort_by_typed_fields(db: Weir) {
    let lines = db.collection::<Line>();
    for (shop, number) in [("b", 1), ("a", 10), ("a", 9), ("a/b", 2)] {
        lines
            .put(&Line {
                shop: shop.into(),
                number,
            })
            .await
            .unwrap();
    }
    let seen = |lines: Vec<Line>| {
        lines
            .into_iter()
            .map(|line| (line.shop, line.number))
            .collect::<Vec<_>>()
    };
    let [a9, a10, ab2, b1] =
        [("a", 9), ("a", 10), ("a/b", 2), ("b", 1)].map(|(shop, number)| (shop.to_owned(), number));
    assert_eq!(seen(lines.all().await.unwrap()), [a9.clone(), a10.clone(), ab2, b1]);
    assert_eq!(seen(lines.all().prefix("a/").await.unwrap()), [a9, a10]);
}

pub(crate) async fn table_without_key_format_keeps_byte_order(db: Weir) {
    // A table created through `kv` accepts any bytes as keys.
    let old = db.kv("orders");
    for number in ["9", "10"] {
        old.put(number, r#"{"paid":true}"#).await.unwrap();
    }
    assert_eq!(numbers(&db.collection::<Order>().all().await.unwrap()), [10, 9]);
    let keys = old
        .scan_prefix("")
        .await
        .unwrap()
        .map(|row| row.map(|row| row.key))
        .collect::<weir::Result<Vec<_>>>()
        .unwrap();
    assert_eq!(keys, ["10", "9"]);
}
