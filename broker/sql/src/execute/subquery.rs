//! Runs subqueries, and caches their results.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use datafusion::execution::memory_pool::MemoryReservation;
use parking_lot::Mutex;
use values::Value;

use super::batch::Batch;
use super::inline::Interpreter;
use super::{Runtime, arrays};
use crate::tree::{Decorrelated, InterpretedPlan, Kind, Mode, Relation, Scalar, Subquery};
use crate::{Error, Fault, Result};

/// Limits the results that one subquery caches by parameter values.
const MAX_CACHED_BYTES: usize = 4 << 20;
/// The overhead of a hash table entry, excluding its key and rows.
const ENTRY_OVERHEAD_BYTES: usize = 64;
/// After this many runs for some keys, a decorrelated subquery runs for all keys.
const MAX_PARTIAL_RUNS: usize = 16;

type RowsByKey = HashMap<Vec<u8>, Vec<Value>>;

#[derive(Default)]
pub(crate) struct SubqueryResults {
    /// The result of an uncorrelated subquery, or the result for a key that matches no rows.
    default: OnceLock<(Value, MemoryReservation)>,
    by_key: OnceLock<(RowsByKey, MemoryReservation)>,
    partial_runs: Mutex<Vec<PartialRun>>,
    partial_runs_ended: OnceLock<()>,
    keyed_failed: OnceLock<()>,
    inline_failed: OnceLock<()>,
    /// Cached results by encoded parameter values, and their total size in bytes.
    by_parameters: Mutex<(HashMap<Vec<u8>, Value>, usize)>,
}

/// The rows of a decorrelated subquery for some values of one key.
struct PartialRun {
    /// The key's position.
    key: usize,
    /// The sort keys of the values, in ascending order.
    values: Vec<Vec<u8>>,
    rows: RowsByKey,
    _memory: MemoryReservation,
}

impl PartialRun {
    fn covers(&self, value: &Vec<u8>) -> bool {
        self.values.binary_search(value).is_ok()
    }
}

impl Subquery {
    /// Runs a decorrelated subquery for just the keys of a batch, if an index serves them and the query has needed few so far.
    pub(super) fn prefetch(&self, operands: &[Scalar], batch: &Batch<'_>) -> Result<()> {
        let ended = &self.results.partial_runs_ended;
        let Some(keyed) = self.keyed.as_ref().filter(|_| ended.get().is_none()) else {
            return Ok(());
        };
        match self.run_partially(keyed, &operands[self.parameters.len()..], batch) {
            Ok(false) => _ = ended.set(()),
            Err(error) if !fall_back_on_error(&error, ended) => return Err(error),
            Ok(true) | Err(_) => {}
        }
        Ok(())
    }

    /// Returns false if the subquery should run for all keys instead.
    fn run_partially(&self, keyed: &Decorrelated, keys: &[Scalar], batch: &Batch<'_>) -> Result<bool> {
        let Some((at, max_values)) = keyed.indexed_key().filter(|(at, _)| keys[*at].cannot_fail()) else {
            return Ok(false);
        };
        let (column, runs) = (keyed.keys[at], self.results.partial_runs.lock());
        let (mut wanted, memory) = (BTreeMap::new(), batch.runtime.reservation());
        let known: usize = runs.iter().map(|run| run.values.len()).sum();
        for row in 0..batch.rows {
            let value = batch.interpret_row(&keys[at], row)?;
            let key = values::key(column.of, &value);
            if wanted.contains_key(&key) || runs.iter().any(|run| run.covers(&key)) {
                continue;
            } else if known + wanted.len() >= max_values || runs.len() >= MAX_PARTIAL_RUNS {
                return Ok(false);
            }
            memory.try_grow(key.len() + value.size())?;
            wanted.insert(key, value);
        }
        drop(runs);
        if !wanted.is_empty() {
            let (values, mut list): (_, Vec<_>) = wanted.into_iter().unzip();
            list.retain(|value| !value.is_null());
            let condition = match list.is_empty() {
                true => Scalar::boolean(false),
                false => {
                    let list = Scalar::constant(column.of.array().expect("an indexed type has arrays"), list);
                    Scalar::predicate(Kind::In(None), [column.to_scalar(), list])
                }
            };
            let (rows, row_memory) =
                self.run_decorrelated(keyed, &keyed.relation.clone().filter(condition), batch.runtime)?;
            memory.grow(row_memory.free());
            self.results.partial_runs.lock().push(PartialRun {
                key: at,
                values,
                rows,
                _memory: memory,
            });
        }
        Ok(true)
    }

