//! What the commands of backups print.

use backup::{Pruned, Restored, Summary, Taken, Verified};
use serde::Serialize;

use crate::output::{Cell, Page, Report, human_bytes};
use crate::time::show_time;

/// A new backup, and the old ones that were pruned.
#[derive(Debug, Serialize)]
pub(super) struct BackupReport {
    #[serde(flatten)]
    pub(super) taken: Taken,
    pub(super) pruned: Option<Pruned>,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct BackupList(pub(super) Vec<Summary>);

impl Report for BackupReport {
    fn draw(&self, page: &mut Page) {
        let it = &self.taken.summary;
        page.facts([
            ("backup", Cell::strong(&it.id)),
            ("as of", Cell::plain(show_time(it.taken_ms))),
            ("topics", Cell::plain(it.topics)),
            ("partitions", Cell::plain(it.partitions)),
            ("size", Cell::plain(human_bytes(it.bytes))),
            ("new", Cell::plain(human_bytes(it.new_bytes))),
        ]);
        if let Some(pruned) = &self.pruned {
            pruned.draw(page);
        }
        page.section("Notes", &self.taken.notes, Cell::plain);
    }
}

impl Report for BackupList {
    fn draw(&self, page: &mut Page) {
        let row = |it: &Summary| {
            vec![
                Cell::strong(&it.id),
                Cell::plain(show_time(it.taken_ms)),
                Cell::plain(it.topics),
                Cell::plain(it.partitions),
                Cell::plain(human_bytes(it.bytes)),
                Cell::plain(human_bytes(it.new_bytes)),
            ]
        };
        let columns = ["backup", "as of", ">topics", ">partitions", ">size", ">new"];
        page.table(&columns, self.0.iter().map(row).collect());
        if self.0.is_empty() {
            page.line(Cell::dim("no backups"));
        }
    }
}

impl Report for Verified {
    fn draw(&self, page: &mut Page) {
        self.problems.iter().for_each(|problem| page.line(Cell::bad(problem)));
        page.facts([
            ("backups", Cell::plain(self.backups.len())),
            ("files", Cell::plain(self.files)),
            ("size", Cell::plain(human_bytes(self.bytes))),
            match self.problems.len() {
                0 => ("problems", Cell::good("none")),
                count => ("problems", Cell::bad(count)),
            },
        ]);
    }
}

impl Report for Pruned {
    fn draw(&self, page: &mut Page) {
        page.line(Cell::plain(match &self.waits_for {
            Some(id) => {
                format!("nothing is removed while backup {id} is running, or for ten minutes after it was killed")
            }
            None => format!(
                "old backups removed: {} ({})",
                self.backups.len(),
                human_bytes(self.bytes)
            ),
        }));
    }
}

impl Report for Restored {
    fn draw(&self, page: &mut Page) {
        page.facts([
            ("as of", Cell::strong(show_time(self.as_of_ms))),
            ("from", Cell::plain(self.backups.join(", "))),
            ("topics", Cell::plain(self.topics)),
            ("partitions", Cell::plain(self.partitions)),
            ("size", Cell::plain(human_bytes(self.bytes))),
            ("groups", Cell::plain(self.groups)),
            ("ACLs", Cell::plain(self.rules)),
            ("quotas", Cell::plain(self.quotas)),
        ]);
        page.section("Notes", &self.notes, Cell::plain);
    }
}
