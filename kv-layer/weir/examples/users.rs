//! A table of users in an embedded database: `cargo run -p weir --example users`.
//!
//! The data goes to a temporary directory. To keep it, pass a path: `… --example users ./data`.

use std::io::Write;
use std::path::Path;

use serde::{Deserialize, Serialize};
use weir::{Collection, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("users")]
struct User {
    #[key]
    id: String,
    city: String,
    age: u32,
    #[serde(default)]
    visits: u64,
}

fn user(id: &str, city: &str, age: u32) -> User {
    User {
        id: id.into(),
        city: city.into(),
        age,
        visits: 0,
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let temporary = tempfile::tempdir()?;
    let given = std::env::args_os().nth(1);
    let db = Weir::open(given.as_deref().map_or(temporary.path(), Path::new))?;
    run(&db, &mut std::io::stdout()).await
}

/// Prints the same output with an embedded or a remote database.
pub(crate) async fn run(db: &Weir, out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let users = db.collection::<User>();

    let rows = [
        user("ana", "Oslo", 31),
        user("bo", "Oslo", 17),
        user("cy", "Rome", 64),
        user("di", "Oslo", 44),
    ];
    users.put_many(&rows).await?;
    users.update("ana", |u| u.visits += 1).await?;
    writeln!(out, "{:?}", users.get("ana").await?)?;

    let adults = users
        .find(|u| u.city.eq("Oslo") & u.age.gte(18))
        .order_by(|u| u.age.desc())
        .limit(20);
    writeln!(out, "{}", adults.clone().explain().await?)?;
    for user in adults.await? {
        writeln!(out, "{} is {}", user.id, user.age)?;
    }

    if let Some(bo) = users.entry("bo").await? {
        let revision = users.replace(&User { age: 18, ..bo.row }, bo.revision).await?;
        writeln!(out, "bo was at revision {} and is at {revision} now", bo.revision)?;
    }
    if let Err(error) = users.insert(&user("cy", "Bern", 65)).await {
        writeln!(out, "{error}")?;
    }
    let moved = users.update_where(|u| u.city.eq("Rome"), |u| u.city = "Bergen".into());
    writeln!(out, "{} moved", moved.await?)?;
    let deleted = users.delete_where(|u| u.age.lt(20)).await?;
    writeln!(out, "{deleted} deleted, {} left", users.all().count().await?)?;
    Ok(())
}

#[tokio::test]
async fn example_leaves_expected_rows() {
    let dir = tempfile::tempdir().unwrap();
    let db = Weir::open(dir.path()).unwrap();
    run(&db, &mut Vec::new()).await.unwrap();
    let cities = db.collection::<User>();
    let cities: Vec<_> = cities.all().order_by(|u| u.id.asc()).await.unwrap();
    assert_eq!(
        cities.iter().map(|user| &*user.city).collect::<Vec<_>>(),
        ["Oslo", "Bergen", "Oslo"]
    );
}
