//! A writer wants values for rows of one partition: he says so there, and asks all others.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};
use storage::journal::GroupId;

use super::{At, Rank, Seen, Sought};
use crate::commit::Put;
use crate::holds::Hold;
use crate::spread::Blob;
use crate::unique::{Encoded, Rule};
use crate::{Table, Write};

/// That a writer wants values.
pub(super) struct Intent {
    pub(super) rank: Rank,
    /// Over when he does not any more.
    pub(super) hold: Arc<Hold>,
}

/// The intents by one rule. Several writers of a partition can want the same: its gate decides among them.
#[derive(Default)]
pub(in crate::unique) struct Intents(HashMap<Vec<u8>, Vec<Arc<Intent>>>);

impl Intents {
    pub(super) fn of(&self, value: &[u8]) -> &[Arc<Intent>] {
        self.0.get(value).map_or(&[], Vec::as_slice)
    }

    fn enter(&mut self, value: &[u8], intent: &Arc<Intent>) {
        self.0.entry(value.to_vec()).or_default().push(intent.clone());
    }

    fn leave(&mut self, value: &[u8], intent: &Arc<Intent>) {
        if let Some(intents) = self.0.get_mut(value) {
            intents.retain(|other| !Arc::ptr_eq(other, intent));
            if intents.is_empty() {
                self.0.remove(value);
            }
        }
    }
}

/// An intent, which ends with this, and what the other partitions have said. It must not be kept while anything else is waited for.
pub(crate) struct Cleared {
    intent: Arc<Intent>,
    office: i64,
    /// The values of each rule, in their order.
    values: Vec<(Arc<Rule>, Vec<Bytes>)>,
    /// Those that rows of other partitions have.
    taken: HashSet<At>,
}

impl Cleared {
    fn sought(&self) -> Sought {
        let of_rule = |(rule, values): &(Arc<Rule>, Vec<Bytes>)| {
            (rule.name.to_string(), values.iter().cloned().map(Blob).collect())
        };
        Sought(self.values.iter().map(of_rule).collect())
    }

    fn place_of(&self, rule: &Arc<Rule>, value: &[u8]) -> Option<At> {
        let place = self.values.iter().position(|(own, _)| Arc::ptr_eq(own, rule))?;
        let found = self.values[place].1.binary_search_by(|own| own[..].cmp(value));
        Some((place, found.ok()?))
    }
}

impl Drop for Cleared {
    fn drop(&mut self) {
        for (rule, values) in &self.values {
            let intents = &mut rule.claims.lock().intents;
            values.iter().for_each(|value| intents.leave(value, &self.intent));
        }
        self.intent.hold.is_over();
    }
}

impl Encoded {
    /// Whether another partition has said that one of its rows has a value.
    pub(in crate::unique) fn is_taken_elsewhere(&self, rule: &Arc<Rule>, value: &[u8]) -> bool {
        let is_taken = |cleared: &Cleared| {
            cleared
                .place_of(rule, value)
                .is_some_and(|at| cleared.taken.contains(&at))
        };
        self.cleared.as_deref().is_some_and(is_taken)
    }
}

/// Why not all partitions are heard.
enum Stop {
    GivesWay,
    Failed(Error),
}

impl Table {
    /// Asks the other partitions for the unique values of rows that are about to be written, where there is anything to ask.
    pub(crate) async fn clear(&self, writes: &[Write]) -> Result<Option<Arc<Cleared>>> {
        match self.is_wide() && self.has_unique() {
            // Apart, so that it takes no room in other writes.
            true => Box::pin(self.clear_all(writes)).await,
            false => Ok(None),
        }
    }

