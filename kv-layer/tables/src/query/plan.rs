//! The query planner.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::{Mutex, PoisonError};

use model::{Condition, Error, FieldPath, Find, Index, Lookup, Order, Result, SearchTerms};

use super::filter::Candidates;
use super::full_text::TextPlan;
use crate::store::{UniqueState, checksum};
use crate::topic::{Rows, Topic, is_in_key};

/// The maximum table size for a full scan, unless the query sets `scan`.
pub(super) const MAX_FULL_SCAN_ROWS: u64 = 100_000;
/// From this table size on, a full scan logs the missing index, as an early warning of [`MAX_FULL_SCAN_ROWS`].
const FULL_SCAN_WARN_ROWS: u64 = 10_000;
/// Limits the distinct warnings, because clients can query arbitrary fields.
const MAX_WARNINGS: usize = 1_000;

/// The access path of a query: where its candidate rows come from.
pub(super) enum Plan {
    /// A lookup of one key.
    Key(Vec<u8>),
    /// A range scan of a secondary index.
    Index(Index, Lookup),
    /// A scan of an index that has the requested order.
    InOrder(IndexOrder),
    /// A search of text indexes.
    Text(TextPlan),
    /// A scan in key order.
    KeyOrder,
    /// An unordered full scan.
    FullScan,
}

/// An index that returns rows in the requested order.
pub(super) struct IndexOrder {
    pub(super) index: Index,
    pub(super) lookup: Lookup,
    pub(super) descending: bool,
}

impl IndexOrder {
    /// Chooses an index for an ordered query with a limit, unless `best` is more selective.
    fn choose(find: &Find, topic: &Topic, best: Option<&(Index, Lookup)>) -> Option<Self> {
        find.limit?;
        let first = find.order.first()?;
        let indexes = topic.usable_indexes(find.in_key.paths()).into_iter();
        let in_order = indexes.filter_map(|index| {
            let lookup = index.lookup_in_order(&find.condition, &first.field)?;
            Some((index, lookup))
        });
        // On a tie, prefer the index with the fewest fields.
        let rank = |(index, lookup): &(Index, Lookup)| (lookup.known, lookup.fields, Reverse(index.fields().len()));
        let (index, lookup) = in_order.max_by_key(rank)?;
        let is_more_selective = |(index, best): &(Index, Lookup)| {
            index.is_primary_key()
                || index.names_one(&find.condition)
                || (best.known, best.fields) > (lookup.known, lookup.fields)
        };
        (!best.is_some_and(is_more_selective)).then_some(IndexOrder {
            index,
            lookup,
            descending: first.descending,
        })
    }
}

impl Plan {
    /// With `is_page`, the rows must be returned in order.
    pub(super) fn choose(find: &Find, topic: &Topic, is_page: bool) -> Self {
        if let Some(key) = &find.key {
            return Plan::Key(key.clone());
        }
        let best = topic.best_index(&find.condition, find.in_key.paths());
        let is_unique_lookup = best.as_ref().is_some_and(|(index, _)| index.names_one(&find.condition));
        if !is_unique_lookup && let Some(words) = TextPlan::choose(find, topic) {
            return Plan::Text(words);
        }
        if is_page && let Some(in_order) = IndexOrder::choose(find, topic, best.as_ref()) {
            return Plan::InOrder(in_order);
        }
        match best {
            Some((index, mut lookup)) => {
                if !find.as_stored {
                    lookup.ranges.append(&mut lookup.quoted);
                }
                Plan::Index(index, lookup)
            }
            // A query for all rows needs no key index: they are sorted after the scan.
            None if !find.prefix.is_empty() || (is_page && is_key_ordered(find) && is_paged(find)) => Plan::KeyOrder,
            None => Plan::FullScan,
        }
    }

    /// Whether the plan returns rows in key order, and the query wants that order.
    pub(super) fn is_in_order(&self, find: &Find) -> bool {
        matches!(self, Plan::KeyOrder) && is_key_ordered(find)
    }

