//! `weir kv watch`: streams a table's changes.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::TableArgs;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::{HttpClient, LineStream, table_path, table_query, url_encode};
use crate::output::print_stdout;

const RECONNECT_DELAY: Duration = Duration::from_millis(200);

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
    /// Print a row that cannot be decoded as deleted, instead of failing
    #[arg(long)]
    skip_invalid: bool,
    /// Stop after this many changes
    #[arg(long, short = 'n', value_name = "N")]
    limit: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &WatchArgs) -> Result<(), ToolError> {
    let mut path = table_query(&args.table.table, &format!("watch&prefix={}", url_encode(&args.prefix)));
    if args.current {
        path += "&current";
    }
    if args.skip_invalid {
        path += "&skip_invalid";
    }
    path.extend(args.from.iter().map(|from| format!("&from={}", url_encode(from))));
    path.extend(args.group.iter().map(|group| format!("&group={}", url_encode(group))));
    let http = HttpClient::new(&args.cluster)?;
    let mut events = http.stream(&path).await?;
    let (mut left, mut id) = (args.limit.unwrap_or(u64::MAX), String::new());
    loop {
        print_events(args, &http, events, &mut left, &mut id).await?;
        if left == 0 {
            break;
        }
        // The stream also ends if a replica moves, or if another broker that serves some of the partitions fails.
        tokio::time::sleep(RECONNECT_DELAY).await;
        if id.is_empty() {
            events = http.stream(&path).await?;
            continue;
        }
        let resumed = http.stream(&format!("{path}&from={id}")).await;
        events = resumed.inspect_err(|_| eprintln!("the broker closed the watch; to resume: --from {id}"))?;
    }
    if args.group.is_none() {
        eprintln!("to resume: --from {id}");
    }
    commit_position(args, &http, &id).await
}

/// Prints events until `left` reaches 0 or the stream ends. Sets `id` to the id of the last complete event.
async fn print_events(
    args: &WatchArgs,
    http: &HttpClient,
    mut events: LineStream,
    left: &mut u64,
    id: &mut String,
) -> Result<(), ToolError> {
    let (mut event, mut next_id, mut event_count) = (String::new(), String::new(), 0_u64);
    while *left > 0
        && let Ok(Some(line)) = events.next_line().await
    {
        if let Some(name) = line.strip_prefix("event: ") {
            event = name.to_owned();
        } else if let Some(value) = line.strip_prefix("id: ") {
            next_id = value.to_owned();
        } else if let Some(data) = line.strip_prefix("data: ") {
            if event == "error" {
                commit_position(args, http, id).await?;
                let error: Value = serde_json::from_str(data).map_err(ToolError::undecodable)?;
                let message = error["message"].as_str().unwrap_or(data);
                return Err(ToolError::failed(format!(
                    "{message}\n  to resume: --from {id}; to pass the row, add --skip-invalid"
                )));
            }
            print_stdout(format!("{event}\t{data}\n").as_bytes())?;
            id.clone_from(&next_id);
            *left -= 1;
        } else if line.is_empty() {
            id.clone_from(&next_id);
            event_count += 1;
            // The first event only carries the start position. Commit once for events that arrive together.
            if event_count > 1 && events.is_drained() {
                commit_position(args, http, id).await?;
            }
        }
    }
    Ok(())
}

/// With `--group`, commits `id` as the position to resume after.
async fn commit_position(args: &WatchArgs, http: &HttpClient, id: &str) -> Result<(), ToolError> {
    let Some(group) = args.group.as_ref().filter(|_| !id.is_empty()) else {
        return Ok(());
    };
    let body = json!({ "group": group, "confirm": id }).to_string();
    http.post(&table_path(&args.table.table), body).await.map(drop)
}
