//! `weir user list`.

use security::sasl::Mechanism;
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report};

#[derive(Debug, Serialize)]
struct UserEntry {
    name: String,
    credentials: Vec<Credential>,
}

#[derive(Debug, Serialize)]
struct Credential {
    mechanism: &'static str,
    iterations: u32,
}

impl Report for Vec<UserEntry> {
    fn draw(&self, page: &mut Page) {
        let row = |user: &UserEntry| {
            let mechanisms: Vec<&str> = user.credentials.iter().map(|it| it.mechanism).collect();
            vec![Cell::strong(&user.name), Cell::plain(mechanisms.join(", "))]
        };
        page.table(&["user", "mechanisms"], self.iter().map(row).collect());
    }
}

pub(super) async fn run(args: &ClientArgs) -> Result<(), ToolError> {
    let all = args.connect().await?.users().await?;
    let credential = |(hash, iterations)| Credential {
        mechanism: Mechanism::Scram(hash).name(),
        iterations,
    };
    let listed = all.into_iter().map(|user| UserEntry {
        name: user.name,
        credentials: user.credentials.into_iter().map(credential).collect(),
    });
    let if_empty = "no users; create one with `weir user add NAME`";
    args.output.show_list(&listed.collect(), if_empty)
}
