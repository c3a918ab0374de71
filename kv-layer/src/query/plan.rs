//! How a search runs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::{Mutex, PoisonError};

use model::{Condition, Error, FieldPath, Find, Index, Lookup, Order, Result, SearchTerms};

use super::filter::Candidates;
use super::full_text::TextPlan;
use crate::store::{UniqueState, checksum};
use crate::topic::{Rows, Topic};

const LOG_TARGET: &str = "tables::find::plan";

/// The largest table that is searched row by row unless the search says `scan`.
pub(super) const MAX_ROWS: u64 = 100_000;
/// From so many rows on the log names the fields that an index is missing for, so that nobody meets the limit unwarned.
const MANY_ROWS: u64 = 10_000;
/// It does so for so many tables and sets of fields: whoever searches can name any.
const MAX_SAID: usize = 1_000;

/// The access path of a query: where its candidate rows come from.
pub(super) enum Plan {
    /// There is one at most, of a known key.
    Key(Vec<u8>),
    /// An index names them.
    Index(Index, Lookup),
    /// An index has them in the order that is wanted.
    InOrder(IndexOrder),
    /// Text indexes name them.
    Words(TextPlan),
    /// By their keys, in order.
    Keys,
    /// All, as they come.
    All,
}

/// An index that returns rows in the requested order.
pub(super) struct IndexOrder {
    pub(super) index: Index,
    pub(super) lookup: Lookup,
    pub(super) descending: bool,
}

impl IndexOrder {
    /// Where only the first rows of an order are wanted, and no index names fewer that may be meant.
    fn choose(find: &Find, topic: &Topic, named: Option<&(Index, Lookup)>) -> Option<Self> {
        find.limit?;
        let first = find.order.first()?;
        let in_key = find.in_key.paths();
        let indexes = topic.indexes().into_iter();
        let indexes = indexes.filter(|index| !index.fields().iter().any(|field| in_key.contains(field)));
        let in_order = indexes.filter_map(|index| {
            let lookup = index.lookup_in_order(&find.condition, &first.field)?;
            Some((index, lookup))
        });
        // Of equal ones the one with the fewest fields.
        let rank = |(index, lookup): &(Index, Lookup)| (lookup.known, lookup.fields, Reverse(index.fields().len()));
        let (index, lookup) = in_order.max_by_key(rank)?;
        let names_fewer = |(index, named): &(Index, Lookup)| {
            index.names_one(&find.condition) || (named.known, named.fields) > (lookup.known, lookup.fields)
        };
        (!named.is_some_and(names_fewer)).then_some(IndexOrder {
            index,
            lookup,
            descending: first.descending,
        })
    }
}

impl Plan {
    /// `is_page`: the rows are wanted in an order.
    pub(super) fn choose(find: &Find, topic: &Topic, is_page: bool) -> Self {
        if let Some(key) = &find.key {
            return Plan::Key(key.clone());
        }
        let named = topic.lookup(&find.condition, find.in_key.paths());
        let names_one = named
            .as_ref()
            .is_some_and(|(index, _)| index.names_one(&find.condition));
        if !names_one && let Some(words) = TextPlan::choose(find, topic) {
            return Plan::Words(words);
        }
        if is_page && let Some(in_order) = IndexOrder::choose(find, topic, named.as_ref()) {
            return Plan::InOrder(in_order);
        }
        match named {
            Some((index, lookup)) => Plan::Index(index, lookup),
            // Who wants all rows has them sorted when they are read.
            None if !find.prefix.is_empty() || (is_page && is_by_keys(find) && is_part(find)) => Plan::Keys,
            None => Plan::All,
        }
    }

    /// Whether the rows come in the order of a page without one.
    pub(super) fn is_in_order(&self, find: &Find) -> bool {
        matches!(self, Plan::Keys) && is_by_keys(find)
    }