    /// Whether they were asked for all that these rows do not have already. Only under the gate.
    pub(crate) fn is_cleared<'k>(&self, encoded: &Encoded, keys: impl Iterator<Item = Option<&'k Bytes>>) -> bool {
        if !self.is_wide() {
            return true;
        }
        let cleared = encoded.cleared.as_ref().filter(|it| it.office == self.office());
        let was_asked = |rule: &Arc<Rule>, value: &[u8]| cleared.is_some_and(|it| it.place_of(rule, value).is_some());
        let mut is_cleared = true;
        self.each_value(encoded, keys, |place, key, value| {
            let rule = &encoded.rules[place];
            is_cleared &= was_asked(rule, value) || self.has_value(rule, key, value);
        });
        is_cleared
    }

    async fn clear_all(&self, writes: &[Write]) -> Result<Option<Arc<Cleared>>> {
        let rank = Rank(self.node.clock().wall_ms(), self.partition.id.partition);
        let encoded = self.uniques.encode(Write::values(writes));
        loop {
            let mut cleared = match self.announce(&encoded, writes, rank) {
                Ok(Some(cleared)) => cleared,
                Ok(None) => return Ok(None),
                Err(put) => {
                    self.wait_out(put).await?;
                    continue;
                }
            };
            let sought = cleared.sought();
            if let Some(taken) = self.ask_others(&sought, Some(rank)).await? {
                cleared.taken = taken;
                return Ok(Some(Arc::new(cleared)));
            }
            // Until the others are done he is in nobody's way.
            drop(cleared);
            self.ask_others(&sought, None).await?;
        }
    }

    /// Makes the intent, unless the rows keep the values that they have.
    fn announce(&self, encoded: &Encoded, writes: &[Write], rank: Rank) -> Result<Option<Cleared>, Put> {
        let _gate = self.gate.lock();
        self.take_office_to_check()?;
        let encoded = self.uniques.current(encoded, Write::values(writes));
        let mut new = vec![BTreeSet::new(); encoded.rules.len()];
        let keys = writes.iter().map(|write| Some(&write.key));
        self.each_value(&encoded, keys, |place, key, value| {
            if !self.has_value(&encoded.rules[place], key, value) {
                new[place].insert(Bytes::copy_from_slice(value));
            }
        });
        let new = encoded
            .rules
            .iter()
            .cloned()
            .zip(new)
            .filter(|(_, new)| !new.is_empty());
        let values: Vec<_> = new.map(|(rule, new)| (rule, Vec::from_iter(new))).collect();
        if values.is_empty() {
            return Ok(None);
        }
        for (rule, values) in &values {
            if let Some(hold) = values.iter().find_map(|value| self.transaction_on(rule, value)) {
                return Err(Put::Behind(hold));
            }
        }
        let hold = Hold::new();
        let intent = Arc::new(Intent { rank, hold });
        for (rule, values) in &values {
            let intents = &mut rule.claims.lock().intents;
            values.iter().for_each(|value| intents.enter(value, &intent));
        }
        Ok(Some(Cleared {
            intent,
            office: self.office(),
            values,
            taken: HashSet::new(),
        }))
    }

    /// Tells of each value that is checked, with the place of its rule and the key of its row.
    fn each_value<'k>(
        &self,
        encoded: &Encoded,
        keys: impl Iterator<Item = Option<&'k Bytes>>,
        mut tell: impl FnMut(usize, &[u8], &[u8]),
    ) {
        for (row, key) in encoded.rows.iter().zip(keys) {
            let Some(key) = key else { continue };
            for (place, values) in row.values.iter().enumerate() {
                if encoded.rules[place].is_checked() {
                    values.iter().for_each(|value| tell(place, key, value));
                }
            }
        }
    }

    /// Whether a row has a value, with all that is appended. Only under the gate.
    fn has_value(&self, rule: &Rule, key: &[u8], value: &[u8]) -> bool {
        let hash = self.keydir.hash(key);
        self.holders(rule, value).iter().any(|holder| holder.hash == hash)
    }

    /// Those of the values that rows of other partitions have. `None`: who has this rank gives way. Who has none waits for everybody.
    pub(super) async fn ask_others(&self, sought: &Sought, rank: Option<Rank>) -> Result<Option<HashSet<At>>> {
        let others = self.partition_ids().filter(|id| *id != self.partition.id);
        let asked = others.map(|id| async move {
            let taken = self.ask_one(id, sought, rank).await;
            taken.map_err(Stop::Failed)?.ok_or(Stop::GivesWay)
        });
        match try_join_all(asked).await {
            Ok(taken) => Ok(Some(taken.into_iter().flatten().collect())),
            Err(Stop::GivesWay) => Ok(None),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    async fn ask_one(&self, id: GroupId, sought: &Sought, rank: Option<Rank>) -> Result<Option<Vec<At>>> {
        if let Some(post) = &self.post {
            return post.spread()?.ask_for_values(id, sought, rank).await;
        }
        let table = self.sibling(id).await?;
        table.built_for(sought).await;
        loop {
            match table.look_for(sought).await? {
                (Seen::Taken(taken), _) => return Ok(Some(taken)),
                (Seen::Wanted(by), _) if by < rank => return Ok(None),
                (Seen::Wanted(_), hold) => hold.expect("who wants a value has a hold").over().await?,
            }
        }
    }
}
