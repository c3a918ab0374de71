//! The snapshots in a folder, by their names: `TABLE-20261231T235959.999Z.parquet`.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const TIME: &str = "%Y%m%dT%H%M%S%.3fZ";
const END: &str = ".parquet";

/// A snapshot, as its name tells it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Snapshot {
    /// When it was taken, in milliseconds since 1970.
    pub taken_ms: i64,
    /// Of which table.
    pub table: String,
}

impl Snapshot {
    /// That of a file; nothing for any other file.
    pub fn of_name(name: &str) -> Option<Self> {
        let (table, time) = name.strip_suffix(END)?.rsplit_once('-')?;
        let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()?;
        let snapshot = Snapshot {
            taken_ms: time.as_millisecond(),
            table: table.to_owned(),
        };
        (snapshot.name() == name).then_some(snapshot)
    }

    /// The name of its file.
    pub fn name(&self) -> String {
        let time = Timestamp::from_millisecond(self.taken_ms).unwrap_or_default();
        format!("{}-{}{END}", self.table, time.strftime(TIME))
    }

    /// Those of its table that go, now that it is whole and so many are kept. It stays itself, whatever the clocks have said.
    pub fn replaces(&self, mut all: Vec<Snapshot>, keep: usize) -> Vec<Snapshot> {
        all.retain(|other| other.table == self.table && other != self);
        all.sort();
        all.truncate((all.len() + 1).saturating_sub(keep));
        all
    }
}

/// Why no snapshot is chosen.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoSnapshot {
    /// There is none at all.
    #[error("no snapshot found: create one with `weir kv snapshot TABLE PLACE`")]
    None,
    /// There are some of these tables, and it is not known which is meant.
    #[error("found snapshots of {}: choose one of these tables with --of", .0.join(", "))]
    OfOthers(Vec<String>),
    /// This is the oldest.
    #[error("no snapshot was taken at or before --until: the oldest is {}", .0.name())]
    TooNew(Snapshot),
}

/// The newest one that was not taken after `until_ms`. It is of the table `of`; without one, of the only table that has any, or else of
/// the table that is to be `made`.
pub fn newest(mut all: Vec<Snapshot>, of: Option<&str>, made: &str, until_ms: i64) -> Result<Snapshot, NoSnapshot> {
    let mut tables: Vec<_> = all.iter().map(|snapshot| snapshot.table.clone()).collect();
    tables.sort();
    tables.dedup();
    let table = match (of, &tables[..]) {
        (_, []) => return Err(NoSnapshot::None),
        (Some(table), _) => table,
        (None, [only]) => only.as_str(),
        (None, _) => made,
    };
    all.retain(|snapshot| snapshot.table == table);
    let oldest = all.iter().min().cloned().ok_or(NoSnapshot::OfOthers(tables))?;
    let in_time = all.into_iter().filter(|snapshot| snapshot.taken_ms <= until_ms);
    in_time.max().ok_or(NoSnapshot::TooNew(oldest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(table: &str, taken_ms: i64) -> Snapshot {
        let table = table.to_owned();
        Snapshot { taken_ms, table }
    }

    #[test]
    fn only_names_of_our_own_are_snapshots() {
        let snapshot = of("my-users", 1_700_000_000_120);
        assert_eq!(snapshot.name(), "my-users-20231114T221320.120Z.parquet");
        assert_eq!(Snapshot::of_name(&snapshot.name()), Some(snapshot));
        assert_eq!(Snapshot::of_name(&of("t", 1000).name()), Some(of("t", 1000)));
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
    fn the_oldest_of_the_same_table_go_and_never_the_new_one() {
        let all = vec![of("a", 3), of("a", 1), of("b", 0), of("a", 2), of("a", 9)];
        assert_eq!(of("a", 9).replaces(all.clone(), 2), [of("a", 1), of("a", 2)]);
        assert_eq!(of("a", 9).replaces(all.clone(), 4), []);
        assert_eq!(of("a", 1).replaces(all, 1), [of("a", 2), of("a", 3), of("a", 9)]);
    }

    #[test]
    fn the_newest_is_chosen_where_the_table_is_clear() {
        let both = || vec![of("a", 3), of("b", 7), of("a", 5)];
        assert_eq!(newest(both(), None, "a", 9), Ok(of("a", 5)));
        assert_eq!(newest(both(), Some("a"), "b", 4), Ok(of("a", 3)));
        assert_eq!(newest(both(), Some("a"), "b", 2), Err(NoSnapshot::TooNew(of("a", 3))));
        assert!(matches!(newest(both(), None, "c", 9), Err(NoSnapshot::OfOthers(tables)) if tables == ["a", "b"]));
        assert_eq!(newest(vec![of("a", 3)], None, "c", 9), Ok(of("a", 3)));
        assert_eq!(newest(Vec::new(), None, "c", 9), Err(NoSnapshot::None));
    }
}