    pub(super) async fn candidates(&self, find: &Find, topic: &Topic) -> Result<Candidates> {
        let rows = match self {
            Plan::Key(key) if !topic.covers(key)? => Ok(Rows::of(None)),
            Plan::Key(key) => Ok(Rows::of(topic.get(key).await?)),
            Plan::Index(index, lookup) | Plan::InOrder(IndexOrder { index, lookup, .. }) => {
                topic.search(index, lookup).await
            }
            Plan::Keys => {
                // With an order the place says nothing about the key.
                let behind = find.after.as_ref().filter(|_| is_by_keys(find));
                let behind = behind.map(|after| after.place(&[])).transpose()?;
                topic.walk(&find.prefix, behind.map(|(_, key)| key)).await
            }
            Plan::Words(words) => words.rows(topic).await,
            Plan::All => {
                let stops_at_limit = find.condition == Condition::All && find.order.is_empty() && find.after.is_none();
                let needed = find.limit.filter(|_| stops_at_limit).unwrap_or(usize::MAX);
                if let Some(blocks) = topic.blocks(needed).await? {
                    return Ok(Candidates::Blocks(blocks));
                }
                topic.scan_for(needed).await
            }
        };
        rows.map(Candidates::Rows)
    }

    /// Whether the query may read all rows where an index could help.
    pub(super) fn is_limited_by_size(&self, find: &Find) -> bool {
        // Who names the beginning of the keys has narrowed it himself.
        let is_narrow = match self {
            Plan::Key(_) | Plan::Index(..) | Plan::Words(_) => true,
            // Where it knows nothing of the condition it may find the first row that meets it late.
            Plan::InOrder(in_order) => in_order.lookup.fields > 0 || find.condition == Condition::All,
            Plan::Keys | Plan::All => false,
        };
        !is_narrow && find.prefix.is_empty() && asks(find)
    }

    /// Refuses to read all rows of a large table, unless the search allows it.
    pub(super) async fn check_size(&self, find: &Find, topic: &Topic) -> Result<()> {
        if !self.is_limited_by_size(find) {
            return Ok(());
        }
        let rows = topic.table_rows().await?;
        let mut helpful = helpful_index(&find.condition, find.in_key.paths());
        helpful.retain(|_| topic.past().is_none());
        if rows > MAX_ROWS && !find.scan {
            return Err(Error::NeedsIndex {
                topic: topic.name().to_owned(),
                fields: helpful,
            });
        }
        if rows >= MANY_ROWS && !find.scan {
            warn_once(topic.name(), &helpful.join("+"));
        }
        Ok(())
    }
}

/// Whether a page has its rows in the order of their keys.
fn is_by_keys(find: &Find) -> bool {
    find.order.is_empty() && !find.is_ranked()
}

/// Whether not all rows are wanted of those that there are.
fn is_part(find: &Find) -> bool {
    find.limit.is_some() || find.after.is_some() || find.most_bytes < usize::MAX
}

/// Who asks for all rows as they come, or for those with a prefix, is given them: no index could help.
fn asks(find: &Find) -> bool {
    find.condition != Condition::All || !find.order.is_empty()
}

/// The fields of the index that would serve a condition best: those whose value is known first, then one with a range. None
/// where no index serves it.
fn helpful_index(condition: &Condition, in_key: &[FieldPath]) -> Vec<String> {
    let sought = SearchTerms::all(condition).into_iter().map(|sought| sought.field);
    if let Some(index) = TextPlan::missing(condition, sought.filter(|field| !in_key.contains(field)).collect()) {
        return vec![index];
    }
    let mut fields = condition.fields();
    fields.retain(|field| !in_key.contains(field));
    let lookup = |field: &&model::FieldPath| Index::over([(*field).clone()]).lookup(condition);
    let (known, ranged): (Vec<_>, Vec<_>) = fields
        .into_iter()
        .filter_map(|field| Some((field, lookup(&field)?)))
        .partition(|(_, lookup)| lookup.known > 0);
    let names = known.into_iter().chain(ranged.into_iter().take(1));
    names.map(|(field, _)| field.to_string()).collect()
}

/// Checksums of the warnings that were logged.
struct Warned(BTreeSet<u64>);

