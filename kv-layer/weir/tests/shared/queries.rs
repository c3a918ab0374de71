//! Query conditions, sorting and pagination.

use weir::{Error, Weir};

use super::{Address, Country, Role, User, ids, user};

pub(crate) async fn conditions_use_default_for_missing_fields(db: Weir) {
    let users = db.collection::<User>();
    let admin = User {
        role: Role::Admin,
        ..user("ana", 31)
    };
    users.put_many([&admin, &user("bo", 2)]).await.unwrap();
    db.kv("users").put("cy", r#"{"age":3}"#).await.unwrap();
    assert_eq!(ids(users.find(|u| u.role.eq(Role::Guest))).await, ["bo", "cy"]);
    assert_eq!(ids(users.find(|u| u.role.ne(Role::Guest))).await, ["ana"]);
    assert_eq!(
        ids(users.find(|u| u.role.one_of([Role::Guest, Role::Admin]))).await,
        ["ana", "bo", "cy"]
    );
    assert_eq!(
        ids(users.find(|u| u.balance.gte(0.0) & u.balance.lt(1.0))).await,
        ["ana", "bo", "cy"]
    );
    assert_eq!(users.delete_where(|u| u.role.ne(Role::Guest)).await, Ok(1));
}

pub(crate) async fn typed_conditions_match_rows_and_format_as_text(db: Weir) {
    let users = db.collection::<User>();
    let country = Country { code: "no".into() };
    let ana = User {
        home_city: Some("Oslo".into()),
        active: true,
        tags: ["vip".into(), "tea".into()].into(),
        address: Some(Address {
            zip: "0150".into(),
            country,
        }),
        role: Role::Admin,
        balance: 2.5,
        ..user("ana", 31)
    };
    let bo = User {
        home_city: Some("Bergen".into()),
        ..user("bo", 17)
    };
    users.put_many([&ana, &bo, &user("cy", 64)]).await.unwrap();

    let city = String::from("Oslo");
    for (query, expected) in [
        (users.find(|u| u.home_city.eq(&city)), "ana"),
        (users.find(|u| u.home_city.ne("Oslo")), "bo cy"),
        (users.find(|u| u.home_city.is_none()), "cy"),
        (users.find(|u| u.home_city.starts_with("Ber")), "bo"),
        (users.find(|u| u.home_city.contains("sl")), "ana"),
        (users.find(|u| u.home_city.like("B_r%")), "bo"),
        (users.find(|u| u.age.lt(31)), "bo"),
        (users.find(|u| u.age.lte(31)), "ana bo"),
        (users.find(|u| u.age.gt(31)), "cy"),
        (users.find(|u| u.age.gte(31) & u.id.ne("cy")), "ana"),
        (users.find(|u| u.age.between(17, 31)), "ana bo"),
        (users.find(|u| u.id.one_of(["cy", "bo", "x"])), "bo cy"),
        (users.find(|u| u.active), "ana"),
        (users.find(|u| !u.active & u.age.gt(18)), "cy"),
        (users.find(|u| u.active | u.age.gt(60)), "ana cy"),
        (users.find(|u| u.tags.contains("vip")), "ana"),
        (users.find(|u| u.address.is_none()), "bo cy"),
        (users.find(|u| u.address.zip.eq("0150")), "ana"),
        (users.find(|u| u.address.country.code.eq("no")), "ana"),
        (users.find(|u| u.role.eq(Role::Admin)), "ana"),
        (users.find(|u| u.balance.eq(2.5)), "ana"),
    ] {
        let text = query.condition().unwrap();
        let count = query.clone().count().await.unwrap();
        let found = ids(query).await;
        assert_eq!(
            (found.join(" ").as_str(), found.len() as u64),
            (expected, count),
            "{text}"
        );
    }
    let query = users.find(|u| u.home_city.ne("Oslo") & (u.address.zip.eq("it's") | !u.active));
    let text = "homeCity != 'Oslo' and (where.zip = 'it''s' or active != true)";
    assert_eq!(query.condition().as_deref(), Ok(text));

    let whole = users.find(|u| u.active & u.address.eq(Address::default()));
    assert!(matches!(whole.await, Err(Error::Invalid { field: Some(field), .. }) if field == "where"));
}

pub(crate) async fn a_query_sorts_and_limits(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (0..3000).map(|n| user(&format!("{n:04}"), n % 100)).collect();
    users.put_many(&rows).await.unwrap();
    let oldest = users.all().order_by(|u| u.age.desc()).limit(3).await.unwrap();
    assert_eq!(oldest, [user("0099", 99), user("0199", 99), user("0299", 99)]);
    let found = users.find(|u| u.age.gte(50)).order_by(|u| u.age);
    let found = found.order_by(|u| u.id.desc());
    assert_eq!(found.clone().first().await, Ok(Some(user("2950", 50))));
    assert_eq!(found.clone().limit(0).first().await, Ok(None));
    assert_eq!(found.clone().limit(7).count().await, Ok(7));
    assert_eq!(found.clone().await.unwrap().len(), 1500);
    assert_eq!(users.all().limit(10).await.unwrap().len(), 10);
    assert_eq!(
        found.limit(5).explain().await.unwrap(),
        "users  where age >= 50  order by age, id desc  limit 5\n\
         no index: reads all 3000 rows, and sorts the results"
    );
    let all = users.all().limit(5).explain().await.unwrap();
    assert!(
        all.ends_with("no index: reads rows in the order of their keys"),
        "{all}"
    );
}

pub(crate) async fn count_starts_after_cursor(db: Weir) {
    let users = db.collection::<User>();
    users.put(&user("ana", 1)).await.unwrap();
    // These rows omit the key field, which breaks ties in a sorted query.
    db.kv("users")
        .put_many(["bo", "cy", "di", "ed"].map(|id| (id, r#"{"age":2}"#)))
        .await
        .unwrap();
    let in_transaction = db.begin().collection::<User>();
    for (query, remaining) in [
        (users.all(), 3),
        (users.find(|u| u.age.gt(1)), 2),
        (users.all().order_by(|u| u.age.desc()), 3),
        (in_transaction.all().order_by(|u| u.age.desc()), 3),
    ] {
        let cursor = query.clone().limit(2).page().await.unwrap().next.unwrap();
        let rest = query.after(cursor);
        assert_eq!(rest.clone().count().await, Ok(remaining));
        assert_eq!(rest.limit(1).count().await, Ok(1));
    }
}

pub(crate) async fn pagination_and_streaming_return_every_row_once(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (0..100).map(|n| user(&format!("{n:03}"), n % 7)).collect();
    users.put_many(&rows).await.unwrap();
    for search in [
        users.all(),
        users.find(|u| u.age.gte(3)),
        users.all().order_by(|u| u.age.desc()),
    ] {
        let whole = search.clone().page().await.unwrap();
        assert_eq!(whole.next, None);
        let (mut pages, mut search) = (Vec::new(), search.limit(9));
        while let Some(next) = {
            let page = search.clone().page().await.unwrap();
            pages.extend(page.rows);
            page.next
        } {
            // The cursor survives a round trip through text, and the deletion of its row.
            search = search.after(next.to_string().parse().unwrap());
            users.delete(&pages.last().unwrap().id).await.unwrap();
        }
        assert_eq!(pages, whole.rows);
        users.put_many(&rows).await.unwrap();
    }
    let (by_key, oldest) = (users.all(), users.all().order_by(|u| u.age.desc()).limit(20));
    for search in [by_key.clone(), by_key.clone().limit(5), by_key.limit(0), oldest] {
        let (mut stream, mut streamed) = (search.clone().stream(), Vec::new());
        while let Some(row) = stream.next().await {
            streamed.push(row.unwrap());
        }
        assert_eq!(streamed, search.await.unwrap());
    }
    assert_eq!(
        users.find(|u| u.id.eq("042")).explain().await.unwrap(),
        "users  where id = '042'\nreads the row of its key"
    );
    assert_eq!(
        users.find(|u| u.id.eq("042") & u.age.eq(0)).await,
        Ok(vec![user("042", 0)])
    );
    assert_eq!(users.find(|u| u.id.eq("042") & u.age.eq(1)).await, Ok(vec![]));
}

pub(crate) async fn full_scan_of_large_table_requires_scan_option(db: Weir) {
    let users = db.collection::<User>();
    let rows: Vec<_> = (0..100_001).map(|n| user(&n.to_string(), n)).collect();
    users.put_many(&rows[..100_000]).await.unwrap();
    let search = users.find(|u| u.age.gte(99_999) & u.home_city.is_none());
    assert_eq!(search.clone().count().await, Ok(1));
    users.put(&rows[100_000]).await.unwrap();
    let refused = Error::NeedsIndex {
        topic: "users".into(),
        fields: vec!["homeCity".into(), "age".into()],
    };
    assert_eq!(search.clone().count().await, Err(refused.clone()));
    assert_eq!(search.clone().first().await, Err(refused));
    let explained = search.clone().explain().await.unwrap();
    assert!(explained.ends_with("rejected without scan: more than 100000 rows"));
    assert_eq!(search.scan().count().await, Ok(2));
    assert_eq!(users.all().limit(2).await.unwrap().len(), 2);
}
