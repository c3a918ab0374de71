//! Output of `weir backup` and `weir restore`.

use backup::{Pruned, Restored, RestoredFromRemote, Summary, Taken, Verified};
use serde::Serialize;

use crate::output::{Cell, Page, Report, Table, human_bytes, plural};
use crate::time::format_time;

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
        page.fields([
            ("backup", Cell::strong(&it.id)),
            ("as of", Cell::plain(format_time(it.taken_ms))),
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
            .column("as of", |it| Cell::plain(format_time(it.taken_ms)))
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
        page.fields([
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
        draw_restored(self, "as of", "size", page);
        page.section("Notes", &self.notes, Cell::plain);
    }
}

impl Report for RestoredFromRemote {
    fn draw(&self, page: &mut Page) {
        draw_restored(&self.restored, "state as of", "downloaded", page);
        let time = |ms: Option<&i64>| Cell::or_dash(ms.copied().map(format_time));
        if !self.tiered_topics.is_empty() {
            page.heading("Tiered topics");
        }
        Table::of(&self.tiered_topics)
            .column("topic", |it| Cell::strong(&it.topic))
            .column(">partitions", |it| Cell::plain(it.end_offsets.len()))
            .column(">size", |it| Cell::plain(human_bytes(it.bytes)))
            .column("ends at", |it| time(it.end_times_ms.iter().flatten().max()))
            .column("earliest partition ends at", |it| {
                time(it.end_times_ms.iter().flatten().min())
            })
            .column(">lost, not uploaded", |it| match it.not_uploaded_offsets {
                Some(count @ 1..) => Cell::bad(format!("at least {}", plural(count as u64, "offset"))),
                Some(_) => Cell::plain("none known"),
                None => Cell::plain("unknown"),
            })
            .draw(page);
        page.section("Damaged partitions", &self.damage, Cell::bad);
        page.section(
            "Topics without a remote log, restored empty",
            &self.empty_topics,
            Cell::plain,
        );
        page.section("Notes", &self.restored.notes, Cell::plain);
        if self.dry_run {
            page.line(Cell::strong("dry run: nothing was changed"));
        }
    }
}

fn draw_restored(it: &Restored, as_of: &'static str, size: &'static str, page: &mut Page) {
    let facts = [
        (as_of, Cell::strong(format_time(it.as_of_ms))),
        ("from", Cell::plain(it.backups.join(", "))),
        ("topics", Cell::plain(it.topics)),
        ("partitions", Cell::plain(it.partitions)),
        (size, Cell::plain(human_bytes(it.bytes))),
        ("groups", Cell::plain(it.groups)),
        ("ACLs", Cell::plain(it.rules)),
        ("quotas", Cell::plain(it.quotas)),
        ("users", Cell::plain(it.users)),
    ];
    let fingerprint = it.fingerprint.iter().map(|it| ("fingerprint", Cell::strong(it)));
    page.fields(facts.into_iter().chain(fingerprint));
}
