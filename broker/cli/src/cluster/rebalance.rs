//! `weir cluster rebalance`: asks the controller to plan and run a rebalance, and follows its progress.

use std::time::{Duration, Instant};

use clap::Args;
use client::Cluster;
use node::metadata::rebalance::{
    Amount, BrokerChange, Command, Job, JobState, Preview, PreviewMove, Query, Report as Status, Share,
};
use serde::Serialize;

use crate::cluster_args::ClientArgs;
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, human_bytes, id_list, plural, short_list};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
const MIN_PRINT_INTERVAL: Duration = Duration::from_secs(2);
const MAX_MOVES_SHOWN: usize = 20;

#[derive(Debug, Args)]
pub(super) struct RebalanceArgs {
    /// Only show the plan, and the progress of a running rebalance
    #[arg(long)]
    dry_run: bool,
    /// Bytes per second that each broker sends, and receives, for moves; also changes a running rebalance
    /// [default: weir.rebalance.bytes.per.second]
    #[arg(long, value_name = "BYTES", conflicts_with = "dry_run", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,
    /// Cancel the running rebalance, and revert its moves in progress
    #[arg(long, conflicts_with_all = ["dry_run", "throttle"])]
    cancel: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Serialize)]
struct PlanReport {
    brokers: Vec<BrokerChange>,
    copies: Amount,
    leader_changes: u64,
    moves: Vec<PreviewMove>,
    stuck: Vec<String>,
    without_room: Vec<i32>,
    waiting_for: Vec<i32>,
    running: Option<Job>,
}

#[derive(Debug, Serialize)]
struct RunReport {
    state: JobState,
    /// Each broker's load before and after the rebalance.
    brokers: Vec<BrokerChange>,
    moved: Amount,
    unfinished: u64,
    stuck: Vec<String>,
    without_room: Vec<i32>,
}

#[derive(Debug, Serialize)]
struct CancelReport {
    /// Whether a rebalance was running.
    cancelled: bool,
    /// The moves that could not be reverted.
    continuing: u64,
    continuous: bool,
}

pub(super) async fn run(args: &RebalanceArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    if args.cancel {
        let before = require_supported(cluster.query_rebalance(Query::Status).await?)?;
        let after = require_supported(cluster.command_rebalance(Command::Cancel).await?)?;
        return args.client.show(&CancelReport {
            cancelled: before.job.is_some_and(|job| job.is_running()),
            continuing: after.moving,
            continuous: after.continuous,
        });
    }
    if args.dry_run {
        let (job, plan) = fetch_preview(&cluster, Query::Plan).await?;
        return args.client.show(&PlanReport {
            brokers: plan.brokers,
            copies: plan.copies,
            leader_changes: plan.leader_changes,
            moves: plan.moves,
            stuck: plan.stuck,
            without_room: plan.without_room,
            waiting_for: plan.waiting_for,
            running: job.filter(Job::is_running),
        });
    }
    let (_, before) = fetch_preview(&cluster, Query::Summary).await?;
    let job = start_and_follow(&cluster, args).await?;
    let (_, now) = fetch_preview(&cluster, Query::Summary).await?;
    let mut brokers = now.brokers;
    for broker in &mut brokers {
        let earlier = before.brokers.iter().find(|it| it.id == broker.id);
        broker.after = broker.before;
        broker.before = earlier.map_or_else(Share::default, |it| it.before);
    }
    args.client.show(&RunReport {
        state: job.state,
        brokers,
        moved: job.moved,
        unfinished: job.unfinished,
        stuck: now.stuck,
        without_room: now.without_room,
    })?;
    ToolError::fail_silently_if(job.state != JobState::Done)
}

fn require_supported<T>(response: Option<T>) -> Result<T, ToolError> {
    response.ok_or_else(|| {
        let message = "this cluster cannot rebalance itself: it runs Apache Kafka";
        ToolError::Failed(message.to_owned())
    })
}

async fn fetch_preview(cluster: &Cluster, query: Query) -> Result<(Option<Job>, Preview), ToolError> {
    let status = require_supported(cluster.query_rebalance(query).await?)?;
    Ok((status.job, require_supported(status.preview)?))
}

/// Returns the job after it has ended. If a newer job starts meanwhile, follows that job instead.
async fn start_and_follow(cluster: &Cluster, args: &RebalanceArgs) -> Result<Job, ToolError> {
    let start = Command::Start {
        bytes_per_second: args.throttle,
    };
    let Status {
        job, bytes_per_second, ..
    } = require_supported(cluster.command_rebalance(start).await?)?;
    let mut job = require_supported(job)?;
    args.client.note(&format!(
        "rebalancing at up to {}/s per broker; it continues after Ctrl-C, until `weir cluster rebalance --cancel`",
        human_bytes(job.bytes_per_second.unwrap_or(bytes_per_second))
    ));
    let mut printed: Option<(String, Instant)> = None;
    while job.is_running() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = cluster.query_rebalance(Query::Status).await.inspect_err(|_| {
            args.client
                .note("the rebalance continues: run this command again to follow it");
        })?;
        // A deposed controller may not know of this job.
        if let Some(newer) = require_supported(status)?.job.filter(|it| it.id >= job.id) {
            job = newer;
        }
        let line = progress_line(&job);
        let is_due = printed
            .as_ref()
            .is_none_or(|(last, at)| *last != line && at.elapsed() >= MIN_PRINT_INTERVAL);
        if is_due && job.is_running() && (job.planned.replicas > 0 || !job.waiting_for.is_empty()) {
            args.client.note(&line);
            printed = Some((line, Instant::now()));
        }
    }
    Ok(job)
}

