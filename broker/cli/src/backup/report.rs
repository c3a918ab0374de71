//! What the commands of backups print.

use backup::{Pruned, Restored, Summary, Taken, Verified};
use serde::Serialize;

use crate::output::{Cell, Page, Report, Table, human_bytes};
use crate::time::show_time;

/// A new backup, and the old ones that were pruned.
#[derive(Debug, Serialize)]
pub(super) struct BackupReport {
    #[serde(flatten)]
    pub(super) taken: Taken,
    pub(super) pruned: Option<Pruned>,
}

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

impl Report for Vec<Summary> {
    fn draw(&self, page: &mut Page) {
        Table::of(self)
            .column("backup", |it| Cell::strong(&it.id))
            .column("as of", |it| Cell::plain(show_time(it.taken_ms)))
            .column(">topics", |it| Cell::plain(it.topics))
            .column(">partitions", |it| Cell::plain(it.partitions))
            .column(">size", |it| Cell::plain(human_bytes(it.bytes)))
            .column(">new", |it| Cell::plain(human_bytes(it.new_bytes)))
            .draw(page);
        if self.is_empty() {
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
        let facts = [
            ("as of", Cell::strong(show_time(self.as_of_ms))),
            ("from", Cell::plain(self.backups.join(", "))),
            ("topics", Cell::plain(self.topics)),
            ("partitions", Cell::plain(self.partitions)),
            ("size", Cell::plain(human_bytes(self.bytes))),
            ("groups", Cell::plain(self.groups)),
            ("ACLs", Cell::plain(self.rules)),
            ("quotas", Cell::plain(self.quotas)),
            ("users", Cell::plain(self.users)),
        ];
        let fingerprint = self.fingerprint.iter().map(|it| ("fingerprint", Cell::strong(it)));
        page.facts(facts.into_iter().chain(fingerprint));
        page.section("Notes", &self.notes, Cell::plain);
    }
}