    /// The rows of the decorrelated form for these keys, or `None` if that form is not usable.
    fn rows_for_keys(&self, keys: &[Value], runtime: &Arc<Runtime>) -> Result<Option<Vec<Value>>> {
        let SubqueryResults {
            by_key,
            keyed_failed,
            partial_runs,
            ..
        } = &self.results;
        let Some(keyed) = self.keyed.as_ref().filter(|_| keyed_failed.get().is_none()) else {
            return Ok(None);
        };
        let key = values::row_key(keyed.keys.iter().map(|column| column.of), keys);
        let find = |rows: &RowsByKey| Some(rows.get(&key).cloned().unwrap_or_default());
        let covers = |run: &&PartialRun| run.covers(&values::key(keyed.keys[run.key].of, &keys[run.key]));
        if by_key.get().is_none()
            && let Some(run) = partial_runs.lock().iter().find(covers)
        {
            return Ok(find(&run.rows));
        }
        let run_for_all = || {
            partial_runs.lock().clear();
            self.run_decorrelated(keyed, &keyed.relation, runtime)
        };
        match get_or_try_init(by_key, run_for_all) {
            Err(error) if fall_back_on_error(&error, keyed_failed) => Ok(None),
            result => Ok(find(&result?.0)),
        }
    }

    /// Whether the subquery is uncorrelated, and has already run.
    pub(super) fn has_constant_result(&self) -> bool {
        self.parameters.is_empty() && self.results.default.get().is_some()
    }

