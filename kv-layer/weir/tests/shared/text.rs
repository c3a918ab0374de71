//! Full-text search.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use weir::{Collection, Error, Query, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[collection("posts", text(tags))]
struct Post {
    #[key]
    id: u32,
    #[index(text)]
    body: String,
    tags: Vec<String>,
    title: Option<String>,
}

fn post(id: u32, body: &str) -> Post {
    Post {
        id,
        body: body.into(),
        ..Post::default()
    }
}

async fn ids(query: Query<Post>) -> Vec<u32> {
    query.await.unwrap().into_iter().map(|post| post.id).collect()
}

pub(crate) async fn results_are_sorted_by_relevance(db: Weir) {
    let posts = db.collection::<Post>();
    let bodies = [
        "Tea, and a long talk about Rust",
        "rust TEA",
        "green tea",
        "tea",
        "rust",
        "black tea",
    ];
    for (id, body) in (1..).zip(bodies) {
        posts.put(&post(id, body)).await.unwrap();
    }
    let about = |words: &str| posts.find(|p| p.body.matches(words));
    assert_eq!(ids(about("rust tea")).await, [2, 1]);
    assert_eq!(ids(about("tea").limit(3)).await, [4, 2, 3]);
    assert_eq!(ids(about("tea").order_by(|p| p.id.desc()).limit(2)).await, [6, 4]);
    assert_eq!(ids(posts.find(|p| p.body.matches("tea") & p.id.gt(2))).await, [4, 3, 6]);
    assert_eq!(
        ids(posts.find(|p| p.body.matches("tea") & !p.body.matches("rust")).limit(2)).await,
        [4, 3]
    );
    // The rarer word has the higher weight.
    assert_eq!(
        ids(posts.find(|p| p.body.matches("tea") | p.body.matches("rust")).limit(3)).await,
        [2, 5, 1]
    );
    assert_eq!(
        (about("(tea* -\"").count().await, about("").count().await),
        (Ok(5), Ok(0))
    );
    let explained = about("tea").explain().await.unwrap();
    assert!(
        explained.ends_with("index body:text: looks up the words, and sorts by relevance"),
        "{explained}"
    );

    posts.delete(2).await.unwrap();
    posts.update(1, |p| p.body = "coffee".into()).await.unwrap();
    posts
        .update(3, |p| (p.tags, p.title) = (vec!["Rust".into()], Some("Café".into())))
        .await
        .unwrap();
    posts
        .put_with_ttl(&post(7, "rust"), Duration::from_millis(1))
        .await
        .unwrap();
    while posts.exists(7).await.unwrap() {}
    assert_eq!(ids(about("rust")).await, [5]);
    assert_eq!(
        posts
            .find(|p| p.body.matches("rust") | p.tags.matches("rust"))
            .count()
            .await,
        Ok(2)
    );
    // Without an index the same rows are found.
    assert_eq!(ids(posts.find(|p| p.title.matches("cafe"))).await, [3]);
    assert_eq!(
        ids(posts.find(|p| p.title.matches("cafe") & p.body.matches("tea"))).await,
        [3]
    );
    assert_eq!(posts.drop_index("body:text").await, Ok(true));
    assert_eq!(ids(about("tea")).await, [4, 3, 6]);
    assert_eq!(posts.delete_where(|p| p.body.matches("tea")).await, Ok(3));
}

pub(crate) async fn ranked_pagination_is_stable_under_concurrent_writes(db: Weir) {
    let posts = db.collection::<Post>();
    let all: Vec<_> = (0..600)
        .map(|id| post(id, &format!("tea {}", "leaf ".repeat(id as usize % 7))))
        .collect();
    posts.put_many(&all).await.unwrap();
    let mut expected: Vec<_> = (0..600).collect();
    expected.sort_by_key(|id| id % 7);
    let first = || posts.find(|p| p.body.matches("tea")).limit(70);
    let (mut query, mut found) = (Some(first()), Vec::new());
    while let Some(next) = query {
        let page = next.page().await.unwrap();
        found.extend(page.rows.iter().map(|post| post.id));
        // These rows change the term statistics.
        let others: Vec<_> = (0..50)
            .map(|id| post(1_000 + found.len() as u32 + id, "coffee"))
            .collect();
        posts.put_many(&others).await.unwrap();
        query = page.next.map(|next| first().after(next));
    }
    assert_eq!(found, expected);
}

pub(crate) async fn transaction_conflicts_if_write_changes_search_results(db: Weir) {
    let posts = db.collection::<Post>();
    posts
        .put_many(&[post(1, "tea and cake"), post(2, "tea and a lot of cake")])
        .await
        .unwrap();
    for (other, conflicts) in [("tea and much more than all the others have", false), ("tea tea", true)] {
        let tx = db.begin();
        let inside = tx.collection::<Post>();
        inside.put(&post(3, "tea")).await.unwrap();
        assert_eq!(ids(inside.find(|p| p.body.matches("tea")).limit(2)).await, [3, 1]);
        posts.put(&post(4, other)).await.unwrap();
        match tx.commit().await {
            Err(Error::Conflict { .. }) => assert!(conflicts),
            done => assert!(done.is_ok() && !conflicts, "{done:?}"),
        }
    }
}
