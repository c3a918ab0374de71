//! Renames a key in a broker's table, then prints the table's changes. Run `weir serve` in one terminal, and
//! `cargo run -p weir --example remote localhost:9092` in another.

use std::io::Write;

use serde::{Deserialize, Serialize};
use weir::{Collection, Weir};

#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("users", index(city, age))]
struct User {
    #[key]
    id: String,
    city: String,
    age: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "localhost:9092".to_owned());
    let db = Weir::connect(address).await?;
    run(&db, usize::MAX, &mut std::io::stdout()).await
}

/// Returns after printing `changes` watch events.
pub(crate) async fn run(db: &Weir, changes: usize, out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let users = db.collection::<User>();
    let ana = User {
        id: "ana".into(),
        city: "Oslo".into(),
        age: 31,
    };
    users.put(&ana).await?;
    let mut watch = users.watch();
    watch.begin().await?;

    let (old, new) = ("ana", "anna");
    db.transaction(async |tx| {
        let users = tx.collection::<User>();
        let Some(user) = users.get(old).await? else {
            return Ok(());
        };
        users.delete(old).await?;
        users.put(&User { id: new.into(), ..user }).await
    })
    .await?;

    for _ in 0..changes {
        match watch.next().await {
            Some(change) => writeln!(out, "{:?}", change?)?,
            None => break,
        }
    }
    Ok(())
}
