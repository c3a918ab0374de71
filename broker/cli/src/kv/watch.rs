//! `weir kv watch`: changes as they are written.

use std::io::Write;

use axum::http::Method;
use clap::Args;
use serde_json::json;

use super::TableArgs;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{self, HttpClient, HttpRequest, escaped};

#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Only rows whose key starts with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Print the existing rows first
    #[arg(long)]
    current: bool,
    /// Resume after this revision or event id
    #[arg(long, value_name = "POSITION", conflicts_with = "current")]
    from: Option<String>,
    /// Resume after the last change printed under this name, which the broker stores as a consumer group
    #[arg(long, short = 'g', value_name = "NAME")]
    group: Option<String>,
    /// Stop after this many changes
    #[arg(long, short = 'n', value_name = "N")]
    limit: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &WatchArgs) -> Result<(), ToolError> {
    let mut path = format!(
        "{}?watch&prefix={}",
        http_client::table(&args.table.table),
        escaped(&args.prefix)
    );
    if args.current {
        path += "&current";
    }
    path.extend(args.from.iter().map(|from| format!("&from={}", escaped(from))));
    path.extend(args.group.iter().map(|group| format!("&group={}", escaped(group))));
    let asked = HttpRequest::get(path);
    let http = HttpClient::new(&args.cluster)?;
    let (mut events, mut ended) = (http.listen(asked).await?, 0_u64);
    let (mut left, mut event, mut id) = (args.limit.unwrap_or(u64::MAX), String::new(), String::new());
    while left > 0
        && let Some(line) = events.next_line().await?
    {
        if let Some(name) = line.strip_prefix("event: ") {
            event = name.to_owned();
        } else if let Some(place) = line.strip_prefix("id: ") {
            id = place.to_owned();
        } else if let Some(data) = line.strip_prefix("data: ") {
            let mut stdout = std::io::stdout().lock();
            writeln!(stdout, "{event}\t{data}")
                .and_then(|()| stdout.flush())
                .map_err(ToolError::from_output)?;
            left -= 1;
        } else if line.is_empty() {
            ended += 1;
            // The first event only says where the watch begins. Those that come together are confirmed together.
            if ended > 1 && events.is_drained() {
                confirm(args, &http, &id).await?;
            }
        }
    }
    match left {
        0 if args.group.is_some() => confirm(args, &http, &id).await,
        0 => {
            eprintln!("to resume: --from {id}");
            Ok(())
        }
        _ => Err(ToolError::Failed(
            "the broker closed the watch; it may have stopped".to_owned(),
        )),
    }
}

/// Has the group, if there is one, go on behind the event with this id.
async fn confirm(args: &WatchArgs, http: &HttpClient, id: &str) -> Result<(), ToolError> {
    let Some(group) = args.group.as_ref().filter(|_| !id.is_empty()) else {
        return Ok(());
    };
    let asked = HttpRequest {
        method: Method::POST,
        path: http_client::table(&args.table.table),
        body: json!({ "group": group, "confirm": id }).to_string().into(),
        ..HttpRequest::default()
    };
    http.ask(asked).await.map(drop)
}
