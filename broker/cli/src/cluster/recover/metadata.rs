//! `weir cluster recover --data-dir`: recovers the cluster metadata from one stopped node's metadata log.

use std::path::Path;

use node::RecoverMetadata;
use serde::Serialize;

use crate::error::{ToolError, bail, failed};
use crate::log::{KeyArgs, LockedDataDir, fix_ownership};
use crate::output::{Cell, Page, Report};

/// How much of the metadata log a node has.
#[derive(Debug, Serialize)]
pub(super) struct MetadataReport {
    /// Whether this log was made the cluster's metadata.
    done: bool,
    node: i32,
    /// The epoch of the last entry.
    epoch: u64,
    entries: u64,
}

impl Report for MetadataReport {
    fn draw(&self, page: &mut Page) {
        page.fields([
            ("node", Cell::plain(self.node)),
            ("epoch", Cell::plain(self.epoch)),
            ("entries", Cell::plain(self.entries)),
        ]);
        page.line(Cell::plain(match self.done {
            true => "this node's metadata is now authoritative: start it and the other surviving nodes, then run `weir cluster \
                recover`. Never start the lost nodes with their old data. If topics are tiered, check their settings and run `weir \
                remote repair --confirm-recovery`",
            false => "nothing was changed: choose the surviving node with the highest epoch and, among equals, the most entries. Run \
                this with --accept-loss on that node only",
        }));
    }
}

pub(super) fn recover(dir: &Path, key: &KeyArgs, accepts_loss: bool) -> Result<MetadataReport, ToolError> {
    let target = LockedDataDir::open_to_repair(dir, key).map_err(ToolError::Failed)?;
    let dir = target.data_dir.display();
    if target.meta.place.is_none() {
        bail!("{dir} belongs to a standalone broker, which needs no recovery: start it");
    }
    let recovery = RecoverMetadata {
        disk: target.disk.clone(),
        data_dir: target.data_dir.clone(),
        meta: target.meta.clone(),
    };
    let log_end = recovery.run(accepts_loss);
    fix_ownership(&target.data_dir)
        .map_err(|error| failed!("cannot transfer the files to the owner of {dir}: {error}"))?;
    let log_end = log_end.map_err(ToolError::failed)?;
    Ok(MetadataReport {
        done: accepts_loss,
        node: target.meta.node_id,
        epoch: log_end.last_term,
        entries: log_end.last_index,
    })
}