    pub(super) async fn candidates(&self, find: &Find, topic: &Topic) -> Result<Candidates> {
        let rows = match self {
            Plan::Key(key) if !topic.covers(key)? => Ok(Rows::of(None)),
            Plan::Key(key) => Ok(Rows::of(topic.get(key).await?)),
            Plan::Index(index, lookup) | Plan::InOrder(IndexOrder { index, lookup, .. }) => {
                topic.search(index, lookup, &find.condition).await
            }
            Plan::KeyOrder => {
                // With an explicit order, the cursor is no lower bound for the keys.
                let behind = find.after.as_ref().filter(|_| is_key_ordered(find));
                let after = behind.map(|after| after.place(&[])).transpose()?;
                topic.walk(&find.prefix, after.map(|(_, key)| key)).await
            }
            Plan::Text(words) => words.rows(topic).await,
            Plan::FullScan => {
                let stops_at_limit = find.condition == Condition::All && find.order.is_empty() && find.after.is_none();
                let needed = find.limit.filter(|_| stops_at_limit).unwrap_or(usize::MAX);
                if let Some(blocks) = topic.scan_row_blocks(needed).await? {
                    return Ok(Candidates::Blocks(blocks));
                }
                topic.scan_for(needed).await
            }
        };
        rows.map(Candidates::Rows)
    }

    /// Whether the query may read all rows where an index could help.
    pub(super) fn is_subject_to_scan_limit(&self, find: &Find) -> bool {
        // A key prefix also counts as narrowing the query.
        let is_narrow = match self {
            Plan::Key(_) | Plan::Index(..) | Plan::Text(_) => true,
            // An index that does not cover the condition may read many rows before the first match.
            Plan::InOrder(in_order) => in_order.lookup.fields > 0 || find.condition == Condition::All,
            Plan::KeyOrder | Plan::FullScan => false,
        };
        !is_narrow && find.prefix.is_empty() && filters_or_sorts(find)
    }

    /// Refuses to read all rows of a large table, unless the search allows it.
    pub(super) async fn check_scan_limit(&self, find: &Find, topic: &Topic) -> Result<()> {
        if !self.is_subject_to_scan_limit(find) {
            return Ok(());
        }
        let rows = topic.table_row_count().await?;
        let mut helpful = suggest_index(&find.condition, find.in_key.paths());
        helpful.retain(|_| topic.past().is_none());
        if rows > MAX_FULL_SCAN_ROWS && !find.scan {
            return Err(Error::NeedsIndex {
                topic: topic.name().to_owned(),
                fields: helpful,
            });
        }
        if rows >= FULL_SCAN_WARN_ROWS && !find.scan {
            warn_missing_index_once(topic.name(), &helpful.join("+"));
        }
        Ok(())
    }
}

fn is_key_ordered(find: &Find) -> bool {
    find.order.is_empty() && !find.is_ranked()
}

/// Whether the query has a limit, a cursor or a size limit.
fn is_paged(find: &Find) -> bool {
    find.limit.is_some() || find.after.is_some() || find.most_bytes < usize::MAX
}

/// Whether the query has a condition or a sort order. Otherwise no index could help it, so a full scan is always
/// allowed.
fn filters_or_sorts(find: &Find) -> bool {
    find.condition != Condition::All || !find.order.is_empty()
}

/// The fields of the best index for a condition: equality fields, then one range field. Empty if none would help.
fn suggest_index(condition: &Condition, in_key: &[FieldPath]) -> Vec<String> {
    let terms = SearchTerms::all(condition).into_iter().map(|terms| terms.field);
    if let Some(index) =
        TextPlan::describe_missing_indexes(condition, terms.filter(|field| !in_key.contains(field)).collect())
    {
        return vec![index];
    }
    let mut fields = condition.fields();
    fields.retain(|field| !is_in_key(field, in_key));
    let lookup = |field: &&model::FieldPath| Index::over([(*field).clone()]).lookup(condition);
    let (known, ranged): (Vec<_>, Vec<_>) = fields
        .into_iter()
        .filter_map(|field| Some((field, lookup(&field)?)))
        .partition(|(_, lookup)| lookup.known > 0);
    let names = known.into_iter().chain(ranged.into_iter().take(1));
    // A field is listed twice if it is tested both by its type and as text.
    let mut seen = BTreeSet::new();
    names
        .map(|(field, _)| field.to_string())
        .filter(|name| seen.insert(name.clone()))
        .collect()
}

/// Checksums of the warnings that were logged.
struct LoggedWarnings(BTreeSet<u64>);

impl LoggedWarnings {
    /// Records a warning and returns whether to log it: each only once, and at most [`MAX_WARNINGS`].
    fn insert_if_new(&mut self, topic: &str, fields: &str) -> bool {
        self.0.len() < MAX_WARNINGS && self.0.insert(checksum(format!("{topic} {fields}").as_bytes()))
    }
}

/// Logs a missing index, once per table and set of fields.
fn warn_missing_index_once(topic: &str, fields: &str) {
    static LOGGED_WARNINGS: Mutex<LoggedWarnings> = Mutex::new(LoggedWarnings(BTreeSet::new()));
    let mut warned = LOGGED_WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    if !fields.is_empty() && warned.insert_if_new(topic, fields) {
        tracing::warn!(
            topic,
            fields,
            "query scans the whole table; add an index, or it will fail above {MAX_FULL_SCAN_ROWS} rows"
        );
    }
}