    pub(super) fn result(&self, operands: &[Value], runtime: &Arc<Runtime>) -> Result<Cow<'_, Value>> {
        let (operands, keys) = operands.split_at(self.parameters.len());
        let has_no_rows = match self.rows_for_keys(keys, runtime)? {
            Some(rows) if !rows.is_empty() => return self.rows_to_result(rows).map(Cow::Owned),
            rows => rows.is_some(),
        };
        if has_no_rows || operands.is_empty() {
            let nulls = vec![Value::Null; operands.len()];
            return Ok(Cow::Borrowed(
                &get_or_try_init(&self.results.default, || self.run(&nulls, None, runtime))?.0,
            ));
        }
        let mut key = Vec::new();
        operands.iter().for_each(|value| arrays::encode(value, &mut key));
        if let Some(value) = self.results.by_parameters.lock().0.get(&key) {
            return Ok(Cow::Owned(value.clone()));
        }
        let inline = self
            .inline
            .as_ref()
            .filter(|_| self.results.inline_failed.get().is_none());
        let (value, _) = match self.run(operands, inline, runtime) {
            Err(error) if inline.is_some() && fall_back_on_error(&error, &self.results.inline_failed) => {
                self.run(operands, None, runtime)?
            }
            result => result?,
        };
        let (cached, bytes) = &mut *self.results.by_parameters.lock();
        *bytes += ENTRY_OVERHEAD_BYTES + key.len() + value.size();
        if *bytes <= MAX_CACHED_BYTES && !self.is_volatile {
            cached.insert(key, value.clone());
        }
        Ok(Cow::Owned(value))
    }

    fn run(
        &self,
        parameters: &[Value],
        inline: Option<&InterpretedPlan>,
        runtime: &Arc<Runtime>,
    ) -> Result<(Value, MemoryReservation)> {
        let parameters = Arc::new(
            self.parameters
                .iter()
                .copied()
                .zip(parameters.iter().cloned())
                .collect(),
        );
        let (mut rows, memory) = (Vec::new(), runtime.reservation());
        let mut add = |row| {
            let row = self.row_to_value(row);
            // Reserve twice the size, because `IN` also keeps each element's key.
            memory.try_grow(2 * row.size())?;
            rows.push(row);
            Ok(rows.len() < self.rows_needed())
        };
        match inline {
            Some(inline) => {
                _ = Interpreter {
                    runtime,
                    parameters: &parameters,
                    scanned: &[],
                }
                .run(inline, &mut |row| add(row.to_vec()))?
            }
            None => runtime.for_each_row(&self.relation, parameters, add)?,
        }
        Ok((self.rows_to_result(rows)?, memory))
    }

    fn run_decorrelated(
        &self,
        keyed: &Decorrelated,
        relation: &Relation,
        runtime: &Arc<Runtime>,
    ) -> Result<(RowsByKey, MemoryReservation)> {
        let (mut groups, memory) = (HashMap::<_, Vec<_>>::new(), runtime.reservation());
        let width = self.relation.columns.len();
        assert_eq!(
            keyed.relation.columns[width..],
            keyed.keys,
            "the keys follow the subquery's columns"
        );
        runtime.for_each_row(relation, Arc::default(), |mut row| {
            let values = row.split_off(width);
            if values.iter().any(Value::is_null) {
                return Ok(true);
            }
            let key = values::row_key(keyed.keys.iter().map(|column| column.of), &values);
            let key_bytes = ENTRY_OVERHEAD_BYTES + key.len();
            let rows = groups.entry(key).or_insert_with(|| Vec::with_capacity(1));
            if rows.len() < keyed.limit.min(self.rows_needed()) {
                let row = self.row_to_value(row);
                memory.try_grow(row.size() + if rows.is_empty() { key_bytes } else { 0 })?;
                rows.push(row);
            }
            Ok(true)
        })?;
        Ok((groups, memory))
    }

    fn rows_needed(&self) -> usize {
        match self.mode {
            Mode::Exists => 1,
            Mode::Scalar => 2,
            Mode::Array | Mode::Rows => usize::MAX,
        }
    }

    fn row_to_value(&self, mut row: Vec<Value>) -> Value {
        match self.mode {
            Mode::Exists => Value::Null,
            Mode::Scalar | Mode::Array => row.swap_remove(0),
            Mode::Rows => Value::Array(row),
        }
    }

    fn rows_to_result(&self, mut rows: Vec<Value>) -> Result<Value> {
        match self.mode {
            Mode::Exists => Ok(Value::Bool(!rows.is_empty())),
            Mode::Scalar if rows.len() > 1 => Err(Fault::Data.with_code(
                "21000",
                "more than one row returned by a subquery used as an expression",
            )),
            Mode::Scalar => Ok(rows.pop().unwrap_or_default()),
            Mode::Array | Mode::Rows => Ok(Value::Array(rows)),
        }
    }
}

/// Returns whether the error may come from subquery rows that no outer row needs. If so, sets `has_failed`, which
/// disables the execution strategy that read those rows.
fn fall_back_on_error(error: &Error, has_failed: &OnceLock<()>) -> bool {
    let may_be_spurious = matches!(error.fault, Fault::Data | Fault::Memory);
    if may_be_spurious {
        _ = has_failed.set(());
    }
    may_be_spurious
}

pub(super) fn get_or_try_init<T>(cell: &OnceLock<T>, compute: impl FnOnce() -> Result<T>) -> Result<&T> {
    match cell.get() {
        Some(value) => Ok(value),
        None => compute().map(|value| cell.get_or_init(|| value)),
    }
}