impl Warned {
    /// Whether this is to be said: once, and not where so much was said already.
    fn is_new(&mut self, topic: &str, fields: &str) -> bool {
        self.0.len() < MAX_SAID && self.0.insert(checksum(format!("{topic} {fields}").as_bytes()))
    }
}

/// Says once for each table and set of fields that an index is missing.
fn warn_once(topic: &str, fields: &str) {
    static SAID: Mutex<Warned> = Mutex::new(Warned(BTreeSet::new()));
    let mut said = SAID.lock().unwrap_or_else(PoisonError::into_inner);
    if !fields.is_empty() && said.is_new(topic, fields) {
        tracing::warn!(target: LOG_TARGET,
            topic,
            fields,
            "query scans the whole table; add an index, or it will fail above {MAX_ROWS} rows"
        );
    }
}

/// How an index stands, if something is still missing.
fn state(topic: &Topic, index: &Index) -> String {
    let name = index.clone().plain().to_string();
    if let Some(percent) = topic.building().get(&name) {
        return format!(" (building {percent} %)");
    }
    let states = topic.unique_states().into_iter().filter(|_| index.is_unique());
    let state = states.filter(|(of, state)| **of == name && *state != UniqueState::Ready);
    state.map(|(_, state)| format!(" ({state})")).collect()
}

/// What will run, in two lines.
pub(super) async fn explain(find: &Find, topic: &Topic, is_page: bool) -> Result<String> {
    let rows = topic.table_rows().await?;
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
    let way = Plan::choose(find, topic, is_page || find.after.is_some() || !find.order.is_empty());
    let refused = match way.check_size(find, topic).await {
        Err(Error::NeedsIndex { .. }) => format!("; rejected without scan: more than {MAX_ROWS} rows"),
        _ => String::new(),
    };
    let looked_up = |index: &Index, lookup: &Lookup| {
        let fields = index.fields()[..lookup.fields].iter().map(ToString::to_string);
        fields.collect::<Vec<_>>().join(" and ")
    };
    text += &match (way, find.limit.filter(|_| is_by_keys(find))) {
        (Plan::Key(_), _) => "\nreads the row of its key".to_owned(),
        (Plan::Index(index, lookup), _) => {
            let fields = looked_up(&index, &lookup);
            format!("\nindex {index}{}: looks up {fields}{sorts}", state(topic, &index))
        }
        (Plan::InOrder(IndexOrder { index, lookup, .. }), _) => {
            let fields = looked_up(&index, &lookup);
            let known = match fields.is_empty() {
                true => String::new(),
                false => format!("looks up {fields}, and "),
            };
            format!(
                "\nindex {index}{}: {known}reads the first rows by {}{refused}",
                state(topic, &index),
                find.order[0]
            )
        }
        (Plan::Words(words), _) => {
            let indexes = words.indexes().into_iter();
            let indexes: Vec<_> = indexes.map(|index| format!("{index}{}", state(topic, index))).collect();
            format!("\nindex {}: looks up the words{sorts}", indexes.join(" and "))
        }
        (Plan::Keys, _) => format!("\nno index: reads rows in the order of their keys{sorts}{refused}"),
        (Plan::All, Some(limit)) => {
            format!("\nno index: reads up to {rows} rows, until it has found {limit}{refused}")
        }
        (Plan::All, None) => format!("\nno index: reads all {rows} rows{sorts}{refused}"),
    };
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_remembered_of_searches_has_a_bound() {
        let mut said = Warned(BTreeSet::new());
        assert!(said.is_new("users", "city") && !said.is_new("users", "city"));
        let new = (0..5_000).filter(|field| said.is_new("users", &field.to_string()));
        assert_eq!((new.count(), said.0.len()), (MAX_SAID - 1, MAX_SAID));
    }

    #[test]
    fn only_indexes_that_help_are_advised() {
        let helpful = |condition: &str| helpful_index(&condition.parse().unwrap(), &[FieldPath::named("id")]).join("+");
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
