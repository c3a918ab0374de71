//! A writer wants values for rows of one partition: he says so there, and asks all others.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};
use storage::journal::GroupId;

use crate::store::{
    Blocked, Clearance, Constraint, Intent, Lock, Priority, UniqueKeys, ValuePosition, ValueQuery, ValueStatus, Write,
};
use crate::table::Table;

/// Why not all partitions are heard.
enum Stop {
    GivesWay,
    Failed(Error),
}

impl Table {
    /// Asks the other partitions for the unique values of rows that are about to be written, where there is anything to ask.
    pub(crate) async fn clear(&self, writes: &[Write]) -> Result<Option<Arc<Clearance>>> {
        match self.is_wide() && self.has_unique() {
            // Apart, so that it takes no room in other writes.
            true => Box::pin(self.clear_all(writes)).await,
            false => Ok(None),
        }
    }

    /// Whether they were asked for all that these rows do not have already. Only under the gate.
    pub(crate) fn is_cleared<'k>(&self, encoded: &UniqueKeys, keys: impl Iterator<Item = Option<&'k Bytes>>) -> bool {
        if !self.is_wide() {
            return true;
        }
        let cleared = encoded
            .cleared
            .as_ref()
            .filter(|it| it.write_epoch == self.write_epoch());
        let was_asked =
            |rule: &Arc<Constraint>, value: &[u8]| cleared.is_some_and(|it| it.place_of(rule, value).is_some());
        let mut is_cleared = true;
        self.each_value(encoded, keys, |place, key, value| {
            let rule = &encoded.rules[place];
            is_cleared &= was_asked(rule, value) || self.has_value(rule, key, value);
        });
        is_cleared
    }

    async fn clear_all(&self, writes: &[Write]) -> Result<Option<Arc<Clearance>>> {
        let rank = Priority(self.node.clock().wall_ms(), self.partition.id.partition);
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
    fn announce(&self, encoded: &UniqueKeys, writes: &[Write], rank: Priority) -> Result<Option<Clearance>, Blocked> {
        let _gate = self.gate.lock();
        self.lead_for_checks()?;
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
                return Err(Blocked::Lock(hold));
            }
        }
        let hold = Lock::new();
        let intent = Arc::new(Intent { rank, hold });
        for (rule, values) in &values {
            let intents = &mut rule.claims.lock().intents;
            values.iter().for_each(|value| intents.enter(value, &intent));
        }
        Ok(Some(Clearance {
            intent,
            write_epoch: self.write_epoch(),
            values,
            taken: HashSet::new(),
        }))
    }

    /// Tells of each value that is checked, with the place of its rule and the key of its row.
    fn each_value<'k>(
        &self,
        encoded: &UniqueKeys,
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
    fn has_value(&self, rule: &Constraint, key: &[u8], value: &[u8]) -> bool {
        let hash = self.keydir.hash(key);
        self.holders(rule, value).iter().any(|holder| holder.hash == hash)
    }

    /// Those of the values that rows of other partitions have. `None`: who has this rank gives way. Who has none waits for everybody.
    pub(super) async fn ask_others(
        &self,
        sought: &ValueQuery,
        rank: Option<Priority>,
    ) -> Result<Option<HashSet<ValuePosition>>> {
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

    async fn ask_one(
        &self,
        id: GroupId,
        sought: &ValueQuery,
        rank: Option<Priority>,
    ) -> Result<Option<Vec<ValuePosition>>> {
        if let Some(participant) = &self.participant {
            return participant.cluster()?.ask_for_values(id, sought, rank).await;
        }
        let table = self.sibling(id).await?;
        table.built_for(sought).await;
        loop {
            match table.look_for(sought).await? {
                (ValueStatus::Taken(taken), _) => return Ok(Some(taken)),
                (ValueStatus::Wanted(by), _) if by < rank => return Ok(None),
                (ValueStatus::Wanted(_), hold) => hold.expect("who wants a value has a hold").over().await?,
            }
        }
    }
}
