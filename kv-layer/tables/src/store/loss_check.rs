//! Finds the rows that a change of settings would hide or delete: when a topic becomes a table, or `kv.ttl.ms` is lowered.
//! Also finds the rows that do not fit new `kv.columns`.
//!
//! The caller feeds it the topic's records in log order. It remembers only the keys whose latest record has a problem.

use std::collections::HashSet;
use std::fmt;
use std::hash::{BuildHasher, RandomState};

use model::columns::{self, Audit, Columns};
use model::{KeyPartitioner, expiry_of_header};
use node::metadata::decide::is_table_config;
use node::metadata::image::{Image, Overrides, ResourceType};
use storage::record_batch::Record;

use super::layout::PARTITIONER_SETTING;
use super::{KEY_FORMAT_SETTING, Layout, TTL_SETTING, VALUE_FORMAT_SETTING, VIEW_SETTING, uses_schema};

/// Accepts the loss that the other settings of the same request cause. It is never stored.
pub const ACCEPT_LOSS: &str = "kv.accept.loss";

/// A row counts as deleted by a new TTL if it would expire this soon. A TTL in the wrong unit expires even fresh rows within it.
const TTL_HORIZON_MINUTES: i64 = 10;
/// Keys remembered per kind of problem, at about 10 bytes each.
const MAX_PROBLEM_KEYS: usize = 200_000;
/// The number of rows for which the reason why they do not fit the columns is remembered.
const MAX_UNFIT_EXAMPLES: usize = 16;
/// Producers are assumed to have used another partitioner if it misplaces this many times fewer keys.
const BETTER_PARTITIONER_RATIO: usize = 10;

/// The state of a check.
#[derive(Debug, Clone)]
pub struct LossCheck {
    topic: String,
    partitions: i32,
    /// Has one partition, so that it checks only formats.
    layout: Layout,
    settings: Overrides,
    is_new_table: bool,
    /// A record without its own expiry is lost if its timestamp is in this range.
    ttl_victims: std::ops::RangeInclusive<i64>,
    /// A record is lost if its `expires` header is at most this.
    max_expiry_ms: i64,
    hasher: RandomState,
    /// By position in [`KeyPartitioner::ALL`].
    misplaced: [ProblemKeys; KeyPartitioner::ALL.len()],
    keyless: u64,
    invalid_keys: ProblemKeys,
    invalid_values: ProblemKeys,
    expiring: ProblemKeys,
    past_ttl: ProblemKeys,
    /// What the change adds to the enforced columns.
    columns: Option<Audit>,
    unfit: ProblemKeys,
    /// Descriptions of the first unfit rows, with the hashes of their keys.
    unfit_examples: Vec<(u64, String)>,
}

#[derive(Debug, Clone, Default)]
struct ProblemKeys {
    hashes: HashSet<u64>,
    /// There were more than [`MAX_PROBLEM_KEYS`], so later records can no longer clear the problem.
    has_overflowed: bool,
}

impl LossCheck {
    /// Starts the check for a topic whose overrides become `settings`. `None` if the change cannot lose rows.
    pub fn new(image: &Image, topic: &str, settings: &Overrides, now_ms: i64) -> Option<Self> {
        let partitions = i32::try_from(image.topic(topic)?.partitions.len()).ok()?;
        let current = image.overrides(ResourceType::Topic, topic);
        let ttl_ms = |of: &Overrides| of.get(TTL_SETTING)?.trim().parse::<i64>().ok().filter(|ms| *ms > 0);
        let (old_ttl_ms, new_ttl_ms) = (ttl_ms(current), ttl_ms(settings));
        let is_lowered = new_ttl_ms.is_some_and(|new| old_ttl_ms.is_none_or(|old| new < old));
        let is_new_table = !is_table_config(current);
        let columns = match current.get(columns::SETTING) == settings.get(columns::SETTING) && !is_new_table {
            true => None,
            false => enforced_columns(settings)
                .and_then(|new| Audit::of_change(&enforced_columns(current).unwrap_or_default(), &new)),
        };
        if !is_table_config(settings) || !(is_new_table || is_lowered || columns.is_some()) {
            return None;
        }
        // A table that was disabled to change its format keeps its TTLs, so only rows that have expired meanwhile count.
        let was_table = current.contains_key("kv.enable");
        let horizon_ms = i64::from(is_lowered || !was_table) * TTL_HORIZON_MINUTES * 60_000;
        let first_live_ms = old_ttl_ms
            .filter(|_| !is_new_table)
            .map_or(0, |ms| (now_ms - ms).max(0));
        let new_ttl_ms = new_ttl_ms.filter(|_| is_new_table || is_lowered);
        let last_lost_ms = new_ttl_ms.map_or(-1, |ms| (now_ms + horizon_ms).saturating_sub(ms));
        Some(LossCheck {
            topic: topic.to_owned(),
            partitions,
            layout: Layout::from_settings(settings),
            settings: settings.clone(),
            is_new_table,
            ttl_victims: first_live_ms..=last_lost_ms,
            max_expiry_ms: if was_table { now_ms } else { i64::MAX },
            hasher: RandomState::new(),
            misplaced: Default::default(),
            keyless: 0,
            invalid_keys: ProblemKeys::default(),
            invalid_values: ProblemKeys::default(),
            expiring: ProblemKeys::default(),
            past_ttl: ProblemKeys::default(),
            columns,
            unfit: ProblemKeys::default(),
            unfit_examples: Vec::new(),
        })
    }