/// The state of an index that is not ready, as a suffix for [`explain`].
fn index_state_suffix(topic: &Topic, index: &Index) -> String {
    let name = index.clone().plain().to_string();
    if let Some(percent) = topic.index_build_progress().get(&name) {
        return format!(" (building {percent} %)");
    }
    let states = topic.unique_states().into_iter().filter(|_| index.is_unique());
    let state = states.filter(|(of, state)| **of == name && *state != UniqueState::Ready);
    state.map(|(_, state)| format!(" ({state})")).collect()
}

/// Describes the query and its plan in two lines.
pub(super) async fn explain(find: &Find, topic: &Topic, is_page: bool) -> Result<String> {
    let rows = topic.table_row_count().await?;
    let mut text = topic.name().to_owned();
    if find.condition != Condition::All {
        let _ = write!(text, "  where {}", find.condition);
    }
    if !find.order.is_empty() {
        let _ = write!(text, "  order by {}", Order::text(&find.order));
    }
    if let Some(limit) = find.limit {
        let _ = write!(text, "  limit {limit}");
    }
    let sorts = match find.order.is_empty() {
        true if find.is_ranked() => ", and sorts by relevance",
        true => "",
        false => ", and sorts the results",
    };
    let plan = Plan::choose(find, topic, is_page || find.after.is_some() || !find.order.is_empty());
    let refused = match plan.check_scan_limit(find, topic).await {
        Err(Error::NeedsIndex { .. }) => format!("; rejected without scan: more than {MAX_FULL_SCAN_ROWS} rows"),
        _ => String::new(),
    };
    let apply_lookup = |index: &Index, lookup: &Lookup| {
        let fields = index.fields()[..lookup.fields].iter().map(ToString::to_string);
        fields.collect::<Vec<_>>().join(" and ")
    };
    let describe = |index: &Index| format!("{index}{}", index_state_suffix(topic, index));
    text += &match (plan, find.limit.filter(|_| is_key_ordered(find))) {
        (Plan::Key(_), _) => "\nreads the row of its key".to_owned(),
        (Plan::Index(index, lookup), _) => {
            let fields = apply_lookup(&index, &lookup);
            format!("\nindex {}: looks up {fields}{sorts}", describe(&index))
        }
        (Plan::InOrder(IndexOrder { index, lookup, .. }), _) => {
            let fields = apply_lookup(&index, &lookup);
            let known = match fields.is_empty() {
                true => String::new(),
                false => format!("looks up {fields}, and "),
            };
            let (index, order) = (describe(&index), &find.order[0]);
            format!("\nindex {index}: {known}reads the first rows by {order}{refused}")
        }
        (Plan::Text(words), _) => {
            let indexes: Vec<_> = words.indexes().into_iter().map(describe).collect();
            format!("\nindex {}: looks up the words{sorts}", indexes.join(" and "))
        }
        (Plan::KeyOrder, _) => format!("\nno index: reads rows in the order of their keys{sorts}{refused}"),
        (Plan::FullScan, Some(limit)) => {
            format!("\nno index: reads up to {rows} rows, until it has found {limit}{refused}")
        }
        (Plan::FullScan, None) => format!("\nno index: reads all {rows} rows{sorts}{refused}"),
    };
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_warnings_are_bounded() {
        let mut warned = LoggedWarnings(BTreeSet::new());
        assert!(warned.insert_if_new("users", "city") && !warned.insert_if_new("users", "city"));
        let new = (0..5_000).filter(|field| warned.insert_if_new("users", &field.to_string()));
        assert_eq!((new.count(), warned.0.len()), (MAX_WARNINGS - 1, MAX_WARNINGS));
    }

    #[test]
    fn suggests_only_useful_indexes() {
        let helpful = |condition: &str| suggest_index(&condition.parse().unwrap(), &[FieldPath::named("id")]).join("+");
        assert_eq!(helpful("age >= 18 and city = 'Oslo'"), "city+age");
        assert_eq!(
            helpful("age >= 18 and zip > 5 and city = 'Oslo' and tags has 'a'"),
            "city+tags+age"
        );
        assert_eq!(helpful("id starts with 'a' and age > 3"), "age");
        assert_eq!(helpful("a matches 'x' or b matches 'x'"), "a:text and b:text");
        for condition in ["name contains 'a'", "city != 'Oslo'", "a = 1 or b = 2", "not a = 1"] {
            assert_eq!(helpful(condition), "", "{condition}");
        }
    }
}