fn progress_line(job: &Job) -> String {
    let (moved, planned) = (job.moved, job.planned);
    let line = format!(
        "moved {} of {}, {} of {}",
        moved.replicas,
        plural(planned.replicas, "replica"),
        human_bytes(moved.bytes),
        human_bytes(planned.bytes)
    );
    match &job.waiting_for[..] {
        [] => line,
        ids => format!("{line}; {}", waiting_message(ids)),
    }
}

fn waiting_message(ids: &[i32]) -> String {
    let brokers = if ids.len() == 1 { "broker" } else { "brokers" };
    format!(
        "balancing waits for {brokers} {} to return, to be cordoned, or to count as dead (weir.rebalance.dead.broker.ms, if \
         fewer than a third of the brokers are down)",
        id_list(ids)
    )
}

fn format_amount(amount: Amount) -> String {
    format!("{} ({})", plural(amount.replicas, "replica"), human_bytes(amount.bytes))
}

fn draw_brokers(page: &mut Page, brokers: &[BrokerChange]) {
    let change = |before: String, after: String| match before == after {
        true => Cell::plain(after),
        false => Cell::plain(format!("{before} -> {after}")),
    };
    let counts = |before: u64, after: u64| change(before.to_string(), after.to_string());
    Table::of(brokers)
        .column(">broker", |it| Cell::strong(it.id))
        .column("rack", |it| Cell::or_dash(it.rack.as_ref()))
        .column("state", |it| Cell::plain(&it.state))
        .column(">replicas", |it| counts(it.before.replicas, it.after.replicas))
        .column(">leaders", |it| counts(it.before.leaders, it.after.leaders))
        .column(">size", |it| {
            change(human_bytes(it.before.bytes), human_bytes(it.after.bytes))
        })
        .draw(page);
}

fn draw_stuck_partitions(page: &mut Page, stuck: &[String]) {
    if !stuck.is_empty() {
        page.line(Cell::bad(format!(
            "cannot be moved off cordoned or dead brokers: {}. They have no leader, are being reassigned, or no other broker \
             can take them",
            short_list(stuck)
        )));
    }
}

fn draw_low_disk_space(page: &mut Page, ids: &[i32]) {
    if !ids.is_empty() {
        page.line(Cell::bad(format!(
            "no data moves to {} {}: the free disk space is below weir.rebalance.disk.reserve.percent. Free space, or lower that setting",
            if ids.len() == 1 { "broker" } else { "brokers" },
            id_list(ids)
        )));
    }
}

impl Report for PlanReport {
    fn draw(&self, page: &mut Page) {
        draw_brokers(page, &self.brokers);
        if !self.moves.is_empty() {
            page.heading("moves");
            Table::of(&self.moves[..self.moves.len().min(MAX_MOVES_SHOWN)])
                .column("partition", |it| Cell::strong(format!("{}-{}", it.topic, it.partition)))
                .column("from", |it| Cell::plain(id_list(&it.from)))
                .column("to", |it| Cell::plain(id_list(&it.to)))
                .column(">copies", |it| Cell::plain(human_bytes(it.bytes)))
                .draw(page);
        }
        if self.moves.len() > MAX_MOVES_SHOWN {
            let more = self.moves.len() - MAX_MOVES_SHOWN;
            page.line(Cell::plain(format!("and {more} more; --output json lists all")));
        }
        let is_blocked = !self.stuck.is_empty() || !self.waiting_for.is_empty() || !self.without_room.is_empty();
        if !self.moves.is_empty() || self.leader_changes > 0 {
            let leaders = plural(self.leader_changes, "leader");
            page.line(Cell::plain(format!(
                "would move {} and change {leaders}",
                format_amount(self.copies)
            )));
        } else if !is_blocked && self.running.is_none() {
            page.line(Cell::good("the cluster is balanced"));
        }
        draw_stuck_partitions(page, &self.stuck);
        draw_low_disk_space(page, &self.without_room);
        match &self.running {
            Some(job) => page.line(Cell::strong(format!("a rebalance is running: {}", progress_line(job)))),
            None if !self.waiting_for.is_empty() => page.line(Cell::bad(waiting_message(&self.waiting_for))),
            None => {}
        }
    }
}

impl Report for RunReport {
    fn draw(&self, page: &mut Page) {
        draw_brokers(page, &self.brokers);
        let moved = format_amount(self.moved);
        page.line(match self.state {
            JobState::Done if self.without_room.is_empty() => {
                Cell::good(format!("moved {moved}; the cluster is balanced"))
            }
            JobState::Done => Cell::plain(format!("moved {moved}")),
            JobState::Cancelled => Cell::bad(format!("the rebalance was cancelled after moving {moved}")),
            _ => Cell::bad(format!(
                "moved {moved}, but could not finish {}: check `weir cluster health`, then run this command again",
                plural(self.unfinished, "partition")
            )),
        });
        if self.state == JobState::Incomplete {
            draw_stuck_partitions(page, &self.stuck);
        }
        draw_low_disk_space(page, &self.without_room);
    }
}

impl Report for CancelReport {
    fn draw(&self, page: &mut Page) {
        page.line(match self.cancelled {
            true => Cell::good("cancelled the rebalance"),
            false => Cell::plain("no rebalance is running"),
        });
        if self.continuing > 0 {
            page.line(Cell::plain(format!(
                "{} will finish: a move cannot return to a broker that is down",
                plural(self.continuing, "move")
            )));
        }
        if self.continuous {
            page.line(Cell::plain(
                "the controller may start another; to prevent that, run `weir config set --all-brokers weir.rebalance.enable=false`",
            ));
        }
    }
}