    /// Continues a passed check for the records that arrive until the change takes effect. `None` if none of them can be lost. Their
    /// expiry is no loss, because a record that arrives just after the change expires too. `added` is the
    /// [`LossCheck::added_setting`] of the change.
    pub fn into_tail(mut self, added: Option<&(&'static str, String)>) -> Option<Self> {
        let partitioner = added.map_or_else(|| self.layout.key_partitioner().to_string(), |(_, value)| value.clone());
        self.settings.insert(PARTITIONER_SETTING.to_owned(), partitioner);
        self.layout = Layout::from_settings(&self.settings);
        (self.ttl_victims, self.max_expiry_ms) = (i64::MIN..=i64::MIN, i64::MIN);
        (self.is_new_table || self.columns.is_some()).then_some(self)
    }

    pub fn partitions(&self) -> i32 {
        self.partitions
    }

    /// Whether the keys decide the table's partitioner, because the settings name none.
    pub fn chooses_partitioner(&self) -> bool {
        self.is_new_table && self.partitions > 1 && !self.settings.contains_key(PARTITIONER_SETTING)
    }

    /// Adds a record. One that may still be aborted adds problems, but neither corrects nor deletes an earlier record.
    pub fn add(&mut self, partition: i32, record: &Record, is_committed: bool) {
        let Some(key) = record.key.as_deref() else {
            self.keyless += u64::from(self.is_new_table);
            return;
        };
        let (hash, value) = (self.hasher.hash_one((partition, key)), record.value.as_deref());
        let update = |keys: &mut ProblemKeys, has_problem: bool| match has_problem && value.is_some() {
            true => keys.insert(hash),
            false if is_committed => keys.remove(hash),
            false => {}
        };
        let header = record.headers.iter().rfind(|header| header.key == "expires");
        let expiry_ms = header.and_then(|header| expiry_of_header(header.value.as_deref()?));
        let is_past_ttl = expiry_ms.is_none() && self.ttl_victims.contains(&record.timestamp);
        update(&mut self.past_ttl, is_past_ttl);
        if let Some(columns) = &self.columns {
            let row = value.filter(|value| self.layout.is_valid_row(0, key, value));
            let problem = row.and_then(|row| {
                let key = self.layout.keys.shown(record.key.clone()?);
                let problems = columns.problems_of(Some(&key), str::from_utf8(row).ok()?);
                Some(problems.into_iter().next()?.0)
            });
            update(&mut self.unfit, problem.is_some());
            if is_committed {
                self.unfit_examples.retain(|(of, _)| *of != hash);
            }
            if let Some(problem) = problem.filter(|_| self.unfit_examples.len() < MAX_UNFIT_EXAMPLES) {
                let example = format!(", such as record {partition}:{}, where {problem}", record.offset);
                self.unfit_examples.push((hash, example));
            }
        }
        if !self.is_new_table {
            return;
        }
        update(&mut self.expiring, expiry_ms.is_some_and(|ms| ms <= self.max_expiry_ms));
        for (keys, partitioner) in self.misplaced.iter_mut().zip(KeyPartitioner::ALL) {
            update(keys, partitioner.partition(key, self.partitions) != partition);
        }
        let key_fits = self.layout.keys.fits(key);
        update(&mut self.invalid_keys, !key_fits);
        let is_invalid = |value| key_fits && !self.layout.is_valid_row(0, key, value);
        update(&mut self.invalid_values, value.is_some_and(is_invalid));
    }

    /// The setting to add to the change, because the topic's keys were written with another partitioner than the default.
    pub fn added_setting(&self) -> Option<(&'static str, String)> {
        Some((PARTITIONER_SETTING, self.chosen_partitioner()?.to_string()))
    }

    /// Describes what the change would hide or delete, and the remedies. `None` if it loses nothing.
    pub fn loss(&self) -> Option<String> {
        let topic = &self.topic;
        let setting =
            |name: &str, default| format!("{name}={}", self.settings.get(name).map_or(default, |it| it.trim()));
        let mut losses = Vec::from_iter(self.misplacement());
        if self.settings.get("kv.invalid").is_none_or(|it| it.trim() != "skip") {
            let skip = "or kv.invalid=skip to keep them out of the table";
            if self.keyless > 0 {
                let count = self.keyless;
                losses.push(format!(
                    "{count} of the records of {topic} have no key, and a table hides them: use another topic, {skip}"
                ));
            }
            losses.extend(self.invalid_keys.found().map(|count| {
                let format = setting(KEY_FORMAT_SETTING, "bytes");
                format!("{count} of the keys of {topic} do not match {format}, and a table hides them: set kv.key to match, {skip}")
            }));
            losses.extend(self.invalid_values.found().map(|count| {
                let format = setting(VALUE_FORMAT_SETTING, "json");
                format!(
                    "{count} of the records of {topic} have a value that does not match {format}, and a table hides them: set kv.value \
                     to json (objects), schema or bytes, {skip}"
                )
            }));
        }
        if !losses.is_empty() {
            losses.push(format!(
                "after the change, `weir kv skipped {topic}` would list the hidden records"
            ));
        }
        losses.extend(self.expiring.found().map(|count| {
            format!("{count} of the records of {topic} have an `expires` header, and a table deletes them at that time")
        }));
        losses.extend(self.past_ttl.found().map(|count| {
            let ttl = setting(TTL_SETTING, "");
            format!(
                "{ttl} (milliseconds) will delete {count} of the rows of {topic} within {TTL_HORIZON_MINUTES} minutes"
            )
        }));
        losses.extend(self.unfit.found().map(|count| {
            let example = self.unfit_examples.first().map_or("", |(_, example)| example.as_str());
            format!(
                "{count} of the rows of {topic} do not fit kv.columns{example}: correct them, or declare the columns as `lenient (…)`, \
                 after which `weir kv columns {topic} --check` names them"
            )
        }));
        (!losses.is_empty()).then(|| losses.join("; "))
    }

    /// The error message for a change that is refused because of `loss`.
    pub fn refusal(loss: &str) -> String {
        format!("{loss}. To accept that, add {ACCEPT_LOSS}=true to the settings")
    }

    /// Describes a change that was undone because of the `loss` that its tail check found.
    pub fn reverted(loss: &str) -> String {
        format!("the change was undone, because records were written while it was made: {loss}")
    }

    fn misplacement(&self) -> Option<String> {
        let topic = &self.topic;
        let partitioner = self.chosen_partitioner().unwrap_or(self.layout.key_partitioner());
        let count = self.misplaced_by(partitioner).found()?;
        let remedy = match self.better_partitioner(partitioner) {
            Some(better) => format!(
                "they were partitioned the way {} do it, so set {PARTITIONER_SETTING}={better}",
                better.clients()
            ),
            None => format!(
                "no partitioner fits all keys (producers differ or choose partitions themselves, or partitions were added), so query a \
                 view instead, `weir view create {topic}-latest --from {topic}`"
            ),
        };
        Some(format!(
            "with {PARTITIONER_SETTING}={partitioner}, {count} of the keys of {topic} are in the wrong partition, and a table hides \
             them: {remedy}"
        ))
    }

    fn chosen_partitioner(&self) -> Option<KeyPartitioner> {
        self.better_partitioner(self.layout.key_partitioner())
            .filter(|_| self.chooses_partitioner())
    }

    /// The partitioner that the keys were written with, if that is not `current`.
    fn better_partitioner(&self, current: KeyPartitioner) -> Option<KeyPartitioner> {
        let count = |partitioner| self.misplaced_by(partitioner).count();
        let best = KeyPartitioner::ALL.iter().copied().min_by_key(|it| count(*it))?;
        (count(best) * BETTER_PARTITIONER_RATIO < count(current)).then_some(best)
    }

    fn misplaced_by(&self, partitioner: KeyPartitioner) -> &ProblemKeys {
        let position = KeyPartitioner::ALL.iter().position(|it| *it == partitioner);
        &self.misplaced[position.expect("ALL lists every partitioner")]
    }
}

impl ProblemKeys {
    fn insert(&mut self, hash: u64) {
        if self.has_overflowed {
            return;
        }
        self.hashes.insert(hash);
        if self.hashes.len() > MAX_PROBLEM_KEYS {
            (self.hashes, self.has_overflowed) = (HashSet::new(), true);
        }
    }

    fn remove(&mut self, hash: u64) {
        if !self.hashes.is_empty() {
            self.hashes.remove(&hash);
        }
    }

    fn count(&self) -> usize {
        if self.has_overflowed {
            MAX_PROBLEM_KEYS
        } else {
            self.hashes.len()
        }
    }

    fn found(&self) -> Option<&Self> {
        (self.count() > 0).then_some(self)
    }
}

impl fmt::Display for ProblemKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.has_overflowed { "more than " } else { "" };
        write!(f, "{prefix}{}", self.count())
    }
}

/// The columns that a table with these settings enforces. Schemas replace them, and a view cannot reject its source's records.
fn enforced_columns(settings: &Overrides) -> Option<Columns> {
    let columns: Columns = settings.get(columns::SETTING)?.parse().ok()?;
    let checks_rows = is_table_config(settings) && !uses_schema(settings) && !settings.contains_key(VIEW_SETTING);
    (checks_rows && columns.is_enforced()).then_some(columns)
}

/// Removes [`ACCEPT_LOSS`] from the settings of a request, and returns whether it was true.
pub fn take_accept_loss(settings: &mut Overrides) -> bool {
    let value = settings.remove(ACCEPT_LOSS);
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
