//! Identifies table snapshots by file name: `TABLE-20261231T235959.999Z.parquet`.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
const EXTENSION: &str = ".parquet";

/// A snapshot's table and time, as encoded in its file name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Snapshot {
    /// When it was taken, in milliseconds since 1970.
    pub taken_ms: i64,
    pub table: String,
}

impl Snapshot {
    /// Parses a file name. Returns `None` if it is not a snapshot's.
    pub fn of_name(name: &str) -> Option<Self> {
        let (table, time) = name.strip_suffix(EXTENSION)?.rsplit_once('-')?;
        let time = Offset::UTC
            .to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?)
            .ok()?;
        let snapshot = Snapshot {
            taken_ms: time.as_millisecond(),
            table: table.to_owned(),
        };
        (snapshot.name() == name).then_some(snapshot)
    }

    /// The snapshot's file name.
    pub fn name(&self) -> String {
        let time = Timestamp::from_millisecond(self.taken_ms).unwrap_or_default();
        format!("{}-{}{EXTENSION}", self.table, time.strftime(TIME_FORMAT))
    }

    /// Returns the table's snapshots to delete after this one is complete, so that `keep` remain. Never includes this
    /// one, even if the clock went backwards.
    pub fn replaces(&self, mut all: Vec<Snapshot>, keep: usize) -> Vec<Snapshot> {
        all.retain(|other| other.table == self.table && other != self);
        all.sort();
        all.truncate((all.len() + 1).saturating_sub(keep));
        all
    }
}

/// Why no snapshot could be selected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoSnapshot {
    /// There are no snapshots.
    #[error("no snapshot found: create one with `weir kv snapshot TABLE PLACE`")]
    None,
    /// Snapshots exist only for these other tables.
    #[error("found snapshots of {}: choose one of these tables with --of", .0.join(", "))]
    OfOthers(Vec<String>),
    /// All snapshots are newer than requested. Holds the oldest.
    #[error("no snapshot was taken at or before --until: the oldest is {}", .0.name())]
    TooNew(Snapshot),
}

/// Returns the newest snapshot taken at or before `until_ms`. The table is `source` if given, or else the only table
/// that has snapshots, or else `target`, the table being restored.
pub fn newest(
    mut all: Vec<Snapshot>,
    source: Option<&str>,
    target: &str,
    until_ms: i64,
) -> Result<Snapshot, NoSnapshot> {
    let mut tables: Vec<_> = all.iter().map(|snapshot| snapshot.table.clone()).collect();
    tables.sort();
    tables.dedup();
    let table = match (source, &tables[..]) {
        (_, []) => return Err(NoSnapshot::None),
        (Some(table), _) => table,
        (None, [only]) => only.as_str(),
        (None, _) => target,
    };
    all.retain(|snapshot| snapshot.table == table);
    let oldest = all.iter().min().cloned().ok_or(NoSnapshot::OfOthers(tables))?;
    let in_time = all.into_iter().filter(|snapshot| snapshot.taken_ms <= until_ms);
    in_time.max().ok_or(NoSnapshot::TooNew(oldest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snap(table: &str, taken_ms: i64) -> Snapshot {
        let table = table.to_owned();
        Snapshot { taken_ms, table }
    }

    #[test]
    fn parses_only_exact_snapshot_file_names() {
        let snapshot = snap("my-users", 1_700_000_000_120);
        assert_eq!(snapshot.name(), "my-users-20231114T221320.120Z.parquet");
        assert_eq!(Snapshot::of_name(&snapshot.name()), Some(snapshot));
        assert_eq!(Snapshot::of_name(&snap("t", 1000).name()), Some(snap("t", 1000)));
        for name in [
            "users.parquet",
            "users-2023.parquet",
            "u-20231114T221320Z.parquet",
            "u-20231114T221320.120Z.csv",
        ] {
            assert_eq!(Snapshot::of_name(name), None, "{name}");
        }
    }

    #[test]
    fn retention_deletes_oldest_of_same_table_but_never_new_one() {
        let all = vec![snap("a", 3), snap("a", 1), snap("b", 0), snap("a", 2), snap("a", 9)];
        assert_eq!(snap("a", 9).replaces(all.clone(), 2), [snap("a", 1), snap("a", 2)]);
        assert_eq!(snap("a", 9).replaces(all.clone(), 4), []);
        assert_eq!(
            snap("a", 1).replaces(all, 1),
            [snap("a", 2), snap("a", 3), snap("a", 9)]
        );
    }

    #[test]
    fn selects_newest_snapshot_if_table_is_unambiguous() {
        let both = || vec![snap("a", 3), snap("b", 7), snap("a", 5)];
        assert_eq!(newest(both(), None, "a", 9), Ok(snap("a", 5)));
        assert_eq!(newest(both(), Some("a"), "b", 4), Ok(snap("a", 3)));
        assert_eq!(newest(both(), Some("a"), "b", 2), Err(NoSnapshot::TooNew(snap("a", 3))));
        assert!(matches!(newest(both(), None, "c", 9), Err(NoSnapshot::OfOthers(tables)) if tables == ["a", "b"]));
        assert_eq!(newest(vec![snap("a", 3)], None, "c", 9), Ok(snap("a", 3)));
        assert_eq!(newest(Vec::new(), None, "c", 9), Err(NoSnapshot::None));
    }
}
