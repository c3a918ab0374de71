//! Projections, aggregates, samples and joins.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use weir::{Collection, Error, Weir};

use super::{OrderLine, Role, User, line, user};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
struct Payment {
    #[key]
    id: u64,
    #[index]
    user: Option<String>,
    cents: u64,
    shop: String,
    part: i16,
}

fn payment(id: u64, user: Option<&str>, cents: u64) -> Payment {
    Payment {
        id,
        user: user.map(str::to_owned),
        cents,
        shop: "tea/cups".into(),
        part: 1,
    }
}

/// Creates four users. The last is written as raw JSON with only an age.
async fn users(db: &Weir) -> Collection<User> {
    let of = |id, age, city: &str| User {
        home_city: Some(city.into()),
        ..user(id, age)
    };
    let ana = User {
        role: Role::Admin,
        tags: ["vip".into()].into(),
        ..of("ana", 31, "Oslo")
    };
    let users = db.collection::<User>();
    users
        .put_many([&ana, &of("bo", 44, "Oslo"), &of("cy", 200, "Bergen")])
        .await
        .unwrap();
    db.kv("users").put("di", r#"{"age":5}"#).await.unwrap();
    users
}

fn error_message<T: std::fmt::Debug>(answer: weir::Result<T>) -> String {
    answer.unwrap_err().to_string()
}

pub(crate) async fn aggregates_all_rows_and_groups(db: Weir) {
    assert_eq!(db.collection::<User>().all().sum(|u| u.age).await, Ok(0));
    let users = users(&db).await;
    let nobody = || users.find(|u| u.age.gt(999));
    assert_eq!(users.all().sum(|u| u.age).await, Ok(280));
    assert_eq!(
        users.find(|u| u.home_city.eq("Oslo")).avg(|u| u.age).await,
        Ok(Some(37.5))
    );
    assert_eq!(users.all().min(|u| u.home_city).await, Ok(Some("Bergen".into())));
    assert_eq!(users.all().max(|u| u.id).await, Ok(Some("di".into())));
    assert_eq!(
        (nobody().avg(|u| u.age).await, nobody().max(|u| u.age).await),
        (Ok(None), Ok(None))
    );
    assert!(error_message(users.all().sum::<u8, _>(|u| u.age).await).starts_with("sum(age) cannot be read as u8"));

    // Order, limit and cursor select the rows to aggregate.
    let oldest = || users.all().order_by(|u| u.age.desc());
    assert_eq!(oldest().limit(2).sum(|u| u.age).await, Ok(244));
    assert_eq!(oldest().limit(0).sum(|u| u.age).await, Ok(0));
    assert_eq!(users.all().limit(2).sum(|u| u.age).await, Ok(75));
    let next = oldest().limit(1).page().await.unwrap().next.unwrap();
    assert_eq!(oldest().after(next).sum(|u| u.age).await, Ok(80));

    let city = |name: &str| Some(name.to_owned());
    let by_city = || users.all().group_by(|u| u.home_city);
    assert_eq!(
        by_city().sum(|u| u.age).await,
        Ok(vec![(None, 5), (city("Bergen"), 200), (city("Oslo"), 75)])
    );
    assert_eq!(by_city().min(|u| u.age).await.unwrap()[2], (city("Oslo"), Some(31)));
    assert_eq!(by_city().max(|u| u.age).await.unwrap()[2], (city("Oslo"), Some(44)));
    assert_eq!(by_city().avg(|u| u.age).await.unwrap()[2], (city("Oslo"), Some(37.5)));
    assert!(error_message(by_city().count::<String>().await).contains("`Option`"));
    let roles = users.all().group_by(|u| (u.role, u.active)).count().await;
    assert_eq!(roles, Ok(vec![((Role::Admin, false), 1), ((Role::Guest, false), 3)]));
    assert_eq!(
        users.all().distinct(|u| u.home_city).await,
        Ok(vec![None, city("Bergen"), city("Oslo")])
    );
    let said = by_city().sum::<String, u64, _>(|u| u.age).explain().await.unwrap();
    let expected = "users\nno index: reads all 4 rows\ncomputes count, sum(age) for each homeCity where the rows are";
    assert_eq!(said, expected);

    db.kv("users").put("ed", r#"{"age":"old"}"#).await.unwrap();
    assert!(
        error_message(users.all().sum::<u64, _>(|u| u.age).await)
            .starts_with("row 'ed' does not have a number in field age")
    );
    assert_eq!(users.all().skip_invalid().sum(|u| u.age).await, Ok(280));

    let payments = db.collection::<Payment>();
    payments
        .put_many(&[payment(1, None, u64::MAX), payment(2, None, u64::MAX - 2)])
        .await
        .unwrap();
    assert_eq!(payments.all().sum(|p| p.cents).await, Ok(2 * u128::from(u64::MAX) - 2));
    assert!(payments.all().sum::<u64, _>(|p| p.cents).await.is_err());
}

pub(crate) async fn selects_fields_and_samples_rows(db: Weir) {
    let users = users(&db).await;
    let young = users
        .find(|u| u.age.lt(10))
        .select(|u| (u.id, u.role, u.tags, u.address.zip))
        .await;
    assert_eq!(
        young,
        Ok(vec![(
            "di".to_owned(),
            Role::Guest,
            Vec::<String>::new(),
            None::<String>
        )])
    );
    let ages = || users.all().order_by(|u| u.home_city.desc()).limit(2);
    let first = ages().select::<u32, _>(|u| u.age).page().await.unwrap();
    assert_eq!(first.rows, [31, 44]);
    assert_eq!(
        ages().after(first.next.unwrap()).select(|u| u.age).await,
        Ok(vec![200, 5])
    );
    let cities = users.all().select::<String, _>(|u| u.home_city).await;
    assert!(matches!(cities, Err(Error::Decode { key, .. }) if key == "di"));
    let said = ages().select::<u32, _>(|u| u.age).explain().await.unwrap();
    assert!(said.starts_with("users  select age  order by"), "{said}");

    let mut drawn = BTreeSet::new();
    // Each sample omits one of the three rows, so repeat until all have almost certainly appeared.
    for _ in 0..40 {
        let sample = users.find(|u| u.age.lt(100)).sample(2).await.unwrap();
        assert!(sample.len() == 2 && sample[0] != sample[1]);
        drawn.extend(sample.into_iter().map(|user| user.id));
    }
    assert_eq!(Vec::from_iter(drawn), ["ana", "bo", "di"]);
    assert_eq!(users.all().sample(9).await.unwrap().len(), 4);
    assert_eq!(users.all().sample(0).await, Ok(Vec::new()));
    assert!(error_message(users.all().sample(10_001).await).contains("at most 10000 rows"));

    // A transaction's aggregates include its own writes, and conflict with concurrent inserts.
    let tx = db.begin();
    let within = tx.collection::<User>();
    within.delete("cy").await.unwrap();
    within.put(&user("ed", 1)).await.unwrap();
    assert_eq!(within.all().sum(|u| u.age).await, Ok(81));
    assert_eq!(within.all().select(|u| u.age).await, Ok(vec![31, 44, 5, 1]));
    assert_eq!(within.find(|u| u.age.lt(5)).sample(2).await, Ok(vec![user("ed", 1)]));
    assert_eq!(within.get("bo").await, users.get("bo").await);
    users.put(&user("fay", 9)).await.unwrap();
    assert!(matches!(tx.commit().await, Err(Error::Conflict { .. })));
}

pub(crate) async fn joins_return_related_rows(db: Weir) {
    let (users, payments) = (users(&db).await, db.collection::<Payment>());
    let paid = [
        (1, Some("ana"), 5),
        (2, Some("cy"), 6),
        (3, Some("ana"), 7),
        (4, Some("gone"), 8),
        (5, None, 9),
    ];
    payments
        .put_many(&paid.map(|(id, user, cents)| payment(id, user, cents)))
        .await
        .unwrap();
    let ids = |rows: Vec<(User, Vec<Payment>)>| {
        let ids = rows.iter().map(|(_, paid)| paid.iter().map(|p| p.id).collect());
        ids.collect::<Vec<Vec<_>>>()
    };
    let all = || users.all().with_many(&payments, |p| p.user);
    assert_eq!(ids(all().await.unwrap()), [vec![1, 3], vec![], vec![2], vec![]]);
    assert!(all().explain().await.unwrap().ends_with("index user: looks up user"));
    let largest = payments.all().order_by(|p| p.cents.desc()).limit(1);
    let page = users
        .all()
        .limit(3)
        .with_many(largest, |p| p.user)
        .page()
        .await
        .unwrap();
    assert!(page.next.is_some());
    assert_eq!(ids(page.rows), [vec![3], vec![], vec![2]]);

    let ages = |rows: Vec<(Payment, Option<User>)>| Vec::from_iter(rows.into_iter().map(|(_, user)| Some(user?.age)));
    let found = payments.all().with_one(&users, |p| p.user).await.unwrap();
    assert_eq!(ages(found), [Some(31), Some(200), Some(31), None, None]);
    let found = payments.all().with_one(users.find(|u| u.age.gt(99)), |p| p.user).await;
    assert_eq!(ages(found.unwrap()), [None, Some(200), None, None, None]);
    let lines = db.collection::<OrderLine>();
    lines.put(&line("tea/cups", 1, 1)).await.unwrap();
    let found = payments
        .all()
        .limit(2)
        .with_one(&lines, |p| (p.shop, p.id, p.part))
        .await
        .unwrap();
    assert_eq!([&found[0].1, &found[1].1], [&Some(line("tea/cups", 1, 1)), &None]);
    assert!(error_message(payments.all().with_one(&lines, |p| p.shop).await).contains("as many fields"));
    assert!(error_message(lines.all().with_many(&payments, |p| p.shop).await).contains("several fields"));

    let tx = db.begin();
    let within = tx.collection::<Payment>();
    within.put(&payment(1, Some("bo"), 5)).await.unwrap();
    let found = tx.collection::<User>().all().with_many(&within, |p| p.user).await;
    assert_eq!(ids(found.unwrap()), [vec![3], vec![1], vec![2], vec![]]);

    // The keys exceed the size of one batch.
    let long: Vec<_> = (0..20).map(|n| user(&format!("x{n:010000}"), 1)).collect();
    let paid: Vec<_> = long
        .iter()
        .zip(100..)
        .map(|(user, id)| payment(id, Some(&user.id), 1))
        .collect();
    users.put_many(&long).await.unwrap();
    payments.put_many(&paid).await.unwrap();
    let found = users.all().prefix("x").with_many(&payments, |p| p.user).await.unwrap();
    assert_eq!(ids(found), Vec::from_iter((100..120).map(|id| vec![id])));
}
