//! Adds a replica to a partition, and measures a produce load before and while the replica catches up.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::Problem;
use super::admin::Admin;
use super::basic::ProduceOptions;
use super::layout::Layout;
use super::measure::{self, Percentiles, measure_until};

/// Options of `catch-up`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Topic whose partition 0 gets an additional replica
    #[arg(long)]
    grown: String,
    #[command(flatten)]
    live: ProduceOptions,
}

/// The new replica's catch-up time and its effect on the produce load.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    copied_records: i64,
    /// Time from the reassignment until the replica was in sync.
    copy_seconds: f64,
    /// Produce latency before the reassignment.
    alone: Percentiles,
    #[serde(flatten)]
    meanwhile: measure::Report,
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let layout = Layout::await_in_sync(&mut Admin::connect(&self.live.target.server)?, &self.grown, 1)?;
        let old = &layout.partitions[&0].replicas;
        let new = layout.brokers.keys().find(|id| !old.contains(id));
        let new = *new.ok_or(Problem::Unexpected("each broker has a replica already"))?;
        let mut leader = Admin::connect(layout.leader_of(0)?)?;

        let mut load = self.live.build_load()?;
        let alone = load.run()?.latency_ms;
        let copied_records = leader.await_end_offsets(&self.grown, 1)?[0];
        load.span.seconds = f64::INFINITY;
        let connections = load.connect(None)?;
        let copy = || {
            std::thread::sleep(Duration::from_secs_f64(load.span.warm_seconds));
            let began = Instant::now();
            leader.reassign(&self.grown, 0, &[old.as_slice(), &[new]].concat())?;
            Layout::wait_until(&mut leader, &self.grown, "the new replica does not catch up", |now| {
                now.partitions.get(&0).is_some_and(|it| it.in_sync.contains(&new))
            })?;
            Ok::<_, Problem>(began.elapsed().as_secs_f64())
        };
        std::thread::scope(|scope| {
            let copying = scope.spawn(copy);
            let meanwhile = measure_until(connections, load.rate, &load.span, &|| copying.is_finished())?;
            let copied = copying
                .join()
                .map_err(|_| Problem::Unexpected("a load thread panicked"))?;
            Ok(Report {
                copied_records,
                copy_seconds: copied?,
                alone,
                meanwhile,
            })
        })
    }
}
